// Command lego gets a certificate, asks when to renew it, renews it and revokes it, with the library lego.
//
// Arguments: directory, binding's id, binding's key, name, kind of challenge, name server. It prints what proves the name,
// and goes on when it reads a line.
package main

import (
	"bufio"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-acme/lego/v5/acme"
	"github.com/go-acme/lego/v5/certcrypto"
	"github.com/go-acme/lego/v5/certificate"
	"github.com/go-acme/lego/v5/challenge/dns01"
	"github.com/go-acme/lego/v5/challenge/resolver"
	"github.com/go-acme/lego/v5/challenge/tlsalpn01"
	"github.com/go-acme/lego/v5/lego"
	"github.com/go-acme/lego/v5/registration"
)

type owner struct {
	key          crypto.Signer
	registration *acme.ExtendedAccount
}

func (o *owner) GetEmail() string                       { return "" }
func (o *owner) GetRegistration() *acme.ExtendedAccount { return o.registration }
func (o *owner) GetPrivateKey() crypto.Signer           { return o.key }

// told has whoever runs this program put the proof in its place.
type told struct {
	kind  string
	lines *bufio.Reader
}

func (t told) Present(_ context.Context, domain, token, proof string) error {
	fmt.Println("prove", t.kind, domain, token, proof)
	_, err := t.lines.ReadString('\n')
	return err
}

func (t told) CleanUp(_ context.Context, _, _, _ string) error { return nil }

func main() {
	directory, id, secret, name, kind, server := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6]
	ctx := context.Background()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	user := &owner{key: key}
	config := lego.NewConfig(user)
	config.CADirURL = directory
	client, err := lego.NewClient(config)
	check(err)
	check(choose(client.Challenge, kind, server))
	user.registration, err = client.Registration.RegisterWithExternalAccountBinding(ctx, registration.RegisterEABOptions{
		TermsOfServiceAgreed: true, Kid: id, HmacEncoded: secret,
	})
	check(err)
	made, err := client.Certificate.Obtain(ctx, certificate.ObtainRequest{
		Domains: []string{name}, KeyType: certcrypto.EC256, Bundle: true,
	})
	check(err)
	parsed, err := certcrypto.ParsePEMCertificate(made.Certificate)
	check(err)
	info, err := client.Certificate.GetRenewalInfo(ctx, parsed)
	check(err)
	if !info.SuggestedWindow.Start.Before(parsed.NotAfter) || !info.SuggestedWindow.Start.After(parsed.NotBefore) {
		log.Fatalf("renew between %v and %v?", info.SuggestedWindow.Start, info.SuggestedWindow.End)
	}
	again, err := client.Certificate.Renew(ctx, *made, &certificate.RenewOptions{KeyType: certcrypto.EC256, Bundle: true})
	check(err)
	check(client.Certificate.Revoke(ctx, again.Certificate))
	fmt.Printf("done\n%s", again.Certificate)
}

func choose(solvers *resolver.SolverManager, kind, server string) error {
	provider := told{kind, bufio.NewReader(os.Stdin)}
	switch kind {
	case "http-01":
		return solvers.SetHTTP01Provider(provider)
	case "tls-alpn-01":
		return solvers.SetTLSALPN01Provider(tlsalpn01.NewProviderServer("127.0.0.2", "443"))
	}
	dns01.SetDefaultClient(dns01.NewClient(&dns01.Options{RecursiveNameservers: []string{server}}))
	return solvers.SetDNS01Provider(provider, dns01.PropagationWait(time.Millisecond, true))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
