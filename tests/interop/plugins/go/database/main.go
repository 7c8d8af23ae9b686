// A database plugin whose database is a JSON file of users, which the tests read and change.
//
// The argument "single" turns multiplexing off. The statement "fail" causes an error that quotes passwords.
// The setting "api_key" logs in as the user "root" without a username, as the plugins of hosted databases do.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	dbplugin "github.com/hashicorp/vault/sdk/database/dbplugin/v5"
	"github.com/hashicorp/vault/sdk/logical"
)

type user struct {
	Password   string   `json:"password,omitempty"`
	PublicKey  string   `json:"public_key,omitempty"`
	Subject    string   `json:"subject,omitempty"`
	Expiration int64    `json:"expiration,omitempty"`
	Statements []string `json:"statements,omitempty"`
	ProcessID  int      `json:"process_id,omitempty"`
}

type database struct{ file, username, password string }

var fileLock sync.Mutex

// change logs in, applies a change to the users and saves them.
func (db *database) change(statements dbplugin.Statements, secret string, apply func(map[string]user) error) error {
	fileLock.Lock()
	defer fileLock.Unlock()
	content, err := os.ReadFile(db.file)
	if err != nil {
		return err
	}
	users := map[string]user{}
	if err := json.Unmarshal(content, &users); err != nil {
		return err
	}
	if root, exists := users[db.username]; !exists || root.Password != db.password {
		return fmt.Errorf("wrong password %s", db.password)
	}
	if slices.Contains(statements.Commands, "fail") {
		return fmt.Errorf("statement failed with %s and %s", db.password, secret)
	}
	if apply == nil {
		return nil
	}
	if err := apply(users); err != nil {
		return err
	}
	if content, err = json.Marshal(users); err != nil {
		return err
	}
	if err := os.WriteFile(db.file+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(db.file+".new", db.file) // a test may be reading the file
}

func (db *database) Initialize(_ context.Context, req dbplugin.InitializeRequest) (dbplugin.InitializeResponse, error) {
	db.file, _ = req.Config["file"].(string)
	db.username, _ = req.Config["username"].(string)
	db.password, _ = req.Config["password"].(string)
	if key, exists := req.Config["api_key"].(string); exists {
		db.username, db.password = "root", key
	}
	response := dbplugin.InitializeResponse{Config: req.Config}
	response.SetSupportedCredentialTypes([]dbplugin.CredentialType{
		dbplugin.CredentialTypePassword, dbplugin.CredentialTypeRSAPrivateKey, dbplugin.CredentialTypeClientCertificate,
	})
	if req.VerifyConnection {
		return response, db.change(dbplugin.Statements{}, "", nil)
	}
	return response, nil
}

func (db *database) NewUser(_ context.Context, req dbplugin.NewUserRequest) (dbplugin.NewUserResponse, error) {
	var name string
	err := db.change(req.Statements, req.Password, func(users map[string]user) error {
		name = fmt.Sprintf("%s-%s-%d", req.UsernameConfig.DisplayName, req.UsernameConfig.RoleName, len(users))
		users[name] = user{
			req.Password, string(req.PublicKey), req.Subject, req.Expiration.Unix(), req.Statements.Commands, os.Getpid(),
		}
		return nil
	})
	return dbplugin.NewUserResponse{Username: name}, err
}

func (db *database) UpdateUser(_ context.Context, req dbplugin.UpdateUserRequest) (dbplugin.UpdateUserResponse, error) {
	var statements dbplugin.Statements
	var update func(*user)
	var secret string
	switch {
	case req.Password != nil:
		statements, secret = req.Password.Statements, req.Password.NewPassword
		update = func(entry *user) { entry.Password = secret }
	case req.PublicKey != nil:
		statements = req.PublicKey.Statements
		update = func(entry *user) { entry.PublicKey = string(req.PublicKey.NewPublicKey) }
	default:
		statements = req.Expiration.Statements
		update = func(entry *user) { entry.Expiration = req.Expiration.NewExpiration.Unix() }
	}
	return dbplugin.UpdateUserResponse{}, db.change(statements, secret, func(users map[string]user) error {
		entry, exists := users[req.Username]
		if !exists {
			return errors.New("no such user")
		}
		update(&entry)
		entry.Statements = statements.Commands
		users[req.Username] = entry
		return nil
	})
}

func (db *database) DeleteUser(_ context.Context, req dbplugin.DeleteUserRequest) (dbplugin.DeleteUserResponse, error) {
	return dbplugin.DeleteUserResponse{}, db.change(req.Statements, "", func(users map[string]user) error {
		delete(users, req.Username)
		return nil
	})
}

func (db *database) Type() (string, error) { return "file", nil }

func (db *database) Close() error { return nil }

func (db *database) PluginVersion() logical.PluginVersion {
	return logical.PluginVersion{Version: os.Getenv("REPORTED_VERSION")}
}

func main() {
	if slices.Contains(os.Args, "single") {
		dbplugin.Serve(&database{})
		return
	}
	dbplugin.ServeMultiplex(func() (any, error) { return &database{}, nil })
}
