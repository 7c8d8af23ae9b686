variable "gcp_key" {}

resource "vault_gcp_secret_backend" "this" {
  path                      = "gcp"
  credentials               = var.gcp_key
  description               = var.changed ? "Production" : "Test"
  default_lease_ttl_seconds = 600
  max_lease_ttl_seconds     = 7200
  ttl                       = var.changed ? 900 : 300
  max_ttl                   = 3600
}
