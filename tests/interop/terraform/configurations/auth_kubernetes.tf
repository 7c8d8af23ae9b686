variable "pem" {}
variable "unused_address" {}

resource "vault_auth_backend" "kubernetes" {
  type = "kubernetes"
  path = "kubernetes"
}

resource "vault_kubernetes_auth_backend_config" "this" {
  backend                           = vault_auth_backend.kubernetes.path
  kubernetes_host                   = "https://${var.unused_address}"
  kubernetes_ca_cert                = var.pem.ca
  token_reviewer_jwt                = "e30.e30.c2ln"
  pem_keys                          = [trimspace(var.pem.public_key)]
  issuer                            = var.changed ? "second" : "first"
  disable_iss_validation            = var.changed
  disable_local_ca_jwt              = true
  use_annotations_as_alias_metadata = true
}

resource "vault_kubernetes_auth_backend_role" "names" {
  backend                          = vault_auth_backend.kubernetes.path
  role_name                        = "names"
  bound_service_account_names      = ["web", "worker"]
  bound_service_account_namespaces = ["shop"]
  audience                         = "vault"
  alias_name_source                = "serviceaccount_name"
  token_ttl                        = var.changed ? 1200 : 600
  token_max_ttl                    = 3600
  token_explicit_max_ttl           = 7200
  token_policies                   = ["shop"]
  token_bound_cidrs                = ["127.0.0.0/8"]
  token_type                       = "service"
  alias_metadata                   = { team = var.changed ? "ops" : "shop" }
}

resource "vault_kubernetes_auth_backend_role" "selector" {
  backend                                  = vault_auth_backend.kubernetes.path
  role_name                                = "selector"
  bound_service_account_names              = ["*"]
  bound_service_account_namespace_selector = jsonencode({ matchLabels = { team = "shop" } })
}

data "vault_kubernetes_auth_backend_config" "this" {
  backend    = vault_auth_backend.kubernetes.path
  depends_on = [vault_kubernetes_auth_backend_config.this]

  lifecycle {
    postcondition {
      condition     = self.kubernetes_ca_cert == var.pem.ca && self.use_annotations_as_alias_metadata
      error_message = "The configuration differs."
    }
  }
}

data "vault_kubernetes_auth_backend_role" "names" {
  backend    = vault_auth_backend.kubernetes.path
  role_name  = "names"
  depends_on = [vault_kubernetes_auth_backend_role.names]

  lifecycle {
    postcondition {
      condition     = self.bound_service_account_names == toset(["web", "worker"]) && self.alias_name_source == "serviceaccount_name"
      error_message = "The role differs."
    }
  }
}
