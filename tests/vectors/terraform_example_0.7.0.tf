# A mount, a policy and an AppRole for one team.
#   export VAULT_ADDR=... VAULT_TOKEN=...; terraform init && terraform apply -var team=shop
terraform {
  required_providers {
    vault = {
      source  = "hashicorp/vault"
      version = ">= 3.20"
    }
  }
}

variable "team" {
  description = "The team's name, used for its mount, policy and role."
  type        = string
}

resource "vault_mount" "secrets" {
  path    = var.team
  type    = "kv"
  options = { version = "2" }
}

resource "vault_policy" "reader" {
  name   = "${var.team}-reader"
  policy = <<-EOT
    path "${vault_mount.secrets.path}/data/*" {
      capabilities = ["read"]
    }
  EOT
}

resource "vault_auth_backend" "approle" {
  path = "approle-${var.team}"
  type = "approle"
}

resource "vault_approle_auth_backend_role" "program" {
  backend        = vault_auth_backend.approle.path
  role_name      = "program"
  token_policies = [vault_policy.reader.name]
  token_ttl      = 3600
  token_max_ttl  = 86400
}

output "role_id" {
  description = "The role ID that the team's applications log in with, together with a secret ID."
  value       = vault_approle_auth_backend_role.program.role_id
}
