# Up to 0.7.0, this directory created a mount, a policy and an AppRole for one team. Its input and output still work.

variable "team" {
  description = "The team that the example of 0.7.0 created, for the output role_id. Declare new teams in the file."
  type        = string
  default     = null
}

locals {
  has_only_former_example = var.team != null && var.file == "teams.yaml" && !fileexists(var.file)
}

data "vault_approle_auth_backend_role_id" "program" {
  count     = var.team == null ? 0 : 1
  backend   = "approle-${var.team}"
  role_name = "program"

  lifecycle {
    postcondition {
      condition     = can(coalesce(self.role_id))
      error_message = "The team \"${var.team}\" has no role from the example of 0.7.0. Declare it in ${var.file} instead."
    }
  }
}

output "role_id" {
  description = "The role ID of the team in the variable team."
  value       = one(data.vault_approle_auth_backend_role_id.program[*].role_id)
}

# Without these blocks, a plan on the example's state would destroy the team's mount with its secrets.
removed {
  from = vault_mount.secrets
  lifecycle { destroy = false }
}

removed {
  from = vault_policy.reader
  lifecycle { destroy = false }
}

removed {
  from = vault_auth_backend.approle
  lifecycle { destroy = false }
}

removed {
  from = vault_approle_auth_backend_role.program
  lifecycle { destroy = false }
}
