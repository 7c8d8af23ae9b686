# Up to 0.7.0, this directory created a mount, a policy and an AppRole for one team. Without these blocks, a plan on
# that state would destroy the team's mount with its secrets.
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
