"""The problems of audit devices, certificates, seals and stored settings."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.declared.nodes import RELOAD_FAILED
from strongroom_node.problems.problem import Alert, ProblemType
from strongroom_node.problems.trends import DAY_SECONDS

_FIND_AUDIT_ERRORS: Final = commands.format_log_search("audit")
_FIND_SEAL_ERRORS: Final = commands.format_log_search("seal is not healthy")

AUDIT_FAILING: Final = ProblemType(
    "audit_failing",
    "critical",
    "Audit records cannot be stored",
    f"{_FIND_AUDIT_ERRORS} on its host shows the error. This node serves no requests until that is corrected.",
    Alert(
        "StrongroomAuditRefuses",
        "{{ $labels.instance }} rejects requests because it cannot write audit records",
        "increase(vault_audit_log_request_failure[5m]) + increase(vault_audit_log_response_failure[5m]) > 0",
    ),
    causes=("audit_device_failing", "disk_hung", "disk_full", "disk_low"),
)

AUDIT_DEVICE_FAILING: Final = ProblemType(
    "audit_device_failing",
    "warning",
    'The audit device "{subject}" cannot write',
    "The node spools its records, and rejects requests once the spool is full. Repair the device's file or receiver.",
    Alert(
        "StrongroomAuditBehind",
        "the audit device {{ $labels.device }} has accepted no records for {{ $value | humanizeDuration }}",
        "vault_audit_device_lag > 60",
        duration="1m",
        expression_delay_seconds=60,
    ),
)

AUDIT_UNDELIVERED: Final = ProblemType(
    "audit_undelivered",
    "warning",
    "A disabled audit device did not receive the records in {subject}",
    "This file is their only copy. Once it has stopped growing, move it to your other audit logs.",
    Alert("StrongroomAuditUndelivered", "{{ $labels.instance }} has audit records that no device has received"),
)

AUDIT_ROTATION_FAILING: Final = ProblemType(
    "audit_rotation_failing",
    "warning",
    'The audit device "{subject}" cannot rotate or delete its files',
    f"{_FIND_AUDIT_ERRORS} on its host shows the step that fails, and its error.",
    Alert(
        "StrongroomAuditRotationFailing",
        "{{ $labels.instance }} cannot rotate or delete the files of the audit device {{ $labels.device }}",
        "vault_audit_device_rotation_failing == 1",
        duration="5m",
    ),
)

AUDIT_HISTORY_SHORT: Final = ProblemType(
    "audit_history_short",
    "warning",
    'At the current rate, the audit device "{subject}" retains {period} instead of {intended}',
    f"Find the caller that causes the records with {commands.LIST_CALLERS}, and limit it. Otherwise raise max_bytes"
    " or max_files, or collect the files elsewhere.",
    Alert(
        "StrongroomAuditHistoryShort",
        "the audit device {{ $labels.subject }} of {{ $labels.instance }} retains a much shorter period than"
        " configured",
    ),
    causes=("caller_flood",),
)

CERTIFICATE_EXPIRING: Final = ProblemType(
    "certificate_expiring",
    "warning",
    "The certificate of the listener {subject} expires in {period}",
    f"Check each certificate of its chain. Install a new one, and run {commands.RELOAD}.",
    Alert(
        "StrongroomCertificateEnds",
        "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
        "vault_listener_certificate_ends - time()\n"
        "< clamp_max((vault_listener_certificate_ends - vault_listener_certificate_begins) / 4, $threshold)",
        duration="10m",
        comment="Two weeks, or the last quarter of a shorter lifetime: automatic renewal starts in the last third.",
    ),
    threshold=14 * DAY_SECONDS,
)

CERTIFICATE_NOT_RENEWED: Final = ProblemType(
    "certificate_not_renewed",
    "warning",
    "The ACME certificate of the listener {subject} was not renewed",
    f"Remove the cause of the error, and run {commands.RELOAD}. The node retries within the CA's rate limits.",
    CERTIFICATE_EXPIRING.alert,
    delay_seconds=900,  # a failed order is repeated after five minutes
)

CERTIFICATE_UNTRUSTED: Final = ProblemType(
    "certificate_untrusted",
    "warning",
    "The listener's certificate does not match the CA or the name in retry_join",
    "Clients and joining nodes may reject it. Correct the certificate, its chain or the CA file, and run"
    f" {commands.RELOAD}.",
    RELOAD_FAILED.alert,
)

CERTIFICATE_INVALID: Final = ProblemType(
    "certificate_invalid",
    "critical",
    "The listener's certificate has expired, is not valid yet, or has other names or issuers",
    f"Clients cannot connect to this node. Install a new certificate with a valid chain, and run {commands.RELOAD}.",
    CERTIFICATE_EXPIRING.alert,
    causes=("clock_wrong",),
)

ISSUER_EXPIRING: Final = ProblemType(
    "issuer_expiring",
    "warning",
    'The issuer "{subject}" expires in {period}',
    f"Renew an intermediate CA with {commands.ISSUE_INTERMEDIATE}, or a root with {commands.ROTATE_ROOT}. Once"
    f" clients trust the root, run {commands.SET_DEFAULT_ISSUER}.",
    Alert(
        "StrongroomIssuerExpiring",
        "the PKI issuer {{ $labels.subject }} of {{ $labels.mount }} is expiring or unusable",
    ),
)

ISSUER_EXPIRED: Final = ProblemType(
    "issuer_expired",
    "critical",
    'The issuer "{subject}" has expired',
    "Clients reject its certificates. Disable an unused mount. Renew an intermediate CA with"
    f" {commands.ISSUE_INTERMEDIATE}, or a root with {commands.ROTATE_ROOT}. Once clients trust the root, run"
    f" {commands.SET_DEFAULT_ISSUER}.",
    ISSUER_EXPIRING.alert,
)

ISSUER_UNUSABLE: Final = ProblemType(
    "issuer_unusable",
    "warning",
    'A role uses the issuer "{subject}", which is revoked or may not issue certificates',
    f'Choose another default issuer with {commands.SET_DEFAULT_ISSUER}, or run "strongroom patch MOUNT/roles/NAME'
    ' issuer_ref=NEW" (needs patch on MOUNT/roles/NAME).',
    ISSUER_EXPIRING.alert,
)

PUBLIC_CERTIFICATE_EXPIRING: Final = ProblemType(
    "public_certificate_expiring",
    "warning",
    'The role "{role}" has not renewed the certificate for {subject}, which {state}',
    f"Read the last error with {commands.LIST_PUBLIC_CERTIFICATES}, and remove its cause. Retries can be a day apart,"
    f" so then run {commands.ORDER_PUBLIC_CERTIFICATE}. If the names are no longer used, run {commands.STOP_RENEWAL}.",
    Alert(
        "StrongroomPublicCertificateExpiring",
        "{{ $labels.mount }} has not renewed the public certificate for {{ $labels.subject }}",
    ),
)

PUBLIC_CERTIFICATE_EXPIRED: Final = ProblemType(
    "public_certificate_expired",
    "critical",
    'The role "{role}" has not renewed the certificate for {subject}, which has expired',
    f"Clients reject it. {PUBLIC_CERTIFICATE_EXPIRING.remedy}",
    PUBLIC_CERTIFICATE_EXPIRING.alert,
)

SEAL_UNREACHABLE: Final = ProblemType(
    "seal_unreachable",
    "warning",
    "No auto-unseal seal works",
    f"Do not restart or seal any node: it would stay sealed. {_FIND_SEAL_ERRORS} on its host shows the error. After a"
    f" change of the credentials in the seal stanza, run {commands.RELOAD}.",
    Alert(
        "StrongroomSealAway",
        "{{ $labels.instance }} would stay sealed after a restart: its KMS has been unavailable for an hour",
        "vault_seal_unreachable_time > 3600000",
        expression_delay_seconds=3600,
    ),
    blocks_restart=True,
)

SEAL_DEGRADED: Final = ProblemType(
    "seal_degraded",
    "warning",
    'The seal "{subject}" could not unseal this node',
    f"Another seal works. {_FIND_SEAL_ERRORS} on its host shows any error of this one. If it is new or has a new key,"
    f" run {commands.CHANGE_SEAL}, and let the key holders submit their keys.",
    Alert(
        "StrongroomSealDegraded",
        "the seal {{ $labels.seal_wrapper_name }} could not unseal {{ $labels.instance }}",
        "(vault_seal_healthy == 0 or vault_seal_wrapped == 0)\nand on (job, instance) vault_seal_unreachable_time == 0",
        duration="1h",
        comment="One of several seals; StrongroomSealAway covers a node on which all of them fail.",
    ),
)

RECOVERY_UNSEAL: Final = ProblemType(
    "recovery_unseal",
    "critical",
    "The node was unsealed with recovery keys",
    "Confirm that the key holders did it. Each restart needs them until you repair the seal, or configure another"
    f" and run {commands.CHANGE_SEAL}.",
    Alert(
        "StrongroomRecoveryUnseal",
        "{{ $labels.instance }} was unsealed with recovery keys",
        "vault_seal_unsealed_by_recovery_keys == 1",
    ),
    causes=("seal_unreachable",),
)

NO_RECOVERY_KEYS: Final = ProblemType(
    "no_recovery_keys",
    "warning",
    "The cluster has no recovery keys, so no root token can be generated",
    'Create them with "strongroom write sys/rotate/recovery/init secret_shares=5 secret_threshold=3'
    ' recovery_unseal=true" (needs create and update on sys/rotate/recovery/init), and give each to a different'
    " person. They are shown only once.",
    Alert(
        "StrongroomNoRecoveryKeys",
        "the cluster has no recovery keys, so no root token can be generated",
        "max by (job) (vault_core_recovery_keys_missing) == 1",
        duration="1h",
    ),
)

NO_AUDIT_DEVICE: Final = ProblemType(
    "no_audit_device",
    "warning",
    "No audit device is enabled, so nothing records who accesses a secret",
    'Enable one with "strongroom audit enable file file_path=/var/log/strongroom/audit.log max_bytes=256MiB'
    ' max_files=30" (needs create, update and sudo on sys/audit/file).',
    Alert(
        "StrongroomNoAuditDevice",
        "no audit device is enabled, or one that is declared is missing",
        duration="1h",
    ),
)

AUDIT_DEVICE_MISSING: Final = ProblemType(
    "audit_device_missing",
    "warning",
    'The audit stanza "{subject}" is not in effect',
    f"Add it to the configuration of the active node on the primary site, and run {commands.RELOAD} there.",
    NO_AUDIT_DEVICE.alert,
    delay_seconds=10,
)

RESTRICTION_NESTED: Final = ProblemType(
    "restriction_nested",
    "note",
    "{subject} has a restriction that applies here, but lost to a wider grant in Vault and up to release 0.10.0",
    'Nothing, if the rule is intended. Otherwise read it with "strongroom read PATH" (needs read on PATH), and write'
    " the policy without it.",
    None,
)

RECORD_REJECTED: Final = ProblemType(
    "record_rejected",
    "note",
    "{subject} still works as it was stored, but a write would reject it",
    'Read it with "strongroom read PATH" (needs read on PATH), correct it as the error says, and write it again.',
    None,
)
