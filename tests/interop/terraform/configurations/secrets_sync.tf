# The provider plans a change forever unless granularity is set, because a read returns its default.
variable "sync" {}

resource "vault_secrets_sync_config" "this" {
  queue_capacity = var.changed ? 2000 : 1000
}

resource "vault_secrets_sync_aws_destination" "this" {
  name                   = "shop"
  access_key_id          = var.sync.aws-sm.access_key_id
  secret_access_key      = var.sync.aws-sm.secret_access_key
  region                 = var.sync.aws-sm.region
  granularity            = "secret-path"
  secret_name_template   = "vault_{{ .MountAccessor | lowercase }}_{{ .SecretPath | lowercase }}"
  custom_tags            = { stage = var.changed ? "production" : "test" }
  allowed_ipv4_addresses = ["10.0.100.1/24"]
  allowed_ports          = [443]
}

resource "vault_secrets_sync_azure_destination" "this" {
  name          = "shop"
  key_vault_uri = var.sync.azure-kv.key_vault_uri
  tenant_id     = var.sync.azure-kv.tenant_id
  client_id     = var.sync.azure-kv.client_id
  client_secret = var.sync.azure-kv.client_secret
  granularity   = "secret-key"
  custom_tags   = { stage = var.changed ? "production" : "test" }
}

resource "vault_secrets_sync_gcp_destination" "this" {
  name                      = "shop"
  credentials               = var.sync.gcp-sm.credentials
  granularity               = "secret-path"
  replication_locations     = ["us-east1", "us-west1"]
  disable_strict_networking = true
  custom_tags               = { stage = var.changed ? "production" : "test" }
}

resource "vault_mount" "kv" {
  path    = "synced"
  type    = "kv"
  options = { version = "2" }
}

resource "vault_kv_secret_v2" "this" {
  mount     = vault_mount.kv.path
  name      = var.changed ? "shop/api" : "shop/db"
  data_json = jsonencode({ user = "web", password = "s3cret" })
}

resource "vault_secrets_sync_association" "aws" {
  name        = vault_secrets_sync_aws_destination.this.name
  type        = vault_secrets_sync_aws_destination.this.type
  mount       = vault_mount.kv.path
  secret_name = vault_kv_secret_v2.this.name
}

resource "vault_secrets_sync_association" "azure" {
  name        = vault_secrets_sync_azure_destination.this.name
  type        = vault_secrets_sync_azure_destination.this.type
  mount       = vault_mount.kv.path
  secret_name = vault_kv_secret_v2.this.name
}

resource "vault_secrets_sync_association" "gcp" {
  name        = vault_secrets_sync_gcp_destination.this.name
  type        = vault_secrets_sync_gcp_destination.this.type
  mount       = vault_mount.kv.path
  secret_name = vault_kv_secret_v2.this.name
}
