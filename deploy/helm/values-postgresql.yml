# Three nodes on one PostgreSQL database, for the hashicorp/vault chart. Their disks hold only local copies.
#   kubectl create secret generic vault-database --from-literal=url='postgres://vault:PASSWORD@HOST:5432/vault?sslmode=verify-full'
#   kubectl create secret generic vault-keys --from-literal=seal-key="$(openssl rand -hex 32)" --from-literal=admin-password="$(openssl rand -hex 16)"
#   helm install vault hashicorp/vault -f values-postgresql.yml
# Configure TLS and memory as in values-raft.yml.
global:
  tlsDisable: false

injector:
  enabled: false

server:
  # No image is published: build and push one as ../README.md shows, and name it here.
  image:
    repository: strongroom
    tag: latest
  extraEnvironmentVars:
    VAULT_CACERT: /vault/userconfig/vault-tls/ca.crt
  extraSecretEnvironmentVars:
    - envName: VAULT_PG_CONNECTION_URL
      secretName: vault-database
      secretKey: url
    - {envName: SEAL_KEY, secretName: vault-keys, secretKey: seal-key}
    - {envName: ADMIN_PASSWORD, secretName: vault-keys, secretKey: admin-password}
  extraVolumes:
    - type: secret
      name: vault-tls
  statefulSet:
    securityContext:
      container:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: ["ALL"]}
  # The chart creates a volume claim for /vault/data only with Raft. A lost local copy is reloaded from the database.
  volumes: [{name: tmp, emptyDir: {}}, {name: data, emptyDir: {}}]
  volumeMounts: [{name: tmp, mountPath: /tmp}, {name: data, mountPath: /vault/data}]
  terminationGracePeriodSeconds: 30
  readinessProbe:
    enabled: true
    path: /v1/sys/health?standbyok=true
  livenessProbe:
    enabled: true
    path: /v1/sys/health?standbyok=true&sealedcode=200&uninitcode=200&removedcode=200
    # A server verifies or rebuilds its store before it listens, and the chart has no startup probe for servers.
    initialDelaySeconds: 1800
  dataStorage:
    enabled: false
  ha:
    enabled: true
    replicas: 3
    # The default is the pod's IP address, which no certificate has. The chart expands no template here, so this sets
    # an empty VAULT_API_ADDR, and api_addr below applies.
    apiAddr: '""'
    config: |
      ui       = true
      api_addr = "https://HOSTNAME.{{ include "vault.fullname" $ }}-internal:8200"

      storage "postgresql" {
        path = "/vault/data"
        # A generated ID would be lost with the pod, and be listed as an unreachable node for an hour.
        node_id = "HOSTNAME"
      }

      listener "tcp" {
        address         = "[::]:8200"
        cluster_address = "[::]:8201"
        tls_cert_file   = "/vault/userconfig/vault-tls/tls.crt"
        tls_key_file    = "/vault/userconfig/vault-tls/tls.key"
        # Nothing signals the server when Kubernetes updates the Secret.
        tls_auto_reload = true
        telemetry { unauthenticated_metrics_access = true }
      }

      telemetry {
        disable_hostname = true
        # Metrics need no token here, so omit the names of policies and the number of root tokens.
        prefix_filter = ["-vault.token.count.by_policy"]
      }
      service_registration "kubernetes" {}

      # Keep a copy of this key: the data is lost without it. In production, prefer a KMS.
      seal "static" {
        current_key_id = "1"
        current_key    = "env://SEAL_KEY"
      }

      audit "file" "main" {
        options { file_path = "stdout" }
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
