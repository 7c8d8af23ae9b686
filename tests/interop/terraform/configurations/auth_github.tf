variable "github" {}

resource "vault_github_auth_backend" "this" {
  path                   = "github"
  organization           = "acme"
  base_url               = var.github.url
  description            = "Developers"
  token_explicit_max_ttl = 7200
  token_policies         = ["shop"]
  token_bound_cidrs      = ["127.0.0.0/8"]
  alias_metadata         = { team = var.changed ? "ops" : "shop" }

  tune {
    listing_visibility = "unauth"
    default_lease_ttl  = var.changed ? "2h" : "1h"
    max_lease_ttl      = "24h"
    token_type         = "default-service"
  }

  lifecycle {
    postcondition {
      condition     = self.organization_id == 7
      error_message = "The organization's ID was not looked up."
    }
  }
}

resource "vault_github_team" "ops" {
  backend  = vault_github_auth_backend.this.id
  team     = "ops"
  policies = var.changed ? ["ops", "shop"] : ["ops"]
}

resource "vault_github_user" "ann" {
  backend  = vault_github_auth_backend.this.id
  user     = "ann"
  policies = var.changed ? ["ops", "shop"] : ["ops"]
}
