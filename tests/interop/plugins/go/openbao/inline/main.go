// Command inline writes and reads a secret with OpenBao's client and inline authentication.
// It takes the server from BAO_ADDR and the credential from JWT.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/openbao/openbao/api/v2"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	login := map[string]any{"role": "ci", "jwt": os.Getenv("JWT")}
	client := must(must(api.NewClient(nil)).WithInlineAuth("auth/jwt/login", login, api.InlineWithNamespace("")))
	must(client.KVv2("kv").Put(context.Background(), "go", map[string]any{"key": "from-go"}))
	fmt.Println(must(client.KVv2("kv").Get(context.Background(), "go")).Data["key"])
}
