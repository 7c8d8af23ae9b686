variable "buckets" {}

resource "vault_raft_snapshot_agent_config" "s3" {
  name                    = "s3"
  interval_seconds        = 86400
  retain                  = var.changed ? 14 : 7
  storage_type            = "aws-s3"
  path_prefix             = var.changed ? "moved" : "/vault/prod/"
  aws_s3_bucket           = var.buckets.aws_s3_bucket
  aws_s3_region           = var.buckets.aws_s3_region
  aws_s3_endpoint         = trimprefix(var.buckets.aws_s3_endpoint, "http://")
  aws_s3_disable_tls      = true
  aws_s3_force_path_style = true
  aws_access_key_id       = var.buckets.aws_access_key_id
  aws_secret_access_key   = var.buckets.aws_secret_access_key
}

resource "vault_raft_snapshot_agent_config" "azure" {
  name                   = "azure"
  interval_seconds       = var.changed ? 3600 : 86400
  storage_type           = "azure-blob"
  path_prefix            = "/"
  azure_container_name   = var.buckets.azure_container_name
  azure_account_name     = var.buckets.azure_account_name
  azure_account_key      = var.buckets.azure_account_key
  azure_auth_mode        = "shared"
  azure_blob_environment = "AZUREPUBLICCLOUD"
  azure_endpoint         = var.buckets.azure_endpoint
}

resource "vault_raft_snapshot_agent_config" "gcs" {
  name               = "gcs"
  interval_seconds   = 86400
  storage_type       = "google-gcs"
  path_prefix        = "vault"
  file_prefix        = var.changed ? "nightly" : "daily"
  google_gcs_bucket  = var.buckets.google_gcs_bucket
  google_endpoint    = var.buckets.google_endpoint
  google_disable_tls = true
}
