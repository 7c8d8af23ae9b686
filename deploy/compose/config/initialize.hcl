# What every node needs to start without an operator.

# Keep a copy of this key: the data is lost without it. In production, prefer a KMS.
seal "static" {
  current_key_id = "1"
  current_key    = "env://SEAL_KEY"
}

# Retains 30 files of a day or 256 MiB each, so at most 8 GiB. Older records are deleted.
audit "file" "main" {
  options {
    file_path    = "/vault/logs/audit.log"
    max_bytes    = "268435456"
    max_duration = "24h"
    max_files    = "30"
  }
}

# The first start creates the user `admin`. Log in with `vault login -method=userpass username=admin`, change the
# password, and create recovery keys:
#   vault write sys/rotate/recovery/init secret_shares=5 secret_threshold=3 recovery_unseal=true
initialize "administrator" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = <<-POLICY
        path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }
      POLICY
    }
  }
  request "method" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "user" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_type = "string", eval_source = "env", env_var = "ADMIN_PASSWORD", require_present = true }
      token_policies = ["admin"]
      token_ttl      = "8h"
    }
  }
  # Each client address may send ten requests a second to this auth method.
  request "quota" {
    operation = "update"
    path      = "sys/quotas/rate-limit/userpass"
    data      = { path = "auth/userpass/", rate = 10 }
  }
}
