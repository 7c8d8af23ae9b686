// A secrets engine that uses every part of the plugin protocol. With the argument "single" it does not multiplex.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
)

type (
	object     = map[string]any
	operations = map[logical.Operation]framework.OperationFunc
	request    = *logical.Request
	fields     = *framework.FieldData
	response   = *logical.Response
)

type backend struct {
	*framework.Backend
	options     map[string]string
	initialized bool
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

func declare(pattern string, handlers operations) *framework.Path {
	return &framework.Path{
		Pattern:   pattern,
		Callbacks: handlers,
		Fields: map[string]*framework.FieldSchema{
			"name":  {Type: framework.TypeString, Description: "The name."},
			"value": {Type: framework.TypeString, Description: "The value."},
		},
		HelpSynopsis: "A test path.",
	}
}

func newBackend(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	b := &backend{options: config.Config}
	items := declare("items/(?P<name>.*[^/])", operations{
		logical.ReadOperation: readItem, logical.CreateOperation: writeItem, logical.UpdateOperation: writeItem,
		logical.PatchOperation: writeItem, logical.DeleteOperation: deleteItem,
	})
	items.ExistenceCheck = func(ctx context.Context, r request, _ fields) (bool, error) {
		entry, err := r.Storage.Get(ctx, r.Path)
		return entry != nil, err
	}
	roles := declare("roles/(?P<name>.+)", operations{logical.UpdateOperation: echo})
	for _, name := range []string{"token_policies", "groups"} {
		roles.Fields[name] = &framework.FieldSchema{Type: framework.TypeCommaStringSlice, Description: "A list."}
	}
	b.Backend = &framework.Backend{
		Help:           "A test engine.",
		BackendType:    logical.TypeLogical,
		RunningVersion: os.Getenv("PLUGIN_VERSION"),
		PathsSpecial: &logical.Paths{
			Root:            []string{"echo/admin", "echo/admin/*"},
			Unauthenticated: []string{"echo/public", "echo/+/open*"},
		},
		Paths: []*framework.Path{
			items,
			roles,
			declare("items/(?P<name>.*)", operations{logical.ListOperation: listItems}),
			declare("echo/(?P<name>.+)", operations{logical.ReadOperation: echo, logical.UpdateOperation: echo}),
			declare("creds/(?P<name>.+)", operations{logical.ReadOperation: b.createAccount}),
			declare("result/(?P<name>.+)", operations{logical.ReadOperation: b.buildResult}),
			declare("system", operations{logical.ReadOperation: b.describeSystem}),
			declare("process", operations{logical.ReadOperation: describeProcess}),
			declare("background", operations{logical.UpdateOperation: writeInBackground}),
		},
		Secrets: []*framework.Secret{{Type: "account", Renew: renewAccount, Revoke: revokeAccount}},
		InitializeFunc: func(ctx context.Context, r *logical.InitializationRequest) error {
			_, err := r.Storage.List(ctx, "")
			b.initialized = err == nil
			return err
		},
		PeriodicFunc: func(ctx context.Context, r request) error { return put(ctx, r, "items/periodic", "ran") },
	}
	return b, b.Setup(ctx, config)
}

func put(ctx context.Context, r request, key, value string) error {
	return r.Storage.Put(ctx, &logical.StorageEntry{Key: key, Value: []byte(value)})
}

func readItem(ctx context.Context, r request, _ fields) (response, error) {
	entry, err := r.Storage.Get(ctx, r.Path)
	if entry == nil {
		return nil, err
	}
	return &logical.Response{Data: object{"value": string(entry.Value)}}, nil
}

func writeItem(ctx context.Context, r request, d fields) (response, error) {
	if err := put(ctx, r, r.Path, d.Get("value").(string)); err != nil {
		return nil, err
	}
	return &logical.Response{Data: object{"operation": r.Operation}}, nil
}

func deleteItem(ctx context.Context, r request, _ fields) (response, error) {
	return nil, r.Storage.Delete(ctx, r.Path)
}

func listItems(ctx context.Context, r request, _ fields) (response, error) {
	keys, err := r.Storage.List(ctx, r.Path)
	return logical.ListResponse(keys), err
}

func echo(_ context.Context, r request, _ fields) (response, error) {
	return &logical.Response{Data: object{
		"operation": r.Operation, "path": r.Path, "input": r.Data, "headers": r.Headers["X-Passed"],
		"other_headers": r.Headers["X-Other"], "mount_point": r.MountPoint, "mount_type": r.MountType,
		"display_name": r.DisplayName, "address": r.Connection.RemoteAddr,
		"has_raw_token": strings.Contains(r.ClientToken, "."),
	}}, nil
}

func (b *backend) createAccount(ctx context.Context, r request, d fields) (response, error) {
	name := d.Get("name").(string)
	result := b.Secret("account").Response(object{"password": "of " + name}, object{"name": name})
	result.Secret.TTL, result.Secret.MaxTTL = 10*time.Minute, time.Hour
	return result, put(ctx, r, "items/accounts/"+name, "created")
}

func renewAccount(ctx context.Context, r request, _ fields) (response, error) {
	s := r.Secret
	state := fmt.Sprintln(r.Path, r.Data, s.TTL, s.Increment, time.Since(s.IssueTime) < time.Hour)
	return &logical.Response{Secret: s}, put(ctx, r, fmt.Sprint("items/accounts/", s.InternalData["name"]), state)
}

func revokeAccount(ctx context.Context, r request, _ fields) (response, error) {
	return nil, r.Storage.Delete(ctx, fmt.Sprint("items/accounts/", r.Secret.InternalData["name"]))
}

func (b *backend) buildResult(ctx context.Context, r request, d fields) (response, error) {
	raw := func(status int, body any) response {
		return &logical.Response{Data: object{
			logical.HTTPStatusCode: status, logical.HTTPContentType: "text/plain", logical.HTTPRawBody: body,
		}}
	}
	switch d.Get("name") {
	case "error-response":
		return logical.ErrorResponse("wrong input"), nil
	case "error":
		return nil, errors.New("it broke")
	case "coded":
		return nil, logical.CodedError(418, "a teapot")
	case "denied":
		return nil, logical.ErrPermissionDenied
	case "denied-with-reason":
		return logical.ErrorResponse("not yours"), logical.ErrPermissionDenied
	case "invalid":
		return nil, logical.ErrInvalidRequest
	case "bad-request":
		return nil, &logical.StatusBadRequest{Err: "bad"}
	case "raw-bytes":
		return raw(201, []byte("\x00raw\n")), nil
	case "raw-text":
		return raw(200, "plain text"), nil
	case "status":
		return logical.RespondWithStatusCode(&logical.Response{Data: object{"a": 1}}, r, 202)
	case "warning":
		return &logical.Response{Warnings: []string{"take care"}}, nil
	case "headers":
		return &logical.Response{Headers: map[string][]string{"X-Allowed": {"yes"}, "X-Other": {"no"}}}, nil
	case "challenge":
		headers := map[string][]string{"X-Allowed": {"yes"}, "X-Other": {"no"}}
		return &logical.Response{Headers: headers}, logical.CodedError(401, "log in")
	case "print":
		fmt.Println(strings.Repeat("more than a pipe holds\n", 10000))
		return &logical.Response{Data: object{"printed": true}}, nil
	case "wrapped":
		info, err := b.System().ResponseWrapData(ctx, object{"inside": "secret"}, time.Minute, false)
		if err != nil {
			return nil, err
		}
		return &logical.Response{Data: object{"token": info.Token}}, nil
	case "panic":
		panic("asked to")
	}
	return nil, nil
}

func (b *backend) describeSystem(ctx context.Context, r request, _ fields) (response, error) {
	s := b.System()
	password, passwordErr := s.GeneratePasswordFromPolicy(ctx, "only-a")
	environment, environmentErr := s.PluginEnv(ctx)
	entity, entityErr := s.EntityInfo(r.EntityID)
	groups, groupsErr := s.GroupsForEntity(r.EntityID)
	if err := errors.Join(passwordErr, environmentErr, entityErr, groupsErr); err != nil {
		return nil, err
	}
	data := object{
		"default_ttl": s.DefaultLeaseTTL().Seconds(), "max_ttl": s.MaxLeaseTTL().Seconds(), "tainted": s.Tainted(),
		"local": s.LocalMount(), "password": password, "has_version": environment.VaultVersion != "",
		"option": b.options["colour"], "initialized": b.initialized,
	}
	if entity != nil {
		data["alias"] = []any{entity.Aliases[0].Name, entity.Aliases[0].MountType, entity.Aliases[0].Metadata}
	}
	for _, group := range groups {
		data["group "+group.Name] = group.Metadata
	}
	return &logical.Response{Data: data}, nil
}

func describeProcess(context.Context, request, fields) (response, error) {
	return &logical.Response{Data: object{"pid": os.Getpid()}}, nil
}

// writeInBackground stores a counter until the process ends, and appends each acknowledged value to a file.
func writeInBackground(_ context.Context, r request, d fields) (response, error) {
	file, err := os.Create(d.Get("value").(string))
	if err != nil {
		return nil, err
	}
	go func() {
		for counter := 1; ; counter++ {
			if put(context.Background(), r, "items/counter", fmt.Sprint(counter)) == nil {
				fmt.Fprintln(file, counter)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return nil, nil
}
