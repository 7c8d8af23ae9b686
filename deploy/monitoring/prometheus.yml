# Scrapes the nodes and loads the alerts in rules.yml. To serve metrics without a token, add to the listener:
#   telemetry { unauthenticated_metrics_access = true }
# Otherwise give Prometheus a token with the policy  path "sys/metrics" { capabilities = ["read"] }  and set its file below.
# Nodes that are sealed or have no quorum then appear to be down, because they cannot validate the token.
# The servers need  telemetry { disable_hostname = true },  or metric names include the hostname.
# With a second site, run one Prometheus per site: the alerts assume that a job is one cluster.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [rules.yml]

scrape_configs:
  - job_name: strongroom
    metrics_path: /v1/sys/metrics
    params: {format: [prometheus]}
    scheme: https
    # authorization: {credentials_file: /etc/prometheus/strongroom-token}
    # tls_config: {ca_file: /etc/strongroom/ca.pem}
    static_configs:
      - targets: [one.example.com:8200, two.example.com:8200, three.example.com:8200]
