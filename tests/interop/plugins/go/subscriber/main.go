// A subscriber that behaves as Vault Secrets Operator's instant updates do: the same WebSocket library, request and
// fields. It prints the namespace and path of each modification. With the argument "protobuf" it uses Vault's SDK
// to decode the binary format instead.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"
	"google.golang.org/protobuf/proto"
	"github.com/coder/websocket"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func decodeJSON(message []byte) (namespace, path, modified string) {
	var event struct {
		Data struct {
			Namespace string
			Event     struct{ Metadata struct{ Path, Modified string } }
		}
	}
	check(json.Unmarshal(message, &event))
	return event.Data.Namespace, event.Data.Event.Metadata.Path, event.Data.Event.Metadata.Modified
}

func decodeProtobuf(message []byte) (namespace, path, modified string) {
	var event logical.EventReceived
	check(proto.Unmarshal(message, &event))
	fields := event.Event.Metadata.Fields
	return event.Namespace, fields["path"].GetStringValue(), fields["modified"].GetStringValue()
}

func main() {
	target := url.URL{Scheme: "ws", Host: os.Args[2], Path: "/v1/sys/events/subscribe/kv*", RawQuery: "json=true"}
	decode := decodeJSON
	if os.Args[1] == "protobuf" {
		target.RawQuery, decode = "", decodeProtobuf
	}
	headers := http.Header{"X-Vault-Request": {"true"}}
	headers.Set("X-Vault-Token", os.Getenv("VAULT_TOKEN"))
	headers.Set("X-Vault-Namespace", os.Getenv("VAULT_NAMESPACE"))
	ctx := context.Background()
	connection, _, err := websocket.Dial(ctx, target.String(), &websocket.DialOptions{HTTPHeader: headers})
	check(err)
	fmt.Println("connected")
	for {
		_, message, err := connection.Read(ctx)
		check(err)
		namespace, path, modified := decode(message)
		isModified, err := strconv.ParseBool(modified)
		check(err)
		if isModified {
			fmt.Println(strings.Trim(namespace, "/"), path)
		}
	}
}
