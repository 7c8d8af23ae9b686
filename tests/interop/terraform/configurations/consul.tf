variable "unused_address" {}
variable "pem" {}

resource "vault_consul_secret_backend" "this" {
  path                      = "consul"
  description               = "Service mesh"
  address                   = var.unused_address
  scheme                    = var.changed ? "https" : "http"
  token                     = "4240861b-ce3d-8530-115a-521ff070dd29"
  ca_cert                   = var.changed ? var.pem.ca : null
  client_cert               = var.changed ? var.pem.client : null
  client_key                = var.changed ? var.pem.client_key : null
  default_lease_ttl_seconds = 3600
}

resource "vault_consul_secret_backend_role" "policies" {
  backend         = vault_consul_secret_backend.this.path
  name            = "policies"
  consul_policies = ["readers"]
}

resource "vault_consul_secret_backend_role" "full" {
  backend            = vault_consul_secret_backend.this.path
  name               = "full"
  consul_policies    = ["readers", "writers"]
  consul_roles       = ["operators"]
  service_identities = ["web:dc1,dc2", "api"]
  node_identities    = ["server-1:dc1"]
  consul_namespace   = "shop"
  partition          = "retail"
  local              = var.changed
  ttl                = var.changed ? 120 : 60
  max_ttl            = 3600
}
