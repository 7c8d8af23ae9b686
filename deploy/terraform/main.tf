# Policies, groups and roles for the teams in one YAML file. docs/reference/teams.md describes the file.
#
# The module manages no secrets engine, secret, password or secret ID. No plan can therefore delete a secret, and the
# state holds none.
terraform {
  required_version = ">= 1.7"
  required_providers {
    vault = {
      source  = "hashicorp/vault"
      version = ">= 3.20"
    }
  }
}

variable "file" {
  description = "The path of the YAML file that declares the teams."
  type        = string
  default     = "teams.yaml"
}

module "declaration" {
  source = "./declaration"
  text   = file(var.file)
}

locals {
  mounts = module.declaration.result.mounts
  grants = module.declaration.result.grants
  roles  = module.declaration.result.roles

  rule_format = "path %q {\n  capabilities = %s\n}\n"
}
