data "vault_policy_document" "reader" {
  rule {
    description           = "Read the team's secrets"
    path                  = "shop/*"
    capabilities          = var.changed ? ["read", "list", "subscribe"] : ["read"]
    subscribe_event_types = ["*"]
  }

  rule {
    path                = "shop/orders"
    capabilities        = ["create", "update"]
    required_parameters = ["id"]
    min_wrapping_ttl    = "1s"
    max_wrapping_ttl    = "1h"

    allowed_parameter {
      key   = "*"
      value = []
    }

    denied_parameter {
      key   = "admin"
      value = ["true"]
    }
  }
}

resource "vault_policy" "reader" {
  name   = "tokens-reader"
  policy = data.vault_policy_document.reader.hcl
}

resource "vault_password_policy" "digits" {
  name   = "tokens-digits"
  policy = <<-EOT
    length = ${var.changed ? 24 : 20}
    rule "charset" {
      charset = "0123456789"
    }
  EOT
}

resource "vault_token_auth_backend_role" "minimal" {
  role_name = "tokens-minimal"
}

resource "vault_token_auth_backend_role" "full" {
  role_name                = "tokens-full"
  allowed_policies         = [vault_policy.reader.name]
  allowed_policies_glob    = ["shop-*"]
  disallowed_policies      = ["admin"]
  disallowed_policies_glob = ["admin-*"]
  allowed_entity_aliases   = ["ann"]
  orphan                   = true
  renewable                = true
  path_suffix              = "revision-1"
  token_period             = var.changed ? 7200 : 3600
  token_explicit_max_ttl   = 86400
  token_bound_cidrs        = ["127.0.0.0/8"]
  token_no_default_policy  = true
  token_num_uses           = 50
  token_type               = "service"
}

resource "vault_token" "child" {
  policies         = [vault_policy.reader.name]
  display_name     = "deploy"
  no_parent        = true # or it is revoked with the provider's own token
  renewable        = true
  ttl              = var.changed ? "2h" : "1h"
  explicit_max_ttl = "24h"
  metadata         = { team = "shop" }
}

resource "vault_token" "of_role" {
  role_name = vault_token_auth_backend_role.full.role_name
  policies  = [vault_policy.reader.name]
}
