// A secrets engine that calls every method that the SDK's backend.proto lets a plugin call.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/automatedrotationutil"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"
	"github.com/hashicorp/vault/sdk/plugin/pb"
	"github.com/hashicorp/vault/sdk/rotation"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

type operations = map[logical.Operation]framework.OperationFunc

type backend struct{ *framework.Backend }

var job = &pb.RegisterRotationJobRequest{Job: &pb.RotationJobInput{MountPoint: "m/", Path: "config", RotationPeriod: 60}}

// arguments has the messages of the methods for which an empty one is invalid.
var arguments = map[string]any{
	"Put":                             &pb.StoragePutArgs{Entry: &pb.StorageEntry{Key: "key", Value: []byte("value")}},
	"Get":                             &pb.StorageGetArgs{Key: "key"},
	"Delete":                          &pb.StorageDeleteArgs{Key: "key"},
	"ResponseWrapData":                &pb.ResponseWrapDataArgs{Data: "{}", TTL: 60e9},
	"GeneratePasswordFromPolicy":      &pb.GeneratePasswordFromPolicyRequest{PolicyName: "only-a"},
	"GenerateIdentityToken":           &pb.GenerateIdentityTokenRequest{Audience: "test", TTL: 60},
	"RegisterRotationJob":             job,
	"RegisterRotationJobWithResponse": job,
	"DeregisterRotationJob":           &pb.DeregisterRotationJobRequest{Req: &pb.DeregisterRotationRequestInput{}},
	"SendEvent":                       &pb.SendEventRequest{EventType: "test/called", Event: &logical.EventData{Id: "1"}},
}

func main() {
	if plugin.ServeMultiplex(&plugin.ServeOpts{BackendFactoryFunc: newBackend}) != nil {
		os.Exit(1)
	}
}

func newBackend(ctx context.Context, config *logical.BackendConfig) (logical.Backend, error) {
	b := &backend{}
	fields := map[string]*framework.FieldSchema{}
	automatedrotationutil.AddAutomatedRotationFields(fields)
	b.Backend = &framework.Backend{
		BackendType: logical.TypeLogical,
		Paths: []*framework.Path{
			{Pattern: "config", Fields: fields, Callbacks: operations{logical.UpdateOperation: b.writeConfig}},
			{Pattern: "results", Callbacks: operations{logical.ReadOperation: b.callEveryMethod}},
		},
	}
	return b, b.Setup(ctx, config)
}

// writeConfig registers or deregisters a rotation job, as a plugin with automated rotation does on every write.
func (b *backend) writeConfig(ctx context.Context, r *logical.Request, d *framework.FieldData) (*logical.Response, error) {
	var params automatedrotationutil.AutomatedRotationParams
	err := params.ParseAutomatedRotationFields(d)
	if err == nil && params.ShouldDeregisterRotationJob() {
		err = b.System().DeregisterRotationJob(ctx, &rotation.RotationJobDeregisterRequest{MountPoint: r.MountPoint, ReqPath: r.Path})
	} else if err == nil {
		_, err = b.System().RegisterRotationJob(ctx, &rotation.RotationJobConfigureRequest{
			MountPoint: r.MountPoint, ReqPath: r.Path, RotationPeriod: params.RotationPeriod,
		})
	}
	if err != nil {
		return logical.ErrorResponse(err.Error()), nil
	}
	return nil, nil
}

// callEveryMethod returns the gRPC status and message of each method, by its full name.
func (b *backend) callEveryMethod(ctx context.Context, _ *logical.Request, _ *framework.FieldData) (*logical.Response, error) {
	connection := readField(readField(b.System(), "client"), "cc").(grpc.ClientConnInterface)
	additional := grpc.ServiceDesc{
		ServiceName: "pb.SystemView",
		Methods:     []grpc.MethodDesc{{MethodName: "RegisterRotationJobWithResponse"}, {MethodName: "Unknown"}}, // the first is in SDK 0.25
	}
	results := map[string]any{}
	for _, service := range []grpc.ServiceDesc{
		pb.Storage_ServiceDesc, pb.SystemView_ServiceDesc, pb.Events_ServiceDesc, pb.Observations_ServiceDesc, additional,
	} {
		for _, method := range service.Methods {
			argument, exists := arguments[method.MethodName]
			if !exists {
				argument = &pb.Empty{}
			}
			name := fmt.Sprintf("/%s/%s", service.ServiceName, method.MethodName)
			result := status.Convert(connection.Invoke(ctx, name, argument, &pb.Empty{}))
			results[name] = []string{result.Code().String(), result.Message()}
		}
	}
	return &logical.Response{Data: results}, nil
}

// readField returns an unexported field of the struct that a pointer refers to. The SDK does not export its connection.
func readField(pointer any, name string) any {
	field := reflect.ValueOf(pointer).Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Interface()
}
