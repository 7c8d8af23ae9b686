"""Operation IDs of the paths below `sys/`. See `operation_names`."""

from typing import Final

NAMES: Final = """\
sys/audit get=auditing-list-enabled-devices
sys/audit-hash/{} post=auditing-calculate-hash
sys/audit/{} delete=auditing-disable-device post=auditing-enable-device
sys/auth get=auth-list-enabled-methods
sys/auth/{} delete=auth-disable-method get=auth-read-configuration post=auth-enable-method
sys/auth/{}/tune get=auth-read-tuning-information post=auth-tune-configuration-parameters
sys/capabilities post=query-token-capabilities
sys/capabilities-accessor post=query-token-accessor-capabilities
sys/capabilities-self post=query-token-self-capabilities
sys/config/auditing/request-headers get=auditing-list-request-headers
sys/config/auditing/request-headers/{} delete=auditing-disable-request-header
  get=auditing-read-request-header-information post=auditing-enable-request-header
sys/config/cors delete=cors-delete-configuration get=cors-read-configuration post=cors-configure
sys/config/reload/{} post=reload-subsystem
sys/config/state/sanitized get=read-sanitized-configuration-state
sys/config/ui/headers get=ui-headers-list
sys/config/ui/headers/{} delete=ui-headers-delete-configuration get=ui-headers-read-configuration
  post=ui-headers-configure
sys/decode-token post=decode
sys/external-keys/configs get=external-keys-list-configs
sys/external-keys/configs/{} delete=external-keys-delete-configs get=external-keys-read-configs
  patch=external-keys-patch-configs post=external-keys-write-configs
sys/external-keys/configs/{}/keys get=external-keys-list-keys
sys/external-keys/configs/{}/keys/{} delete=external-keys-delete-keys get=external-keys-read-keys
  patch=external-keys-patch-keys post=external-keys-write-keys
sys/external-keys/configs/{}/keys/{}/grants get=external-keys-list-grants
sys/external-keys/configs/{}/keys/{}/grants/{} delete=external-keys-delete-grants post=external-keys-write-grants
sys/generate-root/attempt delete=root-token-generation-cancel get=root-token-generation-read-progress
  post=root-token-generation-initialize
sys/generate-root/update post=root-token-generation-update
sys/ha-status get=ha-status
sys/health get=read-health-status
sys/host-info get=collect-host-information
sys/in-flight-req get=collect-in-flight-request-information
sys/init get=read-initialization-status post=initialize
sys/internal/counters/entities get=internal-count-entities
sys/internal/counters/tokens get=internal-count-tokens
sys/internal/specs/openapi get=internal-generate-open-api-document
  post=internal-generate-open-api-document-with-parameters
sys/internal/ui/mounts get=internal-ui-list-enabled-visible-mounts
sys/internal/ui/mounts/{} get=internal-ui-read-mount-information
sys/internal/ui/resultant-acl get=internal-ui-read-resultant-acl
sys/key-status get=encryption-key-status
sys/leader get=leader-status
sys/leases get=leases-list
sys/leases/count get=leases-count
sys/leases/lookup post=leases-read-lease
sys/leases/lookup/{} get=leases-look-up
sys/leases/renew post=leases-renew-lease
sys/leases/renew/{} post=leases-renew-lease-with-id
sys/leases/revoke post=leases-revoke-lease
sys/leases/revoke-force/{} post=leases-force-revoke-lease-with-prefix
sys/leases/revoke-prefix/{} post=leases-revoke-lease-with-prefix
sys/leases/revoke/{} post=leases-revoke-lease-with-id
sys/leases/tidy post=leases-tidy
sys/locked-users get=locked-users-list
sys/locked-users/{}/unlock/{} post=locked-users-unlock
sys/loggers delete=loggers-revert-verbosity-level get=loggers-read-verbosity-level post=loggers-update-verbosity-level
sys/loggers/{} delete=loggers-revert-verbosity-level-for get=loggers-read-verbosity-level-for
  post=loggers-update-verbosity-level-for
sys/metrics get=metrics
sys/mfa/validate post=mfa-validate
sys/monitor get=monitor
sys/mounts get=mounts-list-secrets-engines
sys/mounts/auth/{}/tune get=mounts-auth-read-tuning-information post=mounts-auth-tune-configuration-parameters
sys/mounts/{} delete=mounts-disable-secrets-engine get=mounts-read-configuration post=mounts-enable-secrets-engine
sys/mounts/{}/tune get=mounts-read-tuning-information post=mounts-tune-configuration-parameters
sys/plugins/catalog get=plugins-catalog-list-plugins
sys/plugins/catalog/{} get=plugins-catalog-list-plugins-with-type post=plugins-catalog-register-plugin
sys/plugins/catalog/{}/{} delete=plugins-catalog-remove-plugin-with-type
  get=plugins-catalog-read-plugin-configuration-with-type post=plugins-catalog-register-plugin-with-type
sys/plugins/pins get=plugins-catalog-pins-list-pinned-versions
sys/plugins/pins/{}/{} delete=plugins-catalog-pins-remove-pinned-version get=plugins-catalog-pins-read-pinned-version
  post=plugins-catalog-pins-create-pinned-version
sys/plugins/reload/backend post=plugins-reload-backends
sys/plugins/reload/{}/{} post=reload-plugins
sys/policies/acl get=policies-list-acl-policies
sys/policies/acl/{} delete=policies-delete-acl-policy get=policies-read-acl-policy post=policies-write-acl-policy
sys/policies/password get=policies-list-password-policies
sys/policies/password/{} delete=policies-delete-password-policy get=policies-read-password-policy
  post=policies-write-password-policy
sys/policies/password/{}/generate get=policies-generate-password-from-password-policy
sys/policy get=policies-list-acl-policies3
sys/policy/{} delete=policies-delete-acl-policy2 get=policies-read-acl-policy2 post=policies-write-acl-policy2
sys/pprof get=pprof-index
sys/pprof/allocs get=pprof-memory-allocations
sys/pprof/goroutine get=pprof-goroutines
sys/pprof/heap get=pprof-memory-allocations-live
sys/pprof/profile get=pprof-cpu-profile
sys/pprof/threadcreate get=pprof-thread-creations
sys/quotas/config get=rate-limit-quotas-read-configuration post=rate-limit-quotas-configure
sys/quotas/rate-limit get=rate-limit-quotas-list
sys/quotas/rate-limit/{} delete=rate-limit-quotas-delete get=rate-limit-quotas-read post=rate-limit-quotas-write
sys/raw/{} delete=raw-delete get=raw-list post=raw-write
sys/rekey/backup delete=rekey-delete-backup-key get=rekey-read-backup-key
sys/rekey/init delete=rekey-attempt-cancel get=rekey-attempt-read-progress post=rekey-attempt-initialize
sys/rekey/recovery-key-backup delete=rekey-delete-backup-recovery-key get=rekey-read-backup-recovery-key
sys/rekey/update post=rekey-attempt-update
sys/rekey/verify delete=rekey-verification-cancel get=rekey-verification-read-progress post=rekey-verification-update
sys/remount post=remount
sys/remount/status/{} get=remount-status
sys/renew post=leases-renew-lease2
sys/renew/{} post=leases-renew-lease-with-id2
sys/revoke post=leases-revoke-lease2
sys/revoke-force/{} post=leases-force-revoke-lease-with-prefix2
sys/revoke-prefix/{} post=leases-revoke-lease-with-prefix2
sys/revoke/{} post=leases-revoke-lease-with-id2
sys/rotate post=encryption-key-rotate
sys/rotate/config get=encryption-key-read-rotation-configuration post=encryption-key-configure-rotation
sys/seal post=seal
sys/seal-status get=seal-status
sys/step-down post=step-down-leader
sys/storage/raft/snapshot-auto/config get=enterprise-stub-list-storage-raft-snapshot-auto-config
sys/storage/raft/snapshot-auto/config/{} delete=enterprise-stub-delete-storage-raft-snapshot-auto-config-name
  get=enterprise-stub-read-storage-raft-snapshot-auto-config-name
  post=enterprise-stub-write-storage-raft-snapshot-auto-config-name
sys/storage/raft/snapshot-auto/status/{} get=enterprise-stub-read-storage-raft-snapshot-auto-status-name
sys/tools/hash post=generate-hash
sys/tools/hash/{} post=generate-hash-with-algorithm
sys/tools/random post=generate-random
sys/tools/random/{} post=generate-random-with-bytes
sys/tools/random/{}/{} post=generate-random-with-source-and-bytes
sys/unseal post=unseal
sys/version-history get=version-history
sys/wrapping/lookup get=read-wrapping-properties2 post=read-wrapping-properties
sys/wrapping/rewrap post=rewrap
sys/wrapping/unwrap post=unwrap
sys/wrapping/wrap post=wrap
"""
