variable "nomad" {}
variable "pem" {}
variable "unused_address" {}

resource "vault_nomad_secret_backend" "this" {
  backend                   = "nomad"
  description               = "Scheduler"
  address                   = var.nomad.address
  token                     = var.nomad.token
  max_token_name_length     = var.changed ? 128 : 64
  default_lease_ttl_seconds = 3600
  max_lease_ttl_seconds     = 7200
  ttl                       = var.changed ? 1200 : 600
  max_ttl                   = 3600
}

resource "vault_nomad_secret_backend" "tls" {
  backend     = "nomad-tls"
  address     = "https://${var.unused_address}"
  token       = var.nomad.token
  ca_cert     = var.pem.ca
  client_cert = var.pem.client
  client_key  = var.pem.client_key
}

resource "vault_nomad_secret_role" "client" {
  backend  = vault_nomad_secret_backend.this.backend
  role     = "client"
  type     = "client"
  policies = var.changed ? ["readers", "writers"] : ["readers"]
  global   = var.changed
}

resource "vault_nomad_secret_role" "management" {
  backend = vault_nomad_secret_backend.this.backend
  role    = "management"
  type    = "management"
}

data "vault_nomad_access_token" "client" {
  backend = vault_nomad_secret_backend.this.backend
  role    = vault_nomad_secret_role.client.role
}
