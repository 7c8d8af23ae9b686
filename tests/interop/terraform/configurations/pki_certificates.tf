variable "pem" {}

resource "vault_mount" "pki" {
  path = "pki-certificates"
  type = "pki"
}

resource "vault_pki_secret_backend_root_cert" "this" {
  backend     = vault_mount.pki.path
  type        = "internal"
  common_name = "Shop Root"
  key_type    = "ec"
  key_bits    = 256
  ttl         = "700h"
}

resource "vault_pki_secret_backend_role" "minimal" {
  backend = vault_mount.pki.path
  name    = "minimal"
}

resource "vault_pki_secret_backend_role" "any_key" {
  backend            = vault_pki_secret_backend_root_cert.this.backend
  name               = "any-key"
  key_type           = "any"
  allow_any_name     = true
  policy_identifiers = ["1.2.3.4"]
  max_ttl            = 86400
}

resource "vault_pki_secret_backend_role" "full" {
  backend                            = vault_mount.pki.path
  name                               = "full"
  issuer_ref                         = vault_pki_secret_backend_root_cert.this.issuer_id
  ttl                                = var.changed ? 7200 : 3600
  max_ttl                            = 86400
  not_before_duration                = "15s"
  key_type                           = "ec"
  key_bits                           = 256
  signature_bits                     = 256
  allowed_domains                    = ["shop.test"]
  allowed_domains_template           = true
  allow_subdomains                   = true
  allow_bare_domains                 = true
  allow_glob_domains                 = true
  allow_localhost                    = false
  allow_wildcard_certificates        = var.changed
  allowed_uri_sans                   = ["spiffe://shop.test/*"]
  allowed_uri_sans_template          = true
  allowed_other_sans                 = ["1.3.6.1.4.1.311.20.2.3;utf8:*"]
  allowed_serial_numbers             = ["*"]
  allowed_user_ids                   = ["*"]
  serial_number_source               = "json"
  cn_validations                     = ["hostname"]
  key_usage                          = ["DigitalSignature"]
  ext_key_usage                      = ["ServerAuth"]
  ext_key_usage_oids                 = ["1.3.6.1.5.5.7.3.8"]
  client_flag                        = false
  code_signing_flag                  = true
  email_protection_flag              = true
  basic_constraints_valid_for_non_ca = true
  generate_lease                     = true
  organization                       = ["Shop"]
  ou                                 = ["Web"]
  country                            = ["DE"]
  locality                           = ["Berlin"]
  province                           = ["Berlin"]
  street_address                     = ["1 Main Street"]
  postal_code                        = ["10115"]

  policy_identifier {
    oid    = "1.2.3.4"
    cps    = "https://pki.shop.test/cps"
    notice = "For tests"
  }
}

resource "vault_pki_secret_backend_cert" "web" {
  backend            = vault_mount.pki.path
  name               = vault_pki_secret_backend_role.full.name
  common_name        = var.changed ? "second.shop.test" : "first.shop.test"
  alt_names          = ["www.shop.test"]
  ip_sans            = ["10.0.0.1"]
  uri_sans           = ["spiffe://shop.test/web"]
  other_sans         = ["1.3.6.1.4.1.311.20.2.3;utf8:web@shop.test"]
  user_ids           = ["web"]
  private_key_format = "pkcs8"
  ttl                = "1h"
  revoke             = true

  lifecycle {
    postcondition {
      condition     = self.issuing_ca == vault_pki_secret_backend_root_cert.this.certificate && self.private_key_type == "ec"
      error_message = "The certificate has another issuer or key type."
    }
  }
}

resource "vault_pki_secret_backend_cert" "revoked_with_key" {
  backend         = vault_mount.pki.path
  name            = vault_pki_secret_backend_role.full.name
  common_name     = "key.shop.test"
  revoke_with_key = true
}

resource "vault_pki_secret_backend_sign" "csr" {
  backend     = vault_mount.pki.path
  name        = vault_pki_secret_backend_role.any_key.name
  csr         = var.pem.csr
  common_name = "csr.shop.test"
  ttl         = var.changed ? "2h" : "1h"
  alt_names   = var.changed ? ["second.shop.test"] : ["first.shop.test"]
}
