resource "vault_mount" "generic" {
  path        = "mounts-generic"
  type        = "generic"
  description = var.changed ? "second" : "first"
}

resource "vault_mount" "tuned" {
  path                         = "mounts/tuned"
  type                         = "kv"
  options                      = { version = "1" }
  default_lease_ttl_seconds    = var.changed ? 7200 : 3600
  max_lease_ttl_seconds        = 86400
  audit_non_hmac_request_keys  = var.changed ? ["a", "b"] : ["a"]
  audit_non_hmac_response_keys = ["c"]
  listing_visibility           = var.changed ? "hidden" : "unauth"
  passthrough_request_headers  = ["X-Trace"]
  allowed_response_headers     = ["X-Reply"]
  force_no_cache               = true
  local                        = true
  seal_wrap                    = true
}

resource "vault_mount" "moved" {
  path = var.changed ? "mounts-after" : "mounts-before"
  type = "totp"
}

resource "vault_auth_backend" "plain" {
  type = "radius"
  path = var.changed ? "mounts-after" : "mounts-before"
}

resource "vault_auth_backend" "tuned" {
  type        = "userpass"
  path        = "mounts/tuned"
  description = var.changed ? "second" : "first"
  local       = true

  tune {
    default_lease_ttl           = var.changed ? "2h" : "1h"
    max_lease_ttl               = "24h"
    listing_visibility          = "unauth"
    token_type                  = var.changed ? "batch" : "default-service"
    audit_non_hmac_request_keys = ["username"]
    passthrough_request_headers = ["X-Trace"]
    allowed_response_headers    = ["X-Reply"]
  }
}

resource "vault_generic_endpoint" "user" {
  path                 = "auth/${vault_auth_backend.tuned.path}/users/ann"
  ignore_absent_fields = true
  data_json            = jsonencode({ password = "correct horse", token_ttl = var.changed ? 120 : 60 })
}

resource "vault_generic_endpoint" "lockout" {
  path           = "sys/auth/${vault_auth_backend.tuned.path}/tune"
  disable_read   = true
  disable_delete = true
  data_json      = jsonencode({ user_lockout_config = { lockout_threshold = "10" } })
}

data "vault_generic_secret" "lockout" {
  path = vault_generic_endpoint.lockout.id

  lifecycle {
    postcondition {
      condition     = self.data["user_lockout_threshold"] == "10"
      error_message = "The lockout threshold was not read back."
    }
  }
}

ephemeral "vault_generic_endpoint" "login" {
  mount_id     = vault_generic_endpoint.user.id
  path         = "auth/${vault_auth_backend.tuned.path}/login/ann"
  data_json    = jsonencode({ password = "correct horse" })
  write_fields = ["client_token"]

  lifecycle {
    postcondition {
      condition     = startswith(self.write_data["client_token"], "hv")
      error_message = "The login returned no token."
    }
  }
}

data "vault_auth_backend" "tuned" {
  path       = vault_auth_backend.tuned.path
  depends_on = [vault_auth_backend.tuned]

  lifecycle {
    postcondition {
      condition     = self.accessor == vault_auth_backend.tuned.accessor && self.max_lease_ttl_seconds == 86400
      error_message = "The auth method was not read back."
    }
  }
}

data "vault_auth_backends" "userpass" {
  type       = "userpass"
  depends_on = [vault_auth_backend.tuned]

  lifecycle {
    postcondition {
      condition     = contains(self.paths, "mounts/tuned")
      error_message = "The auth method is not listed."
    }
  }
}
