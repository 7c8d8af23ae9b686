variable "output_directory" {}

resource "vault_raft_snapshot_agent_config" "local" {
  name             = "daily"
  interval_seconds = 86400
  retain           = var.changed ? 14 : 7
  storage_type     = "local"
  path_prefix      = var.output_directory
  file_prefix      = "daily"
  local_max_space  = 100000000
}
