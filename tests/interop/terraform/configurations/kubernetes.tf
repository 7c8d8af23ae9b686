variable "kubernetes_api" {}

resource "vault_kubernetes_secret_backend" "this" {
  path                      = "cluster"
  description               = var.changed ? "Production" : "Staging"
  kubernetes_host           = var.kubernetes_api.host
  kubernetes_ca_cert        = var.kubernetes_api.ca
  service_account_jwt       = var.kubernetes_api.token
  disable_local_ca_jwt      = true
  default_lease_ttl_seconds = 3600
}

resource "vault_kubernetes_secret_backend_role" "generated" {
  backend                       = vault_kubernetes_secret_backend.this.path
  name                          = "pods"
  allowed_kubernetes_namespaces = var.changed ? ["shop", "web"] : ["shop"]
  kubernetes_role_type          = "ClusterRole"
  generated_role_rules          = yamlencode({ rules = [{ apiGroups = [""], resources = ["pods"], verbs = ["list"] }] })
  name_template                 = "tf-{{ random 10 | lowercase }}"
  token_default_ttl             = var.changed ? 1200 : 600
  token_max_ttl                 = 3600
  token_default_audiences       = ["shop"]
  extra_labels                  = { team = var.changed ? "web" : "shop" }
  extra_annotations             = { owner = "ann" }
}

resource "vault_kubernetes_secret_backend_role" "existing" {
  backend                               = vault_kubernetes_secret_backend.this.path
  name                                  = "web"
  allowed_kubernetes_namespace_selector = jsonencode({ matchLabels = { team = "shop" } })
  service_account_name                  = "web"
}

data "vault_kubernetes_service_account_token" "pods" {
  backend              = vault_kubernetes_secret_backend.this.path
  role                 = vault_kubernetes_secret_backend_role.generated.name
  kubernetes_namespace = "shop"
  cluster_role_binding = true
  ttl                  = "15m"

  lifecycle {
    postcondition {
      condition     = startswith(self.service_account_name, "tf-") && self.lease_duration == 900
      error_message = "The role created no service account."
    }
  }
}

ephemeral "vault_kubernetes_service_account_token" "web" {
  mount_id             = vault_kubernetes_secret_backend_role.existing.id
  backend              = vault_kubernetes_secret_backend.this.path
  role                 = vault_kubernetes_secret_backend_role.existing.name
  kubernetes_namespace = "shop"

  lifecycle {
    postcondition {
      condition     = self.service_account_name == "web" && self.service_account_token != ""
      error_message = "The existing account got no token."
    }
  }
}
