# What the applications of test_cutover.py use.
terraform {
  required_providers {
    vault = {
      source = "hashicorp/vault"
    }
  }
}

variable "postgresql" {}
variable "agent_ttl" {}

resource "vault_mount" "this" {
  for_each = toset(["kv", "transit", "database"])
  path     = each.key
  type     = each.key
  options  = each.key == "kv" ? { version = "2" } : {}
}

resource "vault_transit_secret_backend_key" "app" {
  backend = vault_mount.this["transit"].path
  name    = "app"
}

resource "vault_database_secret_backend_connection" "shop" {
  backend       = vault_mount.this["database"].path
  name          = "shop"
  allowed_roles = ["*"]

  postgresql {
    connection_url = "postgresql://{{username}}:{{password}}@${var.postgresql.address}/app?sslmode=disable"
    username       = var.postgresql.username
    password       = var.postgresql.password
  }
}

locals {
  ttls = { app = 3600, agent = var.agent_ttl }
}

resource "vault_database_secret_backend_role" "this" {
  for_each            = merge(local.ttls, { vault = 3600, takeover = 3600, failover = 3600 })
  backend             = vault_mount.this["database"].path
  name                = each.key
  db_name             = vault_database_secret_backend_connection.shop.name
  creation_statements = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"]
  default_ttl         = each.value
  max_ttl             = 86400
}

resource "vault_policy" "shop" {
  name   = "shop"
  policy = <<-EOT
    path "kv/data/shop" { capabilities = ["read"] }
    path "database/creds/*" { capabilities = ["read"] }
    path "transit/+/app" { capabilities = ["update"] }
    path "sys/leases/revoke" { capabilities = ["update"] }
  EOT
}

resource "vault_auth_backend" "approle" {
  type = "approle"
}

# A secret ID works once, so neither program could replace a lost token.
resource "vault_approle_auth_backend_role" "this" {
  for_each           = local.ttls
  backend            = vault_auth_backend.approle.path
  role_name          = each.key
  role_id            = each.key
  secret_id_num_uses = 1
  token_period       = each.value
  token_policies     = [vault_policy.shop.name]
}
