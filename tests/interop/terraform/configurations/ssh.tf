variable "pem" {}

resource "vault_mount" "ssh" {
  path = "ssh"
  type = "ssh"
}

resource "vault_ssh_secret_backend_ca" "this" {
  backend              = vault_mount.ssh.path
  generate_signing_key = true
  key_type             = var.changed ? "ec" : "ed25519"
  key_bits             = var.changed ? 256 : 0
}

resource "vault_ssh_secret_backend_role" "users" {
  backend                  = vault_mount.ssh.path
  name                     = "users"
  key_type                 = "ca"
  allow_user_certificates  = true
  allow_user_key_ids       = true
  allow_empty_principals   = true
  allowed_users            = "ann,bob"
  allowed_users_template   = true
  allowed_extensions       = "permit-pty,permit-port-forwarding"
  allowed_critical_options = "force-command"
  default_extensions       = { permit-pty = "" }
  default_critical_options = { force-command = "true" }
  key_id_format            = "{{role_name}}"
  algorithm_signer         = "default"
  ttl                      = var.changed ? "1200" : "600"
  max_ttl                  = "3600"
  not_before_duration      = "60"

  allowed_user_key_config {
    type    = "ed25519"
    lengths = [0]
  }

  allowed_user_key_config {
    type    = "rsa"
    lengths = [2048, 4096]
  }
}

resource "vault_ssh_secret_backend_role" "hosts" {
  backend                  = vault_mount.ssh.path
  name                     = "hosts"
  key_type                 = "ca"
  allow_host_certificates  = true
  allowed_domains          = "shop.test"
  allowed_domains_template = true
  allow_subdomains         = true
  allow_bare_domains       = var.changed
}

resource "vault_ssh_secret_backend_role" "otp" {
  backend           = vault_mount.ssh.path
  name              = "otp"
  key_type          = "otp"
  default_user      = "ann"
  allowed_users     = "ann,bob"
  cidr_list         = "10.0.0.0/8"
  exclude_cidr_list = ["10.9.0.0/16"]
  port              = var.changed ? 2222 : 22
}

data "vault_ssh_secret_backend_sign" "without_principals" {
  path       = vault_ssh_secret_backend_ca.this.backend
  name       = vault_ssh_secret_backend_role.users.name
  public_key = var.pem.ssh_public_key
  cert_type  = "user"

  lifecycle {
    postcondition {
      condition     = startswith(self.signed_key, "ssh-ed25519-cert-v01@openssh.com ")
      error_message = "The result is not a certificate."
    }
  }
}
