variable "unused_address" {}

resource "vault_identity_oidc" "this" {
  issuer = "${var.changed ? "https" : "http"}://${var.unused_address}"
}

resource "vault_identity_oidc_key" "roles" {
  name             = "oidc-roles"
  algorithm        = "ES256"
  rotation_period  = var.changed ? 7200 : 3600
  verification_ttl = 7200
}

resource "vault_identity_oidc_role" "this" {
  name      = "oidc-service"
  key       = vault_identity_oidc_key.roles.name
  client_id = var.changed ? "second" : "first"
  template  = "{\"name\": {{identity.entity.name}}}"
  ttl       = 600
}

resource "vault_identity_oidc_key_allowed_client_id" "this" {
  key_name          = vault_identity_oidc_key.roles.name
  allowed_client_id = vault_identity_oidc_role.this.client_id
}

resource "vault_identity_oidc_key" "clients" {
  name               = "oidc-clients"
  allowed_client_ids = ["*"]
}

resource "vault_identity_entity" "ann" {
  name = var.changed ? "oidc-anne" : "oidc-ann"
}

resource "vault_identity_oidc_assignment" "this" {
  name       = "oidc-staff"
  entity_ids = var.changed ? [vault_identity_entity.ann.id] : []
}

resource "vault_identity_oidc_scope" "this" {
  name        = "oidc-groups"
  description = var.changed ? "second" : "first"
  template    = "{\"groups\": {{identity.entity.groups.names}}}"
}

resource "vault_identity_oidc_client" "this" {
  name             = "oidc-wiki"
  key              = vault_identity_oidc_key.clients.name
  assignments      = [vault_identity_oidc_assignment.this.name]
  redirect_uris    = ["https://${var.unused_address}/callback"]
  id_token_ttl     = var.changed ? 1200 : 600
  access_token_ttl = 1800
}

resource "vault_identity_oidc_provider" "this" {
  name               = "oidc-shop"
  issuer_host        = var.unused_address
  https_enabled      = var.changed
  allowed_client_ids = [vault_identity_oidc_client.this.client_id]
  scopes_supported   = [vault_identity_oidc_scope.this.name]
}

data "vault_identity_oidc_client_creds" "this" {
  name = vault_identity_oidc_client.this.name

  lifecycle {
    postcondition {
      condition     = startswith(self.client_secret, "hvo_secret_")
      error_message = "The client has no secret."
    }
  }
}

data "vault_identity_oidc_openid_config" "this" {
  name = vault_identity_oidc_provider.this.name

  lifecycle {
    postcondition {
      condition     = self.issuer == vault_identity_oidc_provider.this.issuer && contains(self.scopes_supported, "oidc-groups")
      error_message = "The discovery document differs."
    }
  }
}

data "vault_identity_oidc_public_keys" "this" {
  name = vault_identity_oidc_provider.this.name

  lifecycle {
    postcondition {
      condition     = self.keys[0].alg == "RS256"
      error_message = "The provider does not publish the client's key."
    }
  }
}
