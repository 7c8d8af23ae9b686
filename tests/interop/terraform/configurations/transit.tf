resource "vault_mount" "transit" {
  path = "transit"
  type = "transit"
}

resource "vault_transit_secret_cache_config" "this" {
  backend = vault_mount.transit.path
  size    = var.changed ? 1000 : 500
}

resource "vault_transit_secret_backend_key" "derived" {
  backend                = vault_mount.transit.path
  name                   = "derived"
  derived                = true
  convergent_encryption  = true
  deletion_allowed       = true
  exportable             = var.changed
  allow_plaintext_backup = var.changed
  auto_rotate_period     = var.changed ? 7200 : 3600
  min_encryption_version = var.changed ? 1 : 0
}

resource "vault_transit_secret_backend_key" "types" {
  for_each         = toset(["aes128-gcm96", "chacha20-poly1305", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "ed25519", "rsa-2048"])
  backend          = vault_mount.transit.path
  name             = each.key
  type             = each.key
  deletion_allowed = true
}

resource "vault_transit_secret_backend_key" "hmac" {
  backend          = vault_mount.transit.path
  name             = "hmac"
  type             = "hmac"
  key_size         = 48
  deletion_allowed = true
}

data "vault_transit_encrypt" "order" {
  backend   = vault_mount.transit.path
  key       = vault_transit_secret_backend_key.derived.name
  context   = "orders"
  plaintext = "4111"
}

data "vault_transit_decrypt" "order" {
  backend    = vault_mount.transit.path
  key        = vault_transit_secret_backend_key.derived.name
  context    = "orders"
  ciphertext = data.vault_transit_encrypt.order.ciphertext

  lifecycle {
    postcondition {
      condition     = self.plaintext == "4111"
      error_message = "The plaintext differs."
    }
  }
}

data "vault_transit_sign" "order" {
  path                = vault_mount.transit.path
  name                = vault_transit_secret_backend_key.types["rsa-2048"].name
  input               = base64encode("order")
  hash_algorithm      = "sha2-512"
  signature_algorithm = "pss"
  salt_length         = "hash"
}

data "vault_transit_verify" "order" {
  path                = vault_mount.transit.path
  name                = vault_transit_secret_backend_key.types["rsa-2048"].name
  input               = base64encode("order")
  signature           = data.vault_transit_sign.order.signature
  hash_algorithm      = "sha2-512"
  signature_algorithm = "pss"
  salt_length         = "hash"

  lifecycle {
    postcondition {
      condition     = self.valid
      error_message = "The signature is invalid."
    }
  }
}
