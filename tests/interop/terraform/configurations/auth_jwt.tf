variable "openid" {}
variable "pem" {}

resource "vault_jwt_auth_backend" "static_keys" {
  path                   = "jwt-static"
  jwt_validation_pubkeys = [trimspace(var.pem.public_key)]
  jwt_supported_algs     = ["ES256"]
  bound_issuer           = var.changed ? "second" : "first"
}

resource "vault_jwt_auth_backend" "jwks" {
  path        = "jwt-jwks"
  jwks_url    = "${var.openid.url}/jwks"
  jwks_ca_pem = var.openid.ca
}

resource "vault_jwt_auth_backend" "jwks_pairs" {
  path       = "jwt-pairs"
  jwks_pairs = [for name in ["a", "b"] : { jwks_url = "${var.openid.url}/jwks?${name}", jwks_ca_pem = var.openid.ca }]
}

resource "vault_jwt_auth_backend" "oidc" {
  path                  = "oidc"
  type                  = "oidc"
  description           = "Single sign-on"
  oidc_discovery_url    = var.openid.url
  oidc_discovery_ca_pem = var.openid.ca
  oidc_client_id        = var.openid.client_id
  oidc_client_secret    = var.openid.client_secret
  oidc_response_mode    = "form_post"
  oidc_response_types   = ["code"]
  default_role          = "staff"
  namespace_in_state    = !var.changed
  provider_config       = { provider = "azure" }

  tune {
    listing_visibility = "unauth"
    default_lease_ttl  = "1h"
    max_lease_ttl      = "24h"
    token_type         = "default-service"
  }
}

resource "vault_jwt_auth_backend_role" "pipeline" {
  backend                 = vault_jwt_auth_backend.static_keys.path
  role_name               = "pipeline"
  role_type               = "jwt"
  user_claim              = "/user/name"
  user_claim_json_pointer = true
  bound_audiences         = ["vault"]
  bound_subject           = "repository"
  bound_claims_type       = "glob"
  bound_claims            = { ref = "main,release/*", project = "shop" }
  claim_mappings          = { project = "project" }
  groups_claim            = "groups"
  clock_skew_leeway       = -1
  expiration_leeway       = 30
  not_before_leeway       = 20
  token_ttl               = var.changed ? 1200 : 600
  token_max_ttl           = 3600
  token_explicit_max_ttl  = 7200
  token_policies          = ["shop"]
  token_bound_cidrs       = ["127.0.0.0/8"]
  token_type              = "service"
  alias_metadata          = { team = var.changed ? "ops" : "shop" }
}

resource "vault_jwt_auth_backend_role" "staff" {
  backend               = vault_jwt_auth_backend.oidc.path
  role_name             = "staff"
  user_claim            = "sub"
  allowed_redirect_uris = ["http://127.0.0.1:8250/oidc/callback"]
  oidc_scopes           = var.changed ? ["email", "profile"] : ["email"]
  max_age               = 600
}
