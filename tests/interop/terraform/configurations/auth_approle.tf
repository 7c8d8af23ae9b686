resource "vault_auth_backend" "approle" {
  type = "approle"
  path = "approle"
}

resource "vault_approle_auth_backend_role" "minimal" {
  backend   = vault_auth_backend.approle.path
  role_name = "minimal"
}

resource "vault_approle_auth_backend_role" "full" {
  backend                = vault_auth_backend.approle.path
  role_name              = "full"
  role_id                = var.changed ? "second-id" : "first-id"
  secret_id_bound_cidrs  = ["127.0.0.0/8"]
  secret_id_ttl          = 7200
  token_ttl              = var.changed ? 1200 : 600
  token_max_ttl          = 3600
  token_explicit_max_ttl = 7200
  token_policies         = ["shop"]
  token_bound_cidrs      = ["127.0.0.0/8"]
  token_type             = "service"
  alias_metadata         = { team = var.changed ? "ops" : "shop" }
}

resource "vault_approle_auth_backend_role_secret_id" "full" {
  backend   = vault_auth_backend.approle.path
  role_name = vault_approle_auth_backend_role.full.role_name
  cidr_list = ["127.0.0.1/32"]
  metadata  = jsonencode({ host = var.changed ? "b" : "a" })
  ttl       = 3600
}

resource "vault_approle_auth_backend_role_secret_id" "wrapped" {
  backend               = vault_auth_backend.approle.path
  role_name             = vault_approle_auth_backend_role.minimal.role_name
  wrapping_ttl          = "1h"
  with_wrapped_accessor = true
}

resource "vault_approle_auth_backend_login" "full" {
  backend   = vault_auth_backend.approle.path
  role_id   = vault_approle_auth_backend_role.full.role_id
  secret_id = vault_approle_auth_backend_role_secret_id.full.secret_id

  lifecycle {
    postcondition {
      condition     = contains(self.policies, "shop")
      error_message = "The token lacks the role's policy."
    }
  }
}

data "vault_approle_auth_backend_role_id" "full" {
  backend   = vault_auth_backend.approle.path
  role_name = vault_approle_auth_backend_role.full.role_name

  lifecycle {
    postcondition {
      condition     = self.role_id == vault_approle_auth_backend_role.full.role_id
      error_message = "The role ID differs."
    }
  }
}

ephemeral "vault_approle_auth_backend_role_secret_id" "minimal" {
  mount_id  = vault_approle_auth_backend_role.minimal.id
  backend   = vault_auth_backend.approle.path
  role_name = vault_approle_auth_backend_role.minimal.role_name

  lifecycle {
    postcondition {
      condition     = length(self.secret_id) == 36
      error_message = "The secret ID is not a UUID."
    }
  }
}
