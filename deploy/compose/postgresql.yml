# Two nodes on one PostgreSQL, configured by VAULT_LOCAL_CONFIG alone: `docker compose -f deploy/compose/postgresql.yml up -d`
# Change the password in both places before you store real secrets.
x-node: &node
  image: strongroom
  build: {context: ../.., dockerfile: deploy/container/Containerfile}
  command: ["server"]
  restart: unless-stopped
  ulimits: {memlock: -1, core: 0, nofile: 65536}
  stop_grace_period: 60s
  depends_on: {database: {condition: service_healthy}}

x-configuration: &configuration |
  {
    "storage": {"postgresql": {"connection_url": "postgres://vault:vault_password@database:5432/vault?sslmode=disable"}},
    "listener": {"tcp": {"address": "0.0.0.0:8200", "tls_disable": true}},
    "enable_unauthenticated_access": [],
    "log_level": "info",
    "default_lease_ttl": "168h",
    "max_lease_ttl": "720h"
  }

services:
  database:
    image: postgres:15
    restart: unless-stopped
    environment: {POSTGRES_DB: vault, POSTGRES_USER: vault, POSTGRES_PASSWORD: vault_password}
    volumes: ["database:/var/lib/postgresql/data"]
    healthcheck: {test: ["CMD-SHELL", "pg_isready -U vault"], interval: 5s, timeout: 5s, retries: 10}
  one:
    <<: *node
    environment: {VAULT_ADDR: "http://127.0.0.1:8200", VAULT_API_ADDR: "http://one:8200", VAULT_CLUSTER_ADDR: "https://one:8201", VAULT_LOCAL_CONFIG: *configuration}
    ports: ["127.0.0.1:8200:8200"]
    volumes: ["one:/vault/data", "one-logs:/vault/logs"]
  two:
    <<: *node
    environment: {VAULT_ADDR: "http://127.0.0.1:8200", VAULT_API_ADDR: "http://two:8200", VAULT_CLUSTER_ADDR: "https://two:8201", VAULT_LOCAL_CONFIG: *configuration}
    ports: ["127.0.0.1:8210:8200"]
    volumes: ["two:/vault/data", "two-logs:/vault/logs"]

volumes: {database: {}, one: {}, two: {}, one-logs: {}, two-logs: {}}
