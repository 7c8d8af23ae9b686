// A secrets engine that sends an event for each write.
package main

import (
	"context"
	"os"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
)

func main() {
	if plugin.ServeMultiplex(&plugin.ServeOpts{BackendFactoryFunc: newBackend}) != nil {
		os.Exit(1)
	}
}

func newBackend(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	b := &framework.Backend{BackendType: logical.TypeLogical}
	send := func(ctx context.Context, r *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
		return nil, logical.SendEvent(ctx, b, "test/sent", "path", r.Path, "colour", "red")
	}
	b.Paths = []*framework.Path{
		{Pattern: ".+", Callbacks: map[logical.Operation]framework.OperationFunc{logical.UpdateOperation: send}},
	}
	return b, b.Setup(ctx, config)
}
