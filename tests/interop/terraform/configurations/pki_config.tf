variable "unused_address" {}

resource "vault_mount" "pki" {
  path = "pki-settings" # an import strips the letters of "/config/crl" from the end of this path
  type = "pki"
}

resource "vault_pki_secret_backend_config_cluster" "this" {
  backend  = vault_mount.pki.path
  path     = "https://${var.unused_address}/v1/pki-settings"
  aia_path = "http://${var.unused_address}/${var.changed ? "second" : "first"}"
}

resource "vault_pki_secret_backend_config_urls" "this" {
  backend                 = vault_pki_secret_backend_config_cluster.this.backend
  enable_templating       = true
  issuing_certificates    = ["{{cluster_aia_path}}/issuer/{{issuer_id}}/der"]
  crl_distribution_points = ["{{cluster_aia_path}}/issuer/{{issuer_id}}/crl/der"]
  ocsp_servers            = var.changed ? ["{{cluster_path}}/ocsp"] : []
}

resource "vault_pki_secret_backend_root_cert" "this" {
  backend     = vault_pki_secret_backend_config_urls.this.backend
  type        = "internal"
  common_name = var.changed ? "Shop Root 2" : "Shop Root 1"
  key_type    = "ec"
  key_bits    = 256
  ttl         = "700h"
}

resource "vault_pki_secret_backend_crl_config" "this" {
  backend                   = vault_mount.pki.path
  expiry                    = var.changed ? "48h" : "72h"
  auto_rebuild              = true
  auto_rebuild_grace_period = "8h"
  enable_delta              = true
  delta_rebuild_interval    = "30m"
  ocsp_expiry               = "6h"
  ocsp_disable              = var.changed
  max_crl_entries           = 50000
}

resource "vault_pki_secret_backend_config_auto_tidy" "this" {
  backend                                  = vault_mount.pki.path
  enabled                                  = true
  interval_duration                        = var.changed ? "2h" : "1h"
  safety_buffer                            = "48h"
  issuer_safety_buffer                     = "720h"
  acme_account_safety_buffer               = "240h"
  pause_duration                           = "1s"
  min_startup_backoff_duration             = "10m"
  max_startup_backoff_duration             = "20m"
  tidy_acme                                = true
  tidy_cert_store                          = true
  tidy_expired_issuers                     = true
  tidy_revoked_certs                       = true
  tidy_revoked_cert_issuer_associations    = true
  maintain_stored_certificate_counts       = true
  publish_stored_certificate_count_metrics = true
}

resource "vault_pki_secret_backend_config_acme" "this" {
  backend                       = vault_pki_secret_backend_config_cluster.this.backend
  enabled                       = true
  allowed_issuers               = ["*"]
  allowed_roles                 = ["*"]
  allow_role_ext_key_usage      = true
  default_directory_policy      = "sign-verbatim"
  dns_resolver                  = var.unused_address
  eab_policy                    = var.changed ? "always-required" : "new-account-required"
  max_ttl                       = 86400
  challenge_permitted_ip_ranges = ["10.0.0.0/8"]
  challenge_excluded_ip_ranges  = ["10.9.0.0/16"]
}

resource "vault_pki_secret_backend_acme_eab" "this" {
  backend = vault_pki_secret_backend_config_acme.this.backend
  issuer  = vault_pki_secret_backend_root_cert.this.issuer_id

  lifecycle {
    postcondition {
      condition     = self.key_type == "hs" && self.key != ""
      error_message = "The binding has no key."
    }
  }
}
