"""Stanzas for a server that initializes itself. They are valid for OpenBao too."""

PASSWORD = "first-password-7c1d"
ENVIRONMENT = {"FIRST_PASSWORD": PASSWORD, "NUMBER": "42"}

AUDIT = 'audit "file" "main" {\n  options { file_path = "FILE" }\n}\n'

ADMINISTRATOR = """
initialize "people" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data      = { policy = "path \\"*\\" { capabilities = [\\"create\\", \\"read\\", \\"update\\", \\"list\\", \\"delete\\", \\"sudo\\"] }" }
  }
  request "method" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "admin" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_type = "string", eval_source = "env", env_var = "FIRST_PASSWORD", require_present = true }
      token_policies = ["admin"]
    }
  }
}
"""

COMPUTED_VALUES = """
initialize "values" {
  request "mount" {
    operation = "create"
    path      = "/sys/mounts/kv"
    data      = { type = "kv" }
  }
  request "methods" {
    operation = "read"
    path      = "sys/auth"
  }
  request "absent" {
    operation = "read"
    path      = "kv/absent"
  }
  request "optional" {
    operation     = "update"
    path          = "nothing/here"
    allow_failure = true
  }
  request "skipped" {
    when      = { eval_type = "bool", eval_source = "env", env_var = "NOT_SET" }
    operation = "delete"
    path      = "sys/mounts/kv"
  }
  request "namespace" {
    operation = "update"
    path      = "sys/namespaces/team"
  }
  request "in-namespace" {
    operation = "update"
    path      = "team/sys/mounts/theirs"
    data      = { type = "kv" }
  }
  request "login" {
    operation = "update"
    path      = "auth/userpass/login/admin"
    token     = ""
    data = {
      password = {
        eval_type       = "string"
        eval_source     = "request"
        initialize_name = "people"
        request_name    = "admin"
        field_selector  = ["map", "password"]
      }
    }
  }
  request "store" {
    operation = "update"
    path      = "kv/values"
    token = {
      eval_type       = "string"
      eval_source     = "response"
      initialize_name = "values"
      response_name   = "login"
      field_selector  = ["auth", "client_token"]
    }
    data = {
      file   = { eval_type = "string", eval_source = "file", path = "NUMBER_FILE" }
      number = { eval_type = "int", eval_source = "env", env_var = "NUMBER" }
      list   = { eval_type = "[]string", eval_source = "env", env_var = "NUMBER" }
      nested = { unset = { eval_type = "string", eval_source = "env", env_var = "NOT_SET" } }
      method = {
        eval_type       = "string"
        eval_source     = "response"
        initialize_name = "values"
        response_name   = "methods"
        field_selector  = ["data", "userpass/", "type"]
      }
      text = {
        eval_type   = "string"
        eval_source = "template"
        template    = "{{ .greeting | uppercase }} {{ .responses.values.login.auth.metadata.username }}"
        data        = { greeting = "hello" }
      }
    }
  }
}
"""

EXPECTED_VALUES = {
    "file": "42",
    "number": 42,
    "list": ["42"],
    "nested": {"unset": ""},
    "method": "userpass",
    "text": "HELLO admin",
}
"""What `COMPUTED_VALUES` stores at `kv/values`, if its file holds 42."""
