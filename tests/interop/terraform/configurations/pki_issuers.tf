variable "pem" {}

resource "vault_mount" "root" {
  path                  = "pki-root"
  type                  = "pki"
  max_lease_ttl_seconds = 315360000
}

resource "vault_pki_secret_backend_root_cert" "this" {
  backend                   = vault_mount.root.path
  type                      = "internal"
  common_name               = "Shop Root"
  issuer_name               = "root"
  ttl                       = "87000h"
  key_type                  = "rsa"
  key_bits                  = 2048
  use_pss                   = true
  key_usage                 = ["DigitalSignature", "CertSign", "CRLSign"]
  max_path_length           = 2
  organization              = "Shop"
  ou                        = "Security"
  country                   = "DE"
  not_before_duration       = "1m"
  permitted_dns_domains     = ["shop.test"]
  excluded_dns_domains      = ["prod.shop.test"]
  permitted_ip_ranges       = ["10.0.0.0/8"]
  excluded_ip_ranges        = ["10.9.0.0/16"]
  permitted_email_addresses = ["shop.test"]
  excluded_email_addresses  = ["root@shop.test"]
  permitted_uri_domains     = ["shop.test"]
  excluded_uri_domains      = ["prod.shop.test"]
}

resource "vault_pki_secret_backend_issuer" "root" {
  backend                 = vault_mount.root.path
  issuer_ref              = vault_pki_secret_backend_root_cert.this.issuer_id
  issuer_name             = vault_pki_secret_backend_root_cert.this.issuer_name
  leaf_not_after_behavior = var.changed ? "permit" : "truncate"
  issuing_certificates    = ["http://pki.shop.test/ca"]
  crl_distribution_points = ["http://pki.shop.test/crl"]
  ocsp_servers            = ["http://pki.shop.test/ocsp"]
}

resource "vault_pki_secret_backend_config_issuers" "root" {
  backend                       = vault_mount.root.path
  default                       = vault_pki_secret_backend_issuer.root.issuer_id
  default_follows_latest_issuer = var.changed
}

resource "vault_mount" "intermediate" {
  path                  = "pki-intermediate"
  type                  = "pki"
  max_lease_ttl_seconds = 31536000
}

resource "vault_pki_secret_backend_key" "spare" {
  backend  = vault_mount.intermediate.path
  type     = "internal"
  key_name = var.changed ? "spare-second" : "spare-first"
  key_type = "ec"
  key_bits = 384
}

resource "vault_pki_secret_backend_intermediate_cert_request" "this" {
  backend               = vault_mount.intermediate.path
  type                  = "internal"
  common_name           = var.changed ? "Shop Issuing 2" : "Shop Issuing 1"
  key_type              = "ec"
  key_bits              = 256
  key_usage             = ["DigitalSignature"]
  add_basic_constraints = true
}

resource "vault_pki_secret_backend_root_sign_intermediate" "this" {
  backend               = vault_mount.root.path
  issuer_ref            = vault_pki_secret_backend_issuer.root.issuer_id
  csr                   = vault_pki_secret_backend_intermediate_cert_request.this.csr
  common_name           = vault_pki_secret_backend_intermediate_cert_request.this.common_name
  ttl                   = "8000h"
  max_path_length       = 0
  use_pss               = true
  key_usage             = ["DigitalSignature"]
  skid                  = var.changed ? "02:02:02:02" : "01:01:01:01"
  permitted_dns_domains = ["shop.test"]
  excluded_ip_ranges    = ["10.9.0.0/16"]
  revoke                = true
}

resource "vault_pki_secret_backend_intermediate_set_signed" "this" {
  backend     = vault_mount.intermediate.path
  certificate = vault_pki_secret_backend_root_sign_intermediate.this.certificate_bundle
}

resource "vault_mount" "imported" {
  path = "pki-imported"
  type = "pki"
}

resource "vault_pki_secret_backend_config_ca" "imported" {
  backend    = vault_mount.imported.path
  pem_bundle = var.changed ? "${var.pem.other_ca_key}${var.pem.other_ca}" : "${var.pem.ca_key}${var.pem.ca}"
}

data "vault_pki_secret_backend_issuer" "intermediate" {
  backend    = vault_mount.intermediate.path
  issuer_ref = vault_pki_secret_backend_intermediate_set_signed.this.imported_issuers[0]

  lifecycle {
    postcondition {
      condition     = length(self.ca_chain) == 2 && self.key_id == vault_pki_secret_backend_intermediate_cert_request.this.key_id
      error_message = "The intermediate lacks its chain or its key."
    }
  }
}

data "vault_pki_secret_backend_issuers" "root" {
  backend = vault_mount.root.path

  lifecycle {
    postcondition {
      condition     = contains(self.keys, vault_pki_secret_backend_root_cert.this.issuer_id)
      error_message = "The root is not listed."
    }
  }
}

data "vault_pki_secret_backend_key" "spare" {
  backend = vault_mount.intermediate.path
  key_ref = vault_pki_secret_backend_key.spare.key_id

  lifecycle {
    postcondition {
      condition     = self.key_type == "ec" && self.key_name == vault_pki_secret_backend_key.spare.key_name
      error_message = "The key differs."
    }
  }
}

data "vault_pki_secret_backend_keys" "intermediate" {
  backend = vault_mount.intermediate.path

  lifecycle {
    postcondition {
      condition     = contains(self.keys, vault_pki_secret_backend_key.spare.key_id)
      error_message = "The key is not listed."
    }
  }
}
