variable "output_directory" {}

resource "vault_audit" "file" {
  type        = "file"
  path        = "system-file"
  description = var.changed ? "second" : "first"
  options     = { file_path = "${var.output_directory}/audit-${var.changed}.log", hmac_accessor = "false" }

  # Vault fails requests that are in flight while its first audit device is enabled.
  depends_on = [
    data.vault_raft_autopilot_state.this,
    data.vault_sys_config_cors.this,
    vault_audit_request_header.trace,
    vault_quota_config.this,
    vault_quota_rate_limit.global,
    vault_quota_rate_limit.role,
    vault_raft_autopilot.this,
  ]
}

resource "vault_audit_request_header" "trace" {
  name = "X-Trace"
  hmac = var.changed
}

resource "vault_quota_config" "this" {
  enable_rate_limit_audit_logging    = var.changed
  enable_rate_limit_response_headers = true
  rate_limit_exempt_paths            = var.changed ? ["sys/health", "sys/leader"] : ["sys/health"]
}

resource "vault_auth_backend" "limited" {
  type = "approle"
  path = "system-limited"
}

resource "vault_quota_rate_limit" "global" {
  name = "system-global"
  rate = var.changed ? 20000.5 : 10000
}

resource "vault_quota_rate_limit" "role" {
  name           = "system-role"
  path           = "auth/${vault_auth_backend.limited.path}/"
  role           = "web"
  rate           = 10
  interval       = var.changed ? 60 : 30
  block_interval = 120

  # Delete the quotas one at a time: Vault has failed a concurrent deletion.
  depends_on = [vault_quota_rate_limit.global]
}

resource "vault_sys_config_cors" "this" {
  allowed_origins = var.changed ? ["https://a.shop.test", "https://b.shop.test"] : ["https://a.shop.test"]
  allowed_headers = ["X-Trace"]
}

data "vault_sys_config_cors" "this" {
  depends_on = [vault_sys_config_cors.this]

  lifecycle {
    postcondition {
      condition     = self.enabled && contains(self.allowed_origins, "https://a.shop.test")
      error_message = "The CORS settings were not read back."
    }
  }
}

resource "vault_raft_autopilot" "this" {
  cleanup_dead_servers               = true
  dead_server_last_contact_threshold = "24h0m0s"
  last_contact_threshold             = var.changed ? "20s" : "15s"
  max_trailing_logs                  = 2000
  min_quorum                         = 3
  server_stabilization_time          = "10s"
}

data "vault_raft_autopilot_state" "this" {
  lifecycle {
    postcondition {
      condition     = contains(self.voters, self.leader)
      error_message = "The leader is not a voter."
    }
  }
}
