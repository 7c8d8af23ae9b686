# Three nodes with Raft storage, for the hashicorp/vault chart:
#   kubectl create secret generic vault-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl create secret generic vault-keys --from-literal=seal-key="$(openssl rand -hex 32)" --from-literal=admin-password="$(openssl rand -hex 16)"
#   helm install vault hashicorp/vault -f values-raft.yml
# The certificate needs SANs for vault, vault-active, 127.0.0.1 and each pod (vault-0.vault-internal and so on). Do not use
# *.vault-internal: OpenSSL rejects a wildcard before a single label, so the pods could not join.
# Another release name changes these names: `helm install secrets` has secrets-vault-0.secrets-vault-internal.
global:
  tlsDisable: false

injector:
  enabled: false

server:
  # No image is published: build and push one as ../README.md shows, and name it here.
  image:
    repository: strongroom
    tag: latest
  # Size the memory with docs/size.md. Without a limit, the caches may grow to a quarter of the machine's memory.
  # resources: {requests: {memory: 2Gi}, limits: {memory: 2Gi}}
  extraEnvironmentVars:
    VAULT_CACERT: /vault/userconfig/vault-tls/ca.crt
  extraSecretEnvironmentVars:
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
  # The chart writes its configuration there.
  volumes: [{name: tmp, emptyDir: {}}]
  volumeMounts: [{name: tmp, mountPath: /tmp}]
  # The chart sleeps for five seconds before it stops a server, and requests in flight then get five more to finish.
  terminationGracePeriodSeconds: 30
  # Readiness needs an unsealed server. Liveness needs only a response, because a pod may be waiting for the others.
  readinessProbe:
    enabled: true
    path: /v1/sys/health?standbyok=true
  livenessProbe:
    enabled: true
    path: /v1/sys/health?standbyok=true&sealedcode=200&uninitcode=200&removedcode=200
    # A server verifies or rebuilds its store before it listens, and the chart has no startup probe for servers.
    initialDelaySeconds: 1800
  auditStorage:
    enabled: true
  ha:
    enabled: true
    replicas: 3
    # The default is the pod's IP address, which no certificate has. The chart expands no template here, so this sets
    # an empty VAULT_API_ADDR, and api_addr below applies.
    apiAddr: '""'
    raft:
      enabled: true
      setNodeId: true
      config: |
        ui       = true
        api_addr = "https://HOSTNAME.{{ include "vault.fullname" $ }}-internal:8200"

        storage "raft" {
          path = "/vault/data"
          {{- range until (int .Values.server.ha.replicas) }}
          retry_join {
            leader_api_addr     = "https://{{ include "vault.fullname" $ }}-{{ . }}.{{ include "vault.fullname" $ }}-internal:8200"
            leader_ca_cert_file = "/vault/userconfig/vault-tls/ca.crt"
          }
          {{- end }}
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

        audit_file_dirs = ["/vault/audit"]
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

        # Retains 30 files of a day or 256 MiB each, so at most 8 GiB. Older records are deleted.
        audit "file" "main" {
          options {
            file_path    = "/vault/audit/audit.log"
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
