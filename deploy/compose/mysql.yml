# Two nodes on one MySQL. Generate the seal's key and the first password once, start, and log in:
#   (umask 077; set -C; printf 'SEAL_KEY=%s\nADMIN_PASSWORD=%s\n' "$(openssl rand -hex 32)" "$(openssl rand -hex 16)" > strongroom.env)
#   docker compose --env-file strongroom.env -f deploy/compose/mysql.yml up -d
#   VAULT_ADDR=http://127.0.0.1:8200 vault login -method=userpass username=admin
# Change the database's password here and in mysql/grants.sql before you store real secrets.
x-secrets: &secrets
  SEAL_KEY: "${SEAL_KEY:?see the top of this file}"
  ADMIN_PASSWORD: "${ADMIN_PASSWORD:-}"  # read only at the first start

x-node: &node
  image: strongroom
  build: {context: ../.., dockerfile: deploy/container/Containerfile}
  command: ["server"]
  restart: unless-stopped
  ulimits: {memlock: -1, core: 0, nofile: 65536}
  stop_grace_period: 60s
  logging: {driver: json-file, options: {max-size: 50m, max-file: "5"}}  # Docker's default has no limit
  depends_on: {database: {condition: service_healthy}}

x-configuration: &configuration |
  {
    "ui": true,
    "storage": {"mysql": {"address": "database:3306", "username": "vault", "password": "vault_password", "plaintext_connection_allowed": "true"}},
    "listener": {"tcp": {"address": "0.0.0.0:8200", "tls_disable": true}},
    "log_level": "info",
    "default_lease_ttl": "168h",
    "max_lease_ttl": "720h"
  }

services:
  database:
    image: mysql:8.4
    restart: unless-stopped
    environment: {MYSQL_RANDOM_ROOT_PASSWORD: "yes"}
    volumes: ["database:/var/lib/mysql", "../mysql/grants.sql:/docker-entrypoint-initdb.d/grants.sql:ro"]
    # Over TCP, because the server that runs grants.sql listens only on its socket.
    healthcheck: {test: ["CMD", "mysqladmin", "ping", "--host=127.0.0.1"], interval: 5s, timeout: 5s, retries: 30}
  one:
    <<: *node
    environment: {<<: *secrets, VAULT_ADDR: "http://127.0.0.1:8200", VAULT_API_ADDR: "http://one:8200", VAULT_CLUSTER_ADDR: "https://one:8201", VAULT_LOCAL_CONFIG: *configuration}
    ports: ["127.0.0.1:8200:8200"]
    volumes: ["./config/initialize.hcl:/vault/config/initialize.hcl:ro", "one:/vault/data", "one-logs:/vault/logs"]
  two:
    <<: *node
    environment: {<<: *secrets, VAULT_ADDR: "http://127.0.0.1:8200", VAULT_API_ADDR: "http://two:8200", VAULT_CLUSTER_ADDR: "https://two:8201", VAULT_LOCAL_CONFIG: *configuration}
    ports: ["127.0.0.1:8210:8200"]
    volumes: ["./config/initialize.hcl:/vault/config/initialize.hcl:ro", "two:/vault/data", "two-logs:/vault/logs"]

volumes: {database: {}, one: {}, two: {}, one-logs: {}, two-logs: {}}
