variable "unused_address" {}

resource "vault_auth_backend" "userpass" {
  type = "userpass"
  path = "mfa-userpass"
}

resource "vault_identity_entity" "ann" {
  name = var.changed ? "mfa-anne" : "mfa-ann"
}

resource "vault_identity_mfa_totp" "minimal" {
  issuer = "Minimal"
}

resource "vault_identity_mfa_totp" "full" {
  issuer                  = "Shop"
  algorithm               = "SHA512"
  digits                  = 8
  key_size                = 32
  period                  = var.changed ? 60 : 30
  qr_size                 = 100
  skew                    = 0
  max_validation_attempts = 3
}

resource "vault_identity_mfa_duo" "this" {
  api_hostname    = var.unused_address
  integration_key = "integration"
  secret_key      = "secret"
  push_info       = var.changed ? "from=second" : "from=first"
  use_passcode    = true
  username_format = "{{identity.entity.name}}"
}

resource "vault_identity_mfa_okta" "this" {
  org_name        = var.changed ? "second" : "first"
  base_url        = "okta.invalid" # the host is <org_name>.<base_url>, which only a login would contact
  api_token       = "token"
  primary_email   = true
  username_format = "{{identity.entity.name}}"
}

resource "vault_identity_mfa_pingid" "this" {
  username_format = var.changed ? "{{identity.entity.id}}" : "{{identity.entity.name}}"
  settings_file_base64 = base64encode(<<-EOT
    use_base64_key=${base64encode("0123456789abcdef0123456789abcdef")}
    use_signature=true
    token=token
    idp_url=https://${var.unused_address}/pingid
    org_alias=shop
    admin_url=https://${var.unused_address}/admin
    authenticator_url=https://${var.unused_address}/authenticator
  EOT
  )
}

resource "vault_identity_mfa_login_enforcement" "this" {
  name                  = "mfa-staff"
  mfa_method_ids        = [var.changed ? vault_identity_mfa_duo.this.method_id : vault_identity_mfa_totp.minimal.method_id, vault_identity_mfa_totp.full.method_id]
  auth_method_accessors = [vault_auth_backend.userpass.accessor]
  auth_method_types     = ["userpass"]
  identity_entity_ids   = [vault_identity_entity.ann.id]
}
