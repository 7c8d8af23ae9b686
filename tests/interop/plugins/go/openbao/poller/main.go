// Command poller sends one request for each input line, "GET" or "PUT", with one client and its default retries.
// It prints the ID of the node that served the request, or the error. BAO_ADDR, BAO_CACERT and BAO_TOKEN configure it.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"

	"github.com/openbao/openbao/api/v2"
)

func main() {
	client, err := api.NewClient(nil)
	if err != nil {
		log.Fatal(err)
	}
	var node string
	client = client.WithResponseCallbacks(func(response *api.Response) {
		node = response.Header.Get("X-Vault-Raft-Node-ID")
	})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if input.Text() == "PUT" {
			_, err = client.Logical().Write("kv/data/app", map[string]any{"data": map[string]any{"from": "go"}})
		} else {
			_, err = client.Logical().Read("kv/data/app")
		}
		if err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println(node)
		}
	}
}
