resource "vault_auth_backend" "azure" {
  type = "azure"
}

resource "vault_azure_auth_backend_config" "this" {
  backend         = vault_auth_backend.azure.path
  tenant_id       = "11111111-2222-3333-4444-555555555555"
  client_id       = "11111111-2222-3333-4444-666666666666"
  client_secret   = "secret"
  environment     = "AzurePublicCloud"
  resource        = var.changed ? "api://shop" : "https://management.azure.com/"
  max_retries     = var.changed ? 5 : 3
  retry_delay     = var.changed ? 2 : 4
  max_retry_delay = var.changed ? 30 : 60
}

resource "vault_azure_auth_backend_role" "web" {
  backend                     = vault_auth_backend.azure.path
  role                        = "web"
  bound_service_principal_ids = ["11111111-2222-3333-4444-777777777777"]
  bound_group_ids             = ["11111111-2222-3333-4444-888888888888"]
  bound_subscription_ids      = ["11111111-2222-3333-4444-999999999999"]
  bound_resource_groups       = var.changed ? ["Web", "shop"] : ["Web"]
  bound_locations             = ["westeurope"]
  bound_scale_sets            = ["web"]
  token_policies              = ["web"]
  token_ttl                   = var.changed ? 600 : 300
}
