# Each alert has a runbook of the same name in ../runbooks. Test them with `promtool test rules rules_test.yml`.
groups:
  - name: strongroom
    rules:
      - alert: StrongroomNodeDown
        expr: up{job="strongroom"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is unreachable", runbook: runbooks/StrongroomNodeDown.md}
      - alert: StrongroomNodeSealed
        expr: vault_core_unsealed == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is sealed", runbook: runbooks/StrongroomNodeSealed.md}
      - alert: StrongroomNoActiveNode
        expr: sum by (job) (vault_core_active) == 0 or absent(vault_core_active)
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "no node is active: all writes and most reads fail", runbook: runbooks/StrongroomNoActiveNode.md}
      - alert: StrongroomNoFailureTolerance
        expr: max by (job) (vault_autopilot_failure_tolerance) == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the cluster loses its quorum if one more node fails", runbook: runbooks/StrongroomNoFailureTolerance.md}
      - alert: StrongroomElections
        expr: sum by (job) (increase(vault_raft_state_candidate[1h])) > 3
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanize }} elections within an hour", runbook: runbooks/StrongroomElections.md}
      - alert: StrongroomSlow
        expr: vault_core_handle_request{quantile="0.99"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "p99 request latency is {{ $value | humanize }} ms on {{ $labels.instance }}", runbook: runbooks/StrongroomSlow.md}
      - alert: StrongroomStalls
        expr: increase(vault_runtime_loop_stall_sum[10m]) / 1000 > 3
        labels: {severity: warning}
        annotations: {summary: "the event loop of {{ $labels.instance }} was blocked for {{ $value | humanize }} s within ten minutes", runbook: runbooks/StrongroomStalls.md}
      - alert: StrongroomOverloaded
        expr: sum without (reason) (rate(vault_overload_rejected[2m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the {{ $labels.queue }} queue of {{ $labels.instance }} rejects {{ $value | humanize }} requests a second", runbook: runbooks/StrongroomOverloaded.md}
      - alert: StrongroomDiskFull
        expr: vault_raft_disk_full == 1
        labels: {severity: critical}
        annotations: {summary: "the disk of {{ $labels.instance }} is full or nearly full", runbook: runbooks/StrongroomDiskFull.md}
      - alert: StrongroomDiskHung
        expr: vault_disk_hung == 1 or increase(vault_disk_timeouts[15m]) > 0
        labels: {severity: critical}
        annotations: {summary: "the disk of {{ $labels.instance }} stopped responding", runbook: runbooks/StrongroomDiskHung.md}
      - alert: StrongroomClockSkew
        expr: abs(vault_clock_skew_seconds) > 10 or vault_clock_disputed == 1
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "the clock of {{ $labels.instance }} disagrees with the other nodes", runbook: runbooks/StrongroomClockSkew.md}
      - alert: StrongroomStoreCorrupt
        expr: vault_replica_mismatches > 0 or vault_replica_quarantined > 0 or vault_replica_unreadable_records > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} reports a corrupt store that has not been repaired", runbook: runbooks/StrongroomStoreCorrupt.md}
      - alert: StrongroomStoreRepaired
        expr: vault_replica_repairs > 0 unless vault_replica_repairs == vault_replica_repairs offset 1h
        labels: {severity: warning}
        annotations: {summary: "the store of {{ $labels.instance }} was corrupt, and has been repaired", runbook: runbooks/StrongroomStoreRepaired.md}
      - alert: StrongroomAuditRefuses
        expr: increase(vault_audit_log_request_failure[5m]) + increase(vault_audit_log_response_failure[5m]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} rejects requests because it cannot write audit records", runbook: runbooks/StrongroomAuditRefuses.md}
      - alert: StrongroomAuditBehind
        expr: vault_audit_device_lag > 60
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "the audit device {{ $labels.device }} has accepted no records for {{ $value | humanizeDuration }}", runbook: runbooks/StrongroomAuditBehind.md}
      - alert: StrongroomAuditRotationFailing
        expr: vault_audit_device_rotation_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot rotate or delete the files of the audit device {{ $labels.device }}", runbook: runbooks/StrongroomAuditRotationFailing.md}
      - alert: StrongroomBackupMissing
        expr: |-
          time() - max(vault_autosnapshots_last_success_time or strongroom_backup_success_time) > 129600
          or absent(vault_autosnapshots_last_success_time or strongroom_backup_success_time) and on() vault_core_active == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "no backup was saved in the last 36 hours", runbook: runbooks/StrongroomBackupMissing.md}
      - alert: StrongroomRecoveryDrillFailed
        expr: max by (job) (vault_autosnapshots_drill_failed) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "the last recovery drill failed", runbook: runbooks/StrongroomRecoveryDrillFailed.md}
      - alert: StrongroomRecoveryDrillOverdue
        # A monthly drill may be a few days late, and a new archive has a day for its first.
        expr: time() - max by (job) (vault_autosnapshots_drill_last_time) > 35 * 86400
        for: 1d
        labels: {severity: warning}
        annotations: {summary: "no recovery drill has run in the last 35 days", runbook: runbooks/StrongroomRecoveryDrillOverdue.md}
      - alert: StrongroomArchiveBehind
        expr: max by (job, snapshot_config_name) (vault_autosnapshots_archive_lag) > 240
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "the log archive of the schedule {{ $labels.snapshot_config_name }} is {{ $value | humanizeDuration }} behind", runbook: runbooks/StrongroomArchiveBehind.md}
      - alert: StrongroomBackupFailing
        # A failed snapshot is retried within five minutes, so this takes at least three failures.
        expr: max by (job, snapshot_config_name) (vault_autosnapshots_consecutive_errors) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "the schedule {{ $labels.snapshot_config_name }} cannot save or upload its snapshots", runbook: runbooks/StrongroomBackupFailing.md}
      - alert: StrongroomBackupDefect
        # A repair can finish between two scrapes, so this fires for an hour after the defect was found.
        expr: |-
          time() - max by (job, snapshot_config_name) (vault_autosnapshots_last_defect_time) < 3600
          or max by (job, snapshot_config_name) (vault_autosnapshots_check_gaps) > 0
        labels: {severity: warning}
        annotations: {summary: "the backups of the schedule {{ $labels.snapshot_config_name }} have or recently had a defect", runbook: runbooks/StrongroomBackupDefect.md}
      - alert: StrongroomBackupCheckFailing
        expr: max by (job, snapshot_config_name) (vault_autosnapshots_check_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "the backups of the schedule {{ $labels.snapshot_config_name }} cannot be listed or repaired", runbook: runbooks/StrongroomBackupCheckFailing.md}
      - alert: StrongroomBackupUnverified
        # Every node reports the same replicated times. An hour is the timeout of a verification.
        expr: |-
          max by (job, snapshot_config_name) (vault_autosnapshots_last_success_time)
          > max by (job, snapshot_config_name) (vault_autosnapshots_last_verified_time)
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "the latest snapshot of the schedule {{ $labels.snapshot_config_name }} has not passed verification", runbook: runbooks/StrongroomBackupUnverified.md}
      - alert: StrongroomSealAway
        expr: vault_seal_unreachable_time > 3600000
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} would stay sealed after a restart: its KMS has been unavailable for an hour", runbook: runbooks/StrongroomSealAway.md}
      - alert: StrongroomSealDegraded
        # One of several seals; StrongroomSealAway covers a node on which all of them fail.
        expr: |-
          (vault_seal_healthy == 0 or vault_seal_wrapped == 0)
          and on (job, instance) vault_seal_unreachable_time == 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "the seal {{ $labels.seal_wrapper_name }} could not unseal {{ $labels.instance }}", runbook: runbooks/StrongroomSealDegraded.md}
      - alert: StrongroomRecoveryUnseal
        expr: vault_seal_unsealed_by_recovery_keys == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} was unsealed with recovery keys", runbook: runbooks/StrongroomRecoveryUnseal.md}
      - alert: StrongroomCertificateEnds
        # Two weeks, or the last quarter of a shorter lifetime: automatic renewal starts in the last third.
        expr: |-
          vault_listener_certificate_ends - time()
          < clamp_max((vault_listener_certificate_ends - vault_listener_certificate_begins) / 4, 14 * 86400)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}", runbook: runbooks/StrongroomCertificateEnds.md}
      - alert: StrongroomSecretsNotRevoked
        expr: max by (job) (vault_expire_num_irrevocable_leases) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} leases could not be revoked", runbook: runbooks/StrongroomSecretsNotRevoked.md}
      - alert: StrongroomConnectionDown
        expr: vault_connections_up == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot reach an external system to issue or revoke credentials", runbook: runbooks/StrongroomConnectionDown.md}
      - alert: StrongroomWebhookFailing
        # Retries are at most five minutes apart.
        expr: |-
          sum by (job, webhook) (increase(vault_webhooks_attempts{outcome="failure"}[10m])) > 0
          and max by (job, webhook) (vault_webhooks_queued) > 0
          unless sum by (job, webhook) (increase(vault_webhooks_attempts{outcome="success"}[10m])) > 0
          or max by (job, webhook) (vault_webhooks_disabled) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "the receiver of the webhook {{ $labels.webhook }} accepts no events", runbook: runbooks/StrongroomWebhookFailing.md}
      - alert: StrongroomWebhookLostEvents
        # The series appears with the first loss, which `increase` does not count.
        expr: |-
          sum by (job, webhook) (
            increase(vault_webhooks_lost[30m]) > 0 or (vault_webhooks_lost unless vault_webhooks_lost offset 30m)
          )
        labels: {severity: warning}
        annotations: {summary: "the webhook {{ $labels.webhook }} has lost events", runbook: runbooks/StrongroomWebhookLostEvents.md}
      - alert: StrongroomSCIMFailing
        # The check runs hourly. The series appears with the first problem, which `increase` does not count.
        expr: |-
          sum by (job, client, problem) (
            increase(vault_scim_problems[70m]) > 0 or (vault_scim_problems unless vault_scim_problems offset 70m)
          )
        labels: {severity: warning}
        annotations: {summary: "the SCIM client {{ $labels.client }} may not offboard people: {{ $labels.problem }}", runbook: runbooks/StrongroomSCIMFailing.md}
      - alert: StrongroomOnHold
        expr: max by (job) (vault_core_on_hold) == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "the cluster is still on hold after a takeover or recovery: expired credentials are not revoked", runbook: runbooks/StrongroomOnHold.md}
      - alert: StrongroomNoRecoveryKeys
        expr: max by (job) (vault_core_recovery_keys_missing) == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "the cluster has no recovery keys, so no root token can be generated", runbook: runbooks/StrongroomNoRecoveryKeys.md}
      - alert: StrongroomReplicationLag
        # Standbys add their own delay, so the lowest value is the site's.
        expr: min by (job) (vault_replication_lag_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "the secondary site is {{ $value | humanizeDuration }} behind its primary", runbook: runbooks/StrongroomReplicationLag.md}
      - alert: StrongroomDuplicateNode
        expr: increase(vault_ha_duplicate_node[5m]) > 5
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is rejecting a copy of a member", runbook: runbooks/StrongroomDuplicateNode.md}
      - alert: StrongroomStrangers
        expr: rate(vault_raft_connections_refused[10m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "the cluster port of {{ $labels.instance }} is rejecting connections from non-members", runbook: runbooks/StrongroomStrangers.md}
