resource "vault_azure_secret_backend" "this" {
  path              = "azure"
  subscription_id   = "11111111-2222-3333-4444-111111111111"
  tenant_id         = "11111111-2222-3333-4444-222222222222"
  client_id         = "11111111-2222-3333-4444-333333333333"
  client_secret     = "secret"
  environment       = var.changed ? "AzureUSGovernmentCloud" : "AzurePublicCloud"
  root_password_ttl = var.changed ? 7200 : 3600
}
