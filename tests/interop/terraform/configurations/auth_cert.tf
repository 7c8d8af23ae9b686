variable "pem" {}
variable "unused_address" {}

resource "vault_auth_backend" "cert" {
  type = "cert"
  path = "cert"
}

resource "vault_cert_auth_backend_role" "minimal" {
  backend     = vault_auth_backend.cert.path
  name        = "minimal"
  certificate = var.pem.ca
}

resource "vault_cert_auth_backend_role" "full" {
  backend                      = vault_auth_backend.cert.path
  name                         = "full"
  display_name                 = "Shop"
  certificate                  = var.pem.ca
  allowed_common_names         = var.changed ? ["a", "b"] : ["a"]
  allowed_dns_sans             = ["*.shop.test"]
  allowed_email_sans           = ["ann@shop.test"]
  allowed_uri_sans             = ["spiffe://shop.test/*"]
  allowed_organizational_units = ["ops"]
  required_extensions          = ["1.2.3.4:value"]
  ocsp_enabled                 = true
  ocsp_ca_certificates         = var.pem.other_ca
  ocsp_servers_override        = ["http://${var.unused_address}/ocsp"]
  ocsp_fail_open               = var.changed
  ocsp_query_all_servers       = true
  ocsp_max_retries             = 2
  ocsp_this_update_max_age     = 3600
  token_ttl                    = var.changed ? 1200 : 600
  token_max_ttl                = 3600
  token_explicit_max_ttl       = 7200
  token_policies               = ["shop"]
  token_bound_cidrs            = ["127.0.0.0/8"]
  token_type                   = "service"
  alias_metadata               = { team = var.changed ? "ops" : "shop" }
}
