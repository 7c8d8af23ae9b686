# The second seal of values-recovery.yml. Either seal unseals the cluster and decrypts its backups.
enable_multiseal = true

# Keep this key where the loss of the other one cannot affect it, such as in another account and region.
seal "awskms" {
  name       = "kms"
  priority   = 1
  region     = "eu-west-1"
  kms_key_id = "alias/vault"
}
