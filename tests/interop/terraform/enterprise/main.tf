# Settings that the provider sends only to Vault Enterprise. test_enterprise_settings.py checks their effects.
variable "postgresql" {}
variable "ldap_tree" {}
variable "gcp_key" {}
variable "version_override" {}

provider "vault" {
  vault_version_override = var.version_override
}

locals {
  url   = "postgresql://{{username}}:{{password}}@${var.postgresql.address}/${var.postgresql.database}?sslmode=disable"
  azure = "11111111-2222-3333-4444-111111111111"
}

resource "vault_database_secrets_mount" "this" {
  path = "database"

  postgresql {
    name           = "plain"
    allowed_roles  = ["*"]
    connection_url = local.url
    username       = var.postgresql.username
    password       = var.postgresql.password
  }

  postgresql {
    name                             = "skipping"
    allowed_roles                    = ["*"]
    connection_url                   = local.url
    username                         = var.postgresql.username
    password                         = var.postgresql.password
    skip_static_role_import_rotation = true
    rotation_schedule                = "0 3 1 1 *"
    rotation_window                  = 7200
    disable_automated_rotation       = true
  }
}

resource "vault_database_secret_backend_static_role" "app" {
  backend              = vault_database_secrets_mount.this.path
  name                 = "app"
  db_name              = "plain"
  username             = "app"
  rotation_period      = 86400
  skip_import_rotation = true
}

resource "vault_database_secret_backend_static_role" "report" {
  backend         = vault_database_secrets_mount.this.path
  name            = "report"
  db_name         = "skipping"
  username        = "report"
  rotation_period = 86400
}

resource "vault_mount" "rotating" {
  path = "rotating"
  type = "database"
}

resource "vault_database_secret_backend_connection" "rotating" {
  backend         = vault_mount.rotating.path
  name            = "rotating"
  rotation_period = 5

  postgresql {
    connection_url = local.url
    username       = "rotated"
    password       = "initial"
  }
}

resource "vault_ldap_secret_backend" "this" {
  path            = "directory"
  url             = var.ldap_tree.url
  certificate     = var.ldap_tree.certificate
  binddn          = var.ldap_tree.binddn
  bindpass        = var.ldap_tree.bindpass
  userdn          = var.ldap_tree.userdn
  rotation_period = 86400
}

resource "vault_ldap_secret_backend_static_role" "scheduled" {
  count             = var.version_override == "2.0.0+ent" ? 1 : 0
  mount             = vault_ldap_secret_backend.this.path
  role_name         = "app"
  username          = "app"
  rotation_schedule = "0 3 * * SAT"
  rotation_window   = 7200
}

resource "vault_azure_secret_backend" "this" {
  subscription_id = local.azure
  tenant_id       = local.azure
  client_id       = local.azure
  client_secret   = "secret"
  rotation_period = 86400
}

resource "vault_auth_backend" "azure" {
  type = "azure"
}

resource "vault_azure_auth_backend_config" "this" {
  backend         = vault_auth_backend.azure.path
  tenant_id       = local.azure
  client_id       = local.azure
  client_secret   = "secret"
  resource        = "api://shop"
  rotation_period = 86400
}

resource "vault_gcp_secret_backend" "this" {
  credentials     = var.gcp_key
  rotation_period = 86400
}

resource "vault_gcp_auth_backend" "this" {
  credentials     = var.gcp_key
  rotation_period = 86400
}
