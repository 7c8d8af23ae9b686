# promtool test rules rules_test.yml: each alert must fire for its cause, and none in a healthy cluster.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="strongroom", instance="one:8200"}', values: '1 1 0x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNodeDown
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "one:8200 is unreachable", runbook: runbooks/StrongroomNodeDown.md}
  - interval: 1m
    input_series:
      - {series: 'vault_core_unsealed{job="strongroom", instance="one:8200"}', values: '1 1 0x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNodeSealed
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "one:8200 is sealed", runbook: runbooks/StrongroomNodeSealed.md}
  - interval: 1m
    input_series:
      - {series: 'vault_core_active{job="strongroom", instance="one:8200"}', values: '1 1 0x30'}
      - {series: 'vault_core_active{job="strongroom", instance="two:8200"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNoActiveNode
        exp_alerts:
          - exp_labels: {job: strongroom, severity: critical}
            exp_annotations: {summary: "no node is active: all writes and most reads fail", runbook: runbooks/StrongroomNoActiveNode.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autopilot_failure_tolerance{job="strongroom", instance="one:8200"}', values: '1 1 0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomNoFailureTolerance
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "the cluster loses its quorum if one more node fails", runbook: runbooks/StrongroomNoFailureTolerance.md}
  - interval: 1m
    input_series:
      - {series: 'vault_raft_state_candidate{job="strongroom", instance="one:8200"}', values: '1+1x70'}
    alert_rule_test:
      - eval_time: 1h
        alertname: StrongroomElections
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "60 elections within an hour", runbook: runbooks/StrongroomElections.md}
  - interval: 1m
    input_series:
      - {series: 'vault_core_handle_request{job="strongroom", instance="one:8200", quantile="0.99"}', values: '2 2 1500x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomSlow
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", quantile: "0.99", severity: warning}
            exp_annotations: {summary: "p99 request latency is 1.5k ms on one:8200", runbook: runbooks/StrongroomSlow.md}
  - interval: 1m
    input_series:
      - {series: 'vault_runtime_loop_stall_sum{job="strongroom", instance="one:8200"}', values: '0+500x30'}
      - {series: 'vault_runtime_loop_stall_sum{job="strongroom", instance="two:8200"}', values: '0+200x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: StrongroomStalls
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "the event loop of one:8200 was blocked for 5 s within ten minutes", runbook: runbooks/StrongroomStalls.md}
  - interval: 1m
    input_series:
      - {series: 'vault_overload_rejected{job="strongroom", instance="one:8200", queue="login", reason="timeout"}', values: '0+120x30'}
      - {series: 'vault_overload_rejected{job="strongroom", instance="two:8200", queue="login", reason="full"}', values: '0x18 500x10'}
    alert_rule_test:
      - eval_time: 19m
        alertname: StrongroomOverloaded
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", queue: login, severity: warning}
            exp_annotations: {summary: "the login queue of one:8200 rejects 2 requests a second", runbook: runbooks/StrongroomOverloaded.md}
  - interval: 1m
    input_series:
      - {series: 'vault_raft_disk_full{job="strongroom", instance="one:8200"}', values: '0 0 1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDiskFull
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: critical}
            exp_annotations: {summary: "the disk of one:8200 is full or nearly full", runbook: runbooks/StrongroomDiskFull.md}
  - interval: 1m
    input_series:
      - {series: 'vault_disk_timeouts{job="strongroom", instance="one:8200"}', values: '0 0 _ _ 1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDiskHung
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: critical}
            exp_annotations: {summary: "the disk of one:8200 stopped responding", runbook: runbooks/StrongroomDiskHung.md}
  - interval: 1m
    input_series:
      - {series: 'vault_clock_skew_seconds{job="strongroom", instance="one:8200"}', values: '-11x30'}
      - {series: 'vault_clock_skew_seconds{job="strongroom", instance="two:8200"}', values: '9x30'}
      - {series: 'vault_clock_disputed{job="strongroom", instance="three:8200"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomClockSkew
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "the clock of one:8200 disagrees with the other nodes", runbook: runbooks/StrongroomClockSkew.md}
          - exp_labels: {job: strongroom, instance: "three:8200", severity: warning}
            exp_annotations: {summary: "the clock of three:8200 disagrees with the other nodes", runbook: runbooks/StrongroomClockSkew.md}
  - interval: 1m
    input_series:
      - {series: 'vault_replica_mismatches{job="strongroom", instance="one:8200"}', values: '0 1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomStoreCorrupt
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: critical}
            exp_annotations: {summary: "one:8200 reports a corrupt store that has not been repaired", runbook: runbooks/StrongroomStoreCorrupt.md}
  - interval: 1m
    input_series:
      - {series: 'vault_replica_repairs{job="strongroom", instance="one:8200"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomStoreRepaired
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "the store of one:8200 was corrupt, and has been repaired", runbook: runbooks/StrongroomStoreRepaired.md}
      - {eval_time: 70m, alertname: StrongroomStoreRepaired, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_audit_log_request_failure{job="strongroom", instance="one:8200"}', values: '0 0 5x30'}
      - {series: 'vault_audit_log_response_failure{job="strongroom", instance="one:8200"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomAuditRefuses
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: critical}
            exp_annotations: {summary: "one:8200 rejects requests because it cannot write audit records", runbook: runbooks/StrongroomAuditRefuses.md}
  - interval: 1m
    input_series:
      - {series: 'vault_audit_device_lag{job="strongroom", instance="one:8200", device="file/"}', values: '0 0 90x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomAuditBehind
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", device: "file/", severity: warning}
            exp_annotations: {summary: "the audit device file/ has accepted no records for 1m 30s", runbook: runbooks/StrongroomAuditBehind.md}
  - interval: 1m
    input_series:
      - {series: 'vault_audit_device_rotation_failing{job="strongroom", instance="one:8200", device="file/"}', values: '0 0 1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomAuditRotationFailing
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", device: "file/", severity: warning}
            exp_annotations: {summary: "one:8200 cannot rotate or delete the files of the audit device file/", runbook: runbooks/StrongroomAuditRotationFailing.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_last_success_time{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '-200000x200'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "no backup was saved in the last 36 hours", runbook: runbooks/StrongroomBackupMissing.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_last_success_time{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '100x70'}
      - {series: 'vault_autosnapshots_last_verified_time{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '0x70'}
      - {series: 'vault_autosnapshots_last_success_time{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '100x70'}
      - {series: 'vault_autosnapshots_last_verified_time{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '0 0 100x68'}
    alert_rule_test:
      - eval_time: 65m
        alertname: StrongroomBackupUnverified
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: daily, severity: warning}
            exp_annotations: {summary: "the latest snapshot of the schedule daily has not passed verification", runbook: runbooks/StrongroomBackupUnverified.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_last_defect_time{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '30x70'}
      - {series: 'vault_autosnapshots_check_gaps{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '0x30 1x39'}
    alert_rule_test:
      - eval_time: 1m
        alertname: StrongroomBackupDefect
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: daily, severity: warning}
            exp_annotations: {summary: "the backups of the schedule daily have or recently had a defect", runbook: runbooks/StrongroomBackupDefect.md}
      - eval_time: 65m
        alertname: StrongroomBackupDefect
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: hourly, severity: warning}
            exp_annotations: {summary: "the backups of the schedule hourly have or recently had a defect", runbook: runbooks/StrongroomBackupDefect.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_check_failing{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '1x20'}
      - {series: 'vault_autosnapshots_check_failing{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '1x5 0x15'}
    alert_rule_test:
      - eval_time: 18m
        alertname: StrongroomBackupCheckFailing
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: daily, severity: warning}
            exp_annotations: {summary: "the backups of the schedule daily cannot be listed or repaired", runbook: runbooks/StrongroomBackupCheckFailing.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_archive_lag{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '0+60x10'}
      - {series: 'vault_autosnapshots_archive_lag{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '4x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: StrongroomArchiveBehind, exp_alerts: []}
      - eval_time: 7m
        alertname: StrongroomArchiveBehind
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: daily, severity: warning}
            exp_annotations: {summary: "the log archive of the schedule daily is 7m 0s behind", runbook: runbooks/StrongroomArchiveBehind.md}
  - interval: 5m
    input_series:
      - {series: 'vault_autosnapshots_drill_failed{job="strongroom", instance="one:8200"}', values: '1 1 0 0'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomRecoveryDrillFailed
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "the last recovery drill failed", runbook: runbooks/StrongroomRecoveryDrillFailed.md}
      - {eval_time: 15m, alertname: StrongroomRecoveryDrillFailed, exp_alerts: []}
  - interval: 5m
    input_series:
      # A drill fails for "offsite", and then one passes for "main". None has run for "new".
      - {series: 'vault_autosnapshots_drill_failed{job="strongroom", instance="one:8200"}', values: '1 1 0 0'}
      - {series: 'vault_autosnapshots_drill_last_time{job="strongroom", instance="one:8200"}', values: '0x300'}
      - {series: 'vault_autosnapshots_drill_schedule_failed{job="strongroom", instance="one:8200", snapshot_config_name="offsite"}', values: '1 1 1 1'}
      - {series: 'vault_autosnapshots_drill_schedule_failed{job="strongroom", instance="one:8200", snapshot_config_name="main"}', values: '0 0 0 0'}
      - {series: 'vault_autosnapshots_drill_schedule_last_time{job="strongroom", instance="one:8200", snapshot_config_name="main"}', values: '0x300'}
      - {series: 'vault_autosnapshots_drill_schedule_last_time{job="strongroom", instance="one:8200", snapshot_config_name="new"}', values: '-9000000x300'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomRecoveryDrillFailed
        exp_alerts: &offsite_drill_failed
          - exp_labels: {job: strongroom, snapshot_config_name: offsite, severity: warning}
            exp_annotations: {summary: "the last recovery drill of the schedule offsite failed", runbook: runbooks/StrongroomRecoveryDrillFailed.md}
      - {eval_time: 15m, alertname: StrongroomRecoveryDrillFailed, exp_alerts: *offsite_drill_failed}
      - eval_time: 24h10m
        alertname: StrongroomRecoveryDrillOverdue
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: new, severity: warning}
            exp_annotations: {summary: "no recovery drill of the schedule new has run in the last 35 days", runbook: runbooks/StrongroomRecoveryDrillOverdue.md}
  - interval: 5m
    input_series:
      # The test's clock starts at 0, so these drills were 35 and 30 days ago.
      - {series: 'vault_autosnapshots_drill_last_time{job="strongroom", instance="one:8200"}', values: '-3024000x300'}
      - {series: 'vault_autosnapshots_drill_last_time{job="other", instance="two:8200"}', values: '-2592000x300'}
    alert_rule_test:
      - {eval_time: 23h, alertname: StrongroomRecoveryDrillOverdue, exp_alerts: []}
      - eval_time: 24h10m
        alertname: StrongroomRecoveryDrillOverdue
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "no recovery drill has run in the last 35 days", runbook: runbooks/StrongroomRecoveryDrillOverdue.md}
  - interval: 1m
    input_series:
      - {series: 'vault_autosnapshots_consecutive_errors{job="strongroom", instance="one:8200", snapshot_config_name="daily"}', values: '1+1x20 0x10'}
      - {series: 'vault_autosnapshots_consecutive_errors{job="strongroom", instance="one:8200", snapshot_config_name="hourly"}', values: '1x5 0x25'}
    alert_rule_test:
      - eval_time: 16m
        alertname: StrongroomBackupFailing
        exp_alerts:
          - exp_labels: {job: strongroom, snapshot_config_name: daily, severity: warning}
            exp_annotations: {summary: "the schedule daily cannot save or upload its snapshots", runbook: runbooks/StrongroomBackupFailing.md}
      - {eval_time: 25m, alertname: StrongroomBackupFailing, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_core_on_hold{job="strongroom", instance="one:8200"}', values: '1x70 0x10'}
    alert_rule_test:
      - {eval_time: 59m, alertname: StrongroomOnHold, exp_alerts: []}
      - eval_time: 65m
        alertname: StrongroomOnHold
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "the cluster is still on hold: expired credentials are not revoked, and backups are paused", runbook: runbooks/StrongroomOnHold.md}
      - {eval_time: 75m, alertname: StrongroomOnHold, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_core_recovery_keys_missing{job="strongroom", instance="one:8200"}', values: '1x70 0x10'}
    alert_rule_test:
      - {eval_time: 59m, alertname: StrongroomNoRecoveryKeys, exp_alerts: []}
      - eval_time: 65m
        alertname: StrongroomNoRecoveryKeys
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "the cluster has no recovery keys, so no root token can be generated", runbook: runbooks/StrongroomNoRecoveryKeys.md}
      - {eval_time: 75m, alertname: StrongroomNoRecoveryKeys, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_webhooks_attempts{job="strongroom", instance="one:8200", webhook="chat", outcome="failure"}', values: '0+1x60'}
      - {series: 'vault_webhooks_attempts{job="strongroom", instance="one:8200", webhook="chat", outcome="success"}', values: '0x30 1+1x30'}
      - {series: 'vault_webhooks_queued{job="strongroom", instance="one:8200", webhook="chat"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: StrongroomWebhookFailing
        exp_alerts:
          - exp_labels: {job: strongroom, webhook: chat, severity: warning}
            exp_annotations: {summary: "the receiver of the webhook chat accepts no events", runbook: runbooks/StrongroomWebhookFailing.md}
      - {eval_time: 50m, alertname: StrongroomWebhookFailing, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_webhooks_disabled{job="strongroom", instance="one:8200", webhook="chat"}', values: '1x30 0x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: StrongroomWebhookFailing
        exp_alerts:
          - exp_labels: {job: strongroom, webhook: chat, severity: warning}
            exp_annotations: {summary: "the receiver of the webhook chat accepts no events", runbook: runbooks/StrongroomWebhookFailing.md}
      - {eval_time: 50m, alertname: StrongroomWebhookFailing, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_webhooks_lost{job="strongroom", instance="one:8200", webhook="chat", reason="gap"}', values: '_x10 1x50'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomWebhookLostEvents
        exp_alerts:
          - exp_labels: {job: strongroom, webhook: chat, severity: warning}
            exp_annotations: {summary: "the webhook chat has lost events", runbook: runbooks/StrongroomWebhookLostEvents.md}
      - {eval_time: 50m, alertname: StrongroomWebhookLostEvents, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_scim_problems{job="strongroom", instance="one:8200", client="okta", problem="token"}', values: '_x10 1x59 2x90'}
    alert_rule_test:
      - eval_time: 100m
        alertname: StrongroomSCIMFailing
        exp_alerts:
          - exp_labels: {job: strongroom, client: okta, problem: token, severity: warning}
            exp_annotations: {summary: "the SCIM client okta may not offboard people: token", runbook: runbooks/StrongroomSCIMFailing.md}
      - {eval_time: 150m, alertname: StrongroomSCIMFailing, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_seal_unreachable_time{job="strongroom", instance="one:8200"}', values: '0 0 3600001x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomSealAway
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "one:8200 would stay sealed after a restart: its KMS has been unavailable for an hour", runbook: runbooks/StrongroomSealAway.md}
  - interval: 1m
    input_series:
      - {series: 'vault_seal_unreachable_time{job="strongroom", instance="one:8200"}', values: '0x70'}
      - {series: 'vault_seal_healthy{job="strongroom", instance="one:8200", seal_wrapper_name="hsm"}', values: '0x70'}
      - {series: 'vault_seal_wrapped{job="strongroom", instance="one:8200", seal_wrapper_name="hsm"}', values: '0x70'}
      - {series: 'vault_seal_unreachable_time{job="strongroom", instance="two:8200"}', values: '1x70'}
      - {series: 'vault_seal_healthy{job="strongroom", instance="two:8200", seal_wrapper_name="hsm"}', values: '0x70'}
    alert_rule_test:
      - eval_time: 65m
        alertname: StrongroomSealDegraded
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", seal_wrapper_name: hsm, severity: warning}
            exp_annotations: {summary: "the seal hsm could not unseal one:8200", runbook: runbooks/StrongroomSealDegraded.md}
      - {eval_time: 30m, alertname: StrongroomSealDegraded, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'vault_seal_unsealed_by_recovery_keys{job="strongroom", instance="two:8200"}', values: '0 1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomRecoveryUnseal
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "two:8200", severity: critical}
            exp_annotations: {summary: "two:8200 was unsealed with recovery keys", runbook: runbooks/StrongroomRecoveryUnseal.md}
  - interval: 1m
    input_series:
      - {series: 'vault_listener_certificate_ends{job="strongroom", instance="one:8200", listener="0.0.0.0:8200"}', values: '87300x30'}
      - {series: 'vault_listener_certificate_begins{job="strongroom", instance="one:8200", listener="0.0.0.0:8200"}', values: '-7000000x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomCertificateEnds
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", listener: "0.0.0.0:8200", severity: warning}
            exp_annotations: {summary: "the certificate of one:8200 expires in 1d 0h 0m 0s", runbook: runbooks/StrongroomCertificateEnds.md}
  - interval: 1m
    input_series:
      - {series: 'vault_expire_num_irrevocable_leases{job="strongroom", instance="one:8200"}', values: '0 0 2x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomSecretsNotRevoked
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "2 leases could not be revoked", runbook: runbooks/StrongroomSecretsNotRevoked.md}
  - interval: 1m
    input_series:
      - {series: 'vault_connections_up{job="strongroom", instance="one:8200", mount="database/"}', values: '1 1 0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomConnectionDown
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", mount: "database/", severity: warning}
            exp_annotations: {summary: "one:8200 cannot reach an external system for logins or credentials", runbook: runbooks/StrongroomConnectionDown.md}
  - interval: 1m
    input_series:
      - {series: 'vault_ha_duplicate_node{job="strongroom", instance="one:8200"}', values: '0+30x10'}
      - {series: 'vault_ha_duplicate_node{job="strongroom", instance="two:8200"}', values: '0 0 1x8'}
    alert_rule_test:
      - eval_time: 3m
        alertname: StrongroomDuplicateNode
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: critical}
            exp_annotations: {summary: "one:8200 is rejecting a copy of a member", runbook: runbooks/StrongroomDuplicateNode.md}
  - interval: 1m
    input_series:
      - {series: 'vault_raft_connections_refused{job="strongroom", instance="one:8200"}', values: '0+60x60'}
    alert_rule_test:
      - eval_time: 30m
        alertname: StrongroomStrangers
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", severity: warning}
            exp_annotations: {summary: "the cluster port of one:8200 is rejecting connections from non-members", runbook: runbooks/StrongroomStrangers.md}
  - interval: 1m
    input_series:
      - {series: 'vault_replication_lag_seconds{job="strongroom", instance="one:8200"}', values: '0+60x30'}
      - {series: 'vault_replication_lag_seconds{job="strongroom", instance="two:8200"}', values: '1+60x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomReplicationLag
        exp_alerts:
          - exp_labels: {job: strongroom, severity: warning}
            exp_annotations: {summary: "the secondary site is 5m 0s behind its primary", runbook: runbooks/StrongroomReplicationLag.md}

  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="storage_unwritable", subject="/data", severity="critical"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 1m
        alertname: StrongroomStorageUnwritable
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "storage_unwritable", subject: "/data", severity: critical}
            exp_annotations: {summary: "one:8200 cannot write to /data", runbook: runbooks/StrongroomStorageUnwritable.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="node_lagging", node="two", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNodeUnhealthy
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "node_lagging", node: "two", severity: warning}
            exp_annotations: {summary: "the node two is unhealthy: node_lagging", runbook: runbooks/StrongroomNodeUnhealthy.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="node_not_balanced", node="two", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 6m
        alertname: StrongroomNodeNotBalanced
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "node_not_balanced", node: "two", severity: warning}
            exp_annotations: {summary: "the load balancer has stopped using the node two", runbook: runbooks/StrongroomNodeNotBalanced.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="database_diverged", severity="critical"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDatabaseDiverged
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "database_diverged", severity: critical}
            exp_annotations: {summary: "the database lacks writes that a node has applied", runbook: runbooks/StrongroomDatabaseDiverged.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="node_restarting", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNodeRestarting
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "node_restarting", severity: warning}
            exp_annotations: {summary: "one:8200 keeps restarting", runbook: runbooks/StrongroomNodeRestarting.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="database_split", severity="critical"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDatabaseSplit
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "database_split", severity: critical}
            exp_annotations: {summary: "a database server other than the primary accepts writes", runbook: runbooks/StrongroomDatabaseSplit.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="audit_undelivered", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomAuditUndelivered
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "audit_undelivered", severity: warning}
            exp_annotations: {summary: "one:8200 has audit records that no device has received", runbook: runbooks/StrongroomAuditUndelivered.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="mount_tainted", mount="db/", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomMountTainted
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "mount_tainted", mount: "db/", severity: warning}
            exp_annotations: {summary: "the mount db/ serves no requests", runbook: runbooks/StrongroomMountTainted.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="namespace_tainted", mount="team/", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomNamespaceTainted
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "namespace_tainted", mount: "team/", severity: warning}
            exp_annotations: {summary: "the deletion of the namespace team/ is stuck", runbook: runbooks/StrongroomNamespaceTainted.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="database_full", severity="critical"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDatabaseFailing
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "database_full", severity: critical}
            exp_annotations: {summary: "the database fails on one:8200: database_full", runbook: runbooks/StrongroomDatabaseFailing.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="database_entries_restored", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDatabaseRepaired
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "database_entries_restored", severity: warning}
            exp_annotations: {summary: "one:8200 has repaired the database: database_entries_restored", runbook: runbooks/StrongroomDatabaseRepaired.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="disk_filling", subject="/data", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomDiskFilling
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "disk_filling", subject: "/data", severity: warning}
            exp_annotations: {summary: "the disk of /data on one:8200 is running out of space", runbook: runbooks/StrongroomDiskFilling.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="not_checked", subject="the mounts", severity="unknown"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 65m
        alertname: StrongroomNotChecked
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "not_checked", subject: "the mounts", severity: warning}
            exp_annotations: {summary: "one:8200 cannot check the mounts", runbook: runbooks/StrongroomNotChecked.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="caller_flood", mount="kv/", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomCallerFlood
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "caller_flood", mount: "kv/", severity: warning}
            exp_annotations: {summary: "one caller sends most of the requests of one:8200", runbook: runbooks/StrongroomCallerFlood.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="audit_history_short", subject="main", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomAuditHistoryShort
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "audit_history_short", subject: "main", severity: warning}
            exp_annotations: {summary: "the audit device main of one:8200 retains a much shorter period than configured", runbook: runbooks/StrongroomAuditHistoryShort.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="issuer_expiring", mount="pki/", subject="root", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomIssuerExpiring
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "issuer_expiring", mount: "pki/", subject: "root", severity: warning}
            exp_annotations: {summary: "the PKI issuer root of pki/ is expiring or unusable", runbook: runbooks/StrongroomIssuerExpiring.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="public_certificate_expiring", mount="public/", subject="example.com", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomPublicCertificateExpiring
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "public_certificate_expiring", mount: "public/", subject: "example.com", severity: warning}
            exp_annotations: {summary: "public/ has not renewed the public certificate for example.com", runbook: runbooks/StrongroomPublicCertificateExpiring.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="no_audit_device", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 65m
        alertname: StrongroomNoAuditDevice
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "no_audit_device", severity: warning}
            exp_annotations: {summary: "no audit device is enabled, or one that is declared is missing", runbook: runbooks/StrongroomNoAuditDevice.md}
  - interval: 1m
    input_series:
      - {series: 'vault_problems{job="strongroom", instance="one:8200", code="sync_failing", subject="aws-sm/prod", severity="warning"}', values: '1x70'}
    alert_rule_test:
      - eval_time: 20m
        alertname: StrongroomSyncFailing
        exp_alerts:
          - exp_labels: {job: strongroom, instance: "one:8200", code: "sync_failing", subject: "aws-sm/prod", severity: warning}
            exp_annotations: {summary: "secrets fail to sync to aws-sm/prod", runbook: runbooks/StrongroomSyncFailing.md}
  # A healthy cluster fires no alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="strongroom", instance="one:8200"}', values: '1x30'}
      - {series: 'vault_core_unsealed{job="strongroom", instance="one:8200"}', values: '1x30'}
      - {series: 'vault_core_active{job="strongroom", instance="one:8200"}', values: '1x30'}
      - {series: 'vault_autopilot_failure_tolerance{job="strongroom", instance="one:8200"}', values: '1x30'}
      - {series: 'vault_raft_state_candidate{job="strongroom", instance="one:8200"}', values: '3x30'}
      - {series: 'vault_raft_disk_full{job="strongroom", instance="one:8200"}', values: '0x30'}
      - {series: 'vault_listener_certificate_ends{job="strongroom", instance="one:8200"}', values: '7776000x30'}
      - {series: 'vault_listener_certificate_begins{job="strongroom", instance="one:8200"}', values: '0x30'}
      - {series: 'vault_listener_certificate_ends{job="strongroom", instance="two:8200"}', values: '86400x30'}
      - {series: 'vault_listener_certificate_begins{job="strongroom", instance="two:8200"}', values: '0x30'}
      - {series: 'strongroom_backup_success_time{job="strongroom", instance="one:8200"}', values: '0x30'}
      - {series: 'vault_replication_lag_seconds{job="strongroom", instance="one:8200"}', values: '0.5x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: StrongroomReplicationLag, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomNodeDown, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomNodeSealed, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomNoActiveNode, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomNoFailureTolerance, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomElections, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomSlow, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomDiskFull, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomDiskHung, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomClockSkew, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomStoreCorrupt, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomStoreRepaired, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomAuditRefuses, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomAuditBehind, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomAuditRotationFailing, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomBackupMissing, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomSealAway, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomSealDegraded, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomRecoveryUnseal, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomCertificateEnds, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomSecretsNotRevoked, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomConnectionDown, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomStrangers, exp_alerts: []}
      - {eval_time: 20m, alertname: StrongroomDuplicateNode, exp_alerts: []}
