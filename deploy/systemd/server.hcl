# One node of a Raft cluster. `strongroom operator new-cluster` writes this file for each host.
ui           = true
api_addr     = "https://one.example.com:8200"
cluster_addr = "https://one.example.com:8201"

storage "raft" {
  path    = "/var/lib/strongroom"
  node_id = "one.example.com"

  # List every node, and never a load balancer.
  retry_join {
    leader_api_addr     = "https://one.example.com:8200"
    leader_ca_cert_file = "/etc/strongroom/ca.pem"
  }
  retry_join {
    leader_api_addr     = "https://two.example.com:8200"
    leader_ca_cert_file = "/etc/strongroom/ca.pem"
  }
  retry_join {
    leader_api_addr     = "https://three.example.com:8200"
    leader_ca_cert_file = "/etc/strongroom/ca.pem"
  }
}

listener "tcp" {
  address         = ":8200"
  cluster_address = ":8201"
  tls_cert_file   = "/etc/strongroom/tls.pem"
  tls_key_file    = "/etc/strongroom/tls.key"

  # The load balancer reports the client's address.
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = ["192.0.2.10/32"]

  # The alerts need the metrics of a sealed node, which cannot validate a token.
  telemetry { unauthenticated_metrics_access = true }
}

# Retains 30 files of a day or 256 MiB each, so at most 8 GiB. Older records are deleted.
audit "file" "main" {
  options {
    file_path    = "/var/log/strongroom/audit.log"
    max_bytes    = "268435456"
    max_duration = "24h"
    max_files    = "30"
  }
}

audit_file_dirs = ["/var/log/strongroom"]
telemetry {
  disable_hostname = true
  # Metrics need no token here, so omit the names of policies and the number of root tokens.
  prefix_filter = ["-vault.token.count.by_policy"]
}
