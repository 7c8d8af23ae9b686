# Three nodes and a load balancer on one machine. Generate the seal's key and the first password once, start, and log in:
#   (umask 077; set -C; printf 'SEAL_KEY=%s\nADMIN_PASSWORD=%s\n' "$(openssl rand -hex 32)" "$(openssl rand -hex 16)" > strongroom.env)
#   docker compose --env-file strongroom.env -f deploy/compose/raft.yml up -d
#   VAULT_ADDR=http://127.0.0.1:8200 vault login -method=userpass username=admin
x-secrets: &secrets
  SEAL_KEY: "${SEAL_KEY:?see the top of this file}"
  ADMIN_PASSWORD: "${ADMIN_PASSWORD:-}"  # read only at the first start

x-node: &node
  image: strongroom
  build: {context: ../.., dockerfile: deploy/container/Containerfile}
  command: ["server"]
  restart: unless-stopped
  read_only: true
  tmpfs: ["/tmp"]
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  ulimits: {memlock: -1, core: 0, nofile: 65536}
  stop_grace_period: 60s
  logging: {driver: json-file, options: {max-size: 50m, max-file: "5"}}  # Docker's default has no limit

services:
  one:
    <<: *node
    environment: {<<: *secrets, VAULT_ADDR: "http://127.0.0.1:8200", VAULT_RAFT_NODE_ID: one, VAULT_API_ADDR: "http://one:8200", VAULT_CLUSTER_ADDR: "https://one:8201"}
    volumes: ["./config/node.hcl:/vault/config/node.hcl:ro", "./config/initialize.hcl:/vault/config/initialize.hcl:ro", "one:/vault/data", "one-logs:/vault/logs"]
    networks: [cluster]
  two:
    <<: *node
    environment: {<<: *secrets, VAULT_ADDR: "http://127.0.0.1:8200", VAULT_RAFT_NODE_ID: two, VAULT_API_ADDR: "http://two:8200", VAULT_CLUSTER_ADDR: "https://two:8201"}
    volumes: ["./config/node.hcl:/vault/config/node.hcl:ro", "./config/initialize.hcl:/vault/config/initialize.hcl:ro", "two:/vault/data", "two-logs:/vault/logs"]
    networks: [cluster]
  three:
    <<: *node
    environment: {<<: *secrets, VAULT_ADDR: "http://127.0.0.1:8200", VAULT_RAFT_NODE_ID: three, VAULT_API_ADDR: "http://three:8200", VAULT_CLUSTER_ADDR: "https://three:8201"}
    volumes: ["./config/node.hcl:/vault/config/node.hcl:ro", "./config/initialize.hcl:/vault/config/initialize.hcl:ro", "three:/vault/data", "three-logs:/vault/logs"]
    networks: [cluster]
  balancer:
    image: haproxy:2.8
    restart: unless-stopped
    ports: ["127.0.0.1:8200:8200"]
    volumes: ["./config/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks: {cluster: {ipv4_address: 172.30.82.2}}

networks:
  # The nodes get addresses from ip_range, so none can take the balancer's.
  cluster: {ipam: {config: [{subnet: 172.30.82.0/24, ip_range: 172.30.82.128/25}]}}

volumes: {one: {}, two: {}, three: {}, one-logs: {}, two-logs: {}, three-logs: {}}
