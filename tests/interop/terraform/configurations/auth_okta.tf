resource "vault_okta_auth_backend" "this" {
  path            = "okta"
  description     = "Employees"
  organization    = "shop"
  base_url        = "okta.test"
  token           = "api-token"
  bypass_okta_mfa = var.changed
  token_ttl       = 3600
  token_policies  = ["shop"]

  lifecycle {
    ignore_changes = [group, user]
  }
}

resource "vault_okta_auth_backend_group" "ops" {
  path       = vault_okta_auth_backend.this.path
  group_name = "ops"
  policies   = var.changed ? ["ops", "shop"] : ["ops"]
}

resource "vault_okta_auth_backend_user" "ann" {
  path     = vault_okta_auth_backend.this.path
  username = "Ann@example.com"
  groups   = var.changed ? ["ops", "shop"] : ["ops"]
  policies = ["own"]
}
