variable "version_override" {}
variable "pebble" {}
variable "email" {}
variable "challenge_directory" {}

provider "vault" {
  vault_version_override = var.version_override
}

locals {
  name = var.changed ? "shop.example.test" : "www.example.test"
}

resource "vault_mount" "this" {
  path = "public"
  type = "pki-external-ca"
}

resource "vault_pki_external_ca_secret_backend_acme_account" "this" {
  mount          = vault_mount.this.path
  name           = "main"
  directory_url  = var.pebble.directory_url
  trusted_ca     = var.pebble.ca
  eab_kid        = var.pebble.eab_kid
  eab_key        = var.pebble.eab_key
  email_contacts = [var.email]
}

resource "vault_pki_external_ca_secret_backend_role" "this" {
  mount                  = vault_mount.this.path
  name                   = "web"
  acme_account_name      = vault_pki_external_ca_secret_backend_acme_account.this.name
  allowed_domains        = ["example.test"]
  allowed_domain_options = var.changed ? ["subdomains", "bare_domains"] : ["subdomains"]

  # The provider replaces an account to change it, and an account cannot be deleted while a role uses it.
  lifecycle {
    replace_triggered_by = [vault_pki_external_ca_secret_backend_acme_account.this]
  }
}

resource "vault_pki_external_ca_secret_backend_order" "this" {
  mount       = vault_mount.this.path
  role_name   = vault_pki_external_ca_secret_backend_role.this.name
  identifiers = [local.name]

  # The provider does not replace an order whose identifiers change.
  lifecycle {
    replace_triggered_by = [vault_pki_external_ca_secret_backend_role.this]
  }
}

data "vault_pki_external_ca_secret_backend_order_challenge" "this" {
  mount          = vault_mount.this.path
  role_name      = vault_pki_external_ca_secret_backend_role.this.name
  order_id       = vault_pki_external_ca_secret_backend_order.this.order_id
  identifier     = local.name
  challenge_type = "http-01"
}

resource "terraform_data" "response" {
  triggers_replace = data.vault_pki_external_ca_secret_backend_order_challenge.this.token

  provisioner "local-exec" {
    command     = "printf %s \"$RESPONSE\" > \"./$TOKEN\""
    working_dir = var.challenge_directory
    environment = {
      TOKEN    = data.vault_pki_external_ca_secret_backend_order_challenge.this.token
      RESPONSE = data.vault_pki_external_ca_secret_backend_order_challenge.this.key_authorization
    }
  }
}

resource "vault_pki_external_ca_secret_backend_order_challenge_fulfilled" "this" {
  mount          = vault_mount.this.path
  role_name      = vault_pki_external_ca_secret_backend_role.this.name
  order_id       = vault_pki_external_ca_secret_backend_order.this.order_id
  identifier     = local.name
  challenge_type = "http-01"
  depends_on     = [terraform_data.response]
}

resource "vault_pki_external_ca_secret_backend_order_certificate" "this" {
  mount     = vault_mount.this.path
  role_name = vault_pki_external_ca_secret_backend_role.this.name
  order_id  = vault_pki_external_ca_secret_backend_order_challenge_fulfilled.this.order_id
}
