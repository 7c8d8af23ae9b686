// An auth method whose users have the password "correct". With the argument "single" it does not multiplex.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/policyutil"
	"github.com/hashicorp/vault/sdk/helper/tokenutil"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
)

type user struct {
	tokenutil.TokenParams
	Groups []string
	Fixed  bool
}

func main() {
	serve := plugin.ServeMultiplex
	if len(os.Args) > 1 && os.Args[1] == "single" {
		serve = plugin.Serve
	}
	if serve(&plugin.ServeOpts{BackendFactoryFunc: newBackend}) != nil {
		os.Exit(1)
	}
}

func newBackend(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	fields := map[string]*framework.FieldSchema{
		"name":     {Type: framework.TypeString},
		"password": {Type: framework.TypeString},
		"groups":   {Type: framework.TypeCommaStringSlice},
		"fixed":    {Type: framework.TypeBool, Description: "Issue tokens that cannot be renewed."},
	}
	tokenutil.AddTokenFields(fields)
	declare := func(pattern string, update framework.OperationFunc) *framework.Path {
		handlers := map[logical.Operation]framework.OperationFunc{logical.UpdateOperation: update}
		return &framework.Path{Pattern: pattern, Fields: fields, Callbacks: handlers}
	}
	b := &framework.Backend{
		BackendType:  logical.TypeCredential,
		PathsSpecial: &logical.Paths{Unauthenticated: []string{"login"}},
		Paths:        []*framework.Path{declare("users/(?P<name>.+)", writeUser), declare("login", logIn)},
		AuthRenew:    renew,
	}
	return b, b.Setup(ctx, config)
}

func writeUser(ctx context.Context, r *logical.Request, d *framework.FieldData) (*logical.Response, error) {
	u := user{Groups: d.Get("groups").([]string), Fixed: d.Get("fixed").(bool)}
	if err := u.ParseTokenFields(r, d); err != nil {
		return nil, err
	}
	entry, err := logical.StorageEntryJSON(r.Path, u)
	if err != nil {
		return nil, err
	}
	return nil, r.Storage.Put(ctx, entry)
}

func readUser(ctx context.Context, r *logical.Request, name any) (u *user, err error) {
	entry, err := r.Storage.Get(ctx, fmt.Sprint("users/", name))
	if entry != nil {
		err = entry.DecodeJSON(&u)
	}
	return u, err
}

func (u *user) listGroups() (aliases []*logical.Alias) {
	for _, name := range u.Groups {
		aliases = append(aliases, &logical.Alias{Name: name})
	}
	return aliases
}

func logIn(ctx context.Context, r *logical.Request, d *framework.FieldData) (*logical.Response, error) {
	name := d.Get("name").(string)
	u, err := readUser(ctx, r, name)
	if u == nil {
		return logical.ErrorResponse("unknown user"), err
	}
	if d.Get("password") != "correct" {
		return nil, logical.ErrPermissionDenied
	}
	auth := &logical.Auth{
		DisplayName:  name,
		Metadata:     map[string]string{"user": name},
		InternalData: map[string]any{"user": name},
		Alias:        &logical.Alias{Name: name, Metadata: map[string]string{"team": "blue"}},
		GroupAliases: u.listGroups(),
	}
	u.PopulateTokenAuth(auth)
	auth.Renewable = auth.Renewable && !u.Fixed
	return &logical.Response{Auth: auth}, nil
}

func renew(ctx context.Context, r *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	u, err := readUser(ctx, r, r.Auth.InternalData["user"])
	if u == nil || r.Auth.Alias.Name != r.Auth.Metadata["user"] {
		return nil, errors.Join(err, errors.New("unknown user"))
	}
	if !policyutil.EquivalentPolicies(u.TokenPolicies, r.Auth.TokenPolicies) {
		return nil, errors.New("policies have changed")
	}
	r.Auth.TTL, r.Auth.MaxTTL, r.Auth.Period, r.Auth.GroupAliases = u.TokenTTL, u.TokenMaxTTL, u.TokenPeriod, u.listGroups()
	return &logical.Response{Auth: r.Auth}, nil
}
