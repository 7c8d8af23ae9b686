variable "gcp_key" {}

resource "vault_gcp_auth_backend" "this" {
  path         = "gcp"
  credentials  = var.gcp_key
  iam_alias    = var.changed ? "unique_id" : "role_id"
  gce_alias    = "instance_id"
  iam_metadata = ["project_id", "role"]
  gce_metadata = var.changed ? ["zone"] : ["zone", "instance_name"]

  custom_endpoint {
    iam     = "https://iam.shop.test"
    compute = var.changed ? null : "https://compute.shop.test"
  }
}

resource "vault_gcp_auth_backend_role" "iam" {
  backend                = vault_gcp_auth_backend.this.path
  role                   = "deploy"
  type                   = "iam"
  bound_service_accounts = ["deploy@shop.iam.gserviceaccount.com", "build@shop.iam.gserviceaccount.com"]
  bound_projects         = ["shop"]
  add_group_aliases      = var.changed
  token_policies         = ["deploy"]
  token_ttl              = var.changed ? 600 : 300
}

resource "vault_gcp_auth_backend_role" "gce" {
  backend               = vault_gcp_auth_backend.this.path
  role                  = "web"
  type                  = "gce"
  bound_projects        = ["shop"]
  bound_regions         = ["us-east1", "europe-west1"]
  bound_instance_groups = ["web"]
  bound_labels          = var.changed ? ["tier:web"] : ["tier:web", "env:test"]
}

data "vault_gcp_auth_backend_role" "gce" {
  backend    = vault_gcp_auth_backend.this.path
  role_name  = vault_gcp_auth_backend_role.gce.role
  depends_on = [vault_gcp_auth_backend_role.gce]

  lifecycle {
    postcondition {
      condition     = self.type == "gce" && self.role_id != "" && contains(self.bound_regions, "us-east1")
      error_message = "The role was not read back."
    }
  }
}
