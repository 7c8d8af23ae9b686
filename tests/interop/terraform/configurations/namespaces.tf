resource "vault_namespace" "team" {
  path            = "team"
  custom_metadata = { owner = var.changed ? "payments" : "shop" }
}

resource "vault_namespace" "staging" {
  namespace = vault_namespace.team.path_fq
  path      = "staging"
}

resource "vault_mount" "tenant" {
  namespace = vault_namespace.staging.path_fq
  path      = "kv"
  type      = "kv"
}

resource "vault_policy" "tenant" {
  namespace = vault_namespace.staging.path_fq
  name      = "reader"
  policy    = "path \"${vault_mount.tenant.path}/${var.changed ? "app" : "*"}\" { capabilities = [\"read\"] }"
}

data "vault_namespace" "staging" {
  namespace = vault_namespace.team.path_fq
  path      = vault_namespace.staging.path

  lifecycle {
    postcondition {
      condition     = self.namespace_id == vault_namespace.staging.namespace_id && self.path_fq == "team/staging"
      error_message = "The data source differs from the resource."
    }
  }
}

data "vault_namespaces" "team" {
  namespace  = vault_namespace.team.path_fq
  depends_on = [vault_namespace.staging]

  lifecycle {
    postcondition {
      condition     = self.paths == toset(["staging"])
      error_message = "The child is not listed."
    }
  }
}
