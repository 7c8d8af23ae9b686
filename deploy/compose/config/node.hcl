# A node of raft.yml; environment variables set its identity. Traffic stays on this machine, so TLS is off.
ui = true

storage "raft" {
  path = "/vault/data"
  retry_join { leader_api_addr = "http://one:8200" }
  retry_join { leader_api_addr = "http://two:8200" }
  retry_join { leader_api_addr = "http://three:8200" }
}

listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true

  # The load balancer reports the client's address.
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = ["172.30.82.2/32"]
  telemetry { unauthenticated_metrics_access = true }
}

audit_file_dirs = ["/vault/logs"]
log_format      = "json"
telemetry {
  disable_hostname = true
  # Metrics need no token here, so omit the names of policies and the number of root tokens.
  prefix_filter = ["-vault.token.count.by_policy"]
}
