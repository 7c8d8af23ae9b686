"""The problems of external systems, and of the credentials that they hold."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.problem import Alert, ProblemType

CONNECTION_DOWN: Final = ProblemType(
    "connection_down",
    "warning",
    'The external system "{subject}" was unreachable or rejected its latest call',
    "Its logins fail, or its credentials are neither issued nor revoked. Restore the system, or correct its"
    ' configuration. The next successful call ends this. "strongroom read sys/connections" (needs read on'
    " sys/connections) in the mount's namespace shows the pending revocations.",
    Alert(
        "StrongroomConnectionDown",
        "{{ $labels.instance }} cannot reach an external system for logins or credentials",
        "vault_connections_up == 0",
        duration="5m",
    ),
)

LEASES_IRREVOCABLE: Final = ProblemType(
    "leases_irrevocable",
    "warning",
    "Expired leases could not be revoked, so their credentials may still work",
    'List them with "strongroom read sys/leases type=irrevocable" (needs read and sudo on sys/leases). Fix the'
    ' cause, and run "strongroom lease revoke -sync LEASE_ID" (needs create and update on'
    " sys/leases/revoke/LEASE_ID).",
    Alert(
        "StrongroomSecretsNotRevoked",
        "{{ $value }} leases could not be revoked",
        "max by (job) (vault_expire_num_irrevocable_leases) > 0",
        duration="10m",
    ),
    causes=("connection_down",),
)

_UNFINISHED_REMOVAL_SECONDS: Final = 30.0
"""A removal that revokes many leases takes some seconds, and is no problem."""

MOUNT_TAINTED: Final = ProblemType(
    "mount_tainted",
    "warning",
    "The mount serves no requests, because disabling, moving or restoring it has not finished",
    'If no command is still running, run "strongroom secrets disable PATH" (needs delete on sys/mounts/PATH) or'
    ' "strongroom auth disable PATH" (needs delete and sudo on sys/auth/PATH). To keep the mount, move it instead.',
    Alert("StrongroomMountTainted", "the mount {{ $labels.mount }} serves no requests", duration="10m"),
    delay_seconds=_UNFINISHED_REMOVAL_SECONDS,
    causes=("connection_down",),
)

NAMESPACE_TAINTED: Final = ProblemType(
    "namespace_tainted",
    "warning",
    "The deletion of the namespace has not finished, so the credentials of its leases may still work",
    f"{commands.READ_WARNINGS} on the active node's host shows whether revocations fail, and why. The deletion"
    " continues by itself once they succeed. To abandon the leases"
    ' instead, run "strongroom namespace delete -force NAME" (needs delete and sudo on sys/namespaces/NAME).',
    Alert("StrongroomNamespaceTainted", "the deletion of the namespace {{ $labels.mount }} is stuck", duration="10m"),
    delay_seconds=_UNFINISHED_REMOVAL_SECONDS,
    causes=("connection_down",),
)

WEBHOOK_FAILING: Final = ProblemType(
    "webhook_failing",
    "warning",
    'The receiver of the webhook "{subject}" accepts no events',
    f"{commands.READ_WEBHOOK_STATUS} shows the error of the active node's latest delivery. Correct its cause.",
    Alert(
        "StrongroomWebhookFailing",
        "the receiver of the webhook {{ $labels.webhook }} accepts no events",
        'sum by (job, webhook) (increase(vault_webhooks_attempts{outcome="failure"}[10m])) > 0\n'
        "and max by (job, webhook) (vault_webhooks_queued) > 0\n"
        'unless sum by (job, webhook) (increase(vault_webhooks_attempts{outcome="success"}[10m])) > 0\n'
        "or max by (job, webhook) (vault_webhooks_disabled) > 0",
        duration="10m",
        comment="Retries are at most five minutes apart.",
    ),
)

WEBHOOK_LOST_EVENTS: Final = ProblemType(
    "webhook_lost_events",
    "warning",
    'The webhook "{subject}" has lost events within the last 30 minutes',
    f"They are not sent again. Ask approvers to check for pending requests. {commands.READ_WEBHOOK_STATUS} shows the"
    " cause.",
    Alert(
        "StrongroomWebhookLostEvents",
        "the webhook {{ $labels.webhook }} has lost events",
        "sum by (job, webhook) (\n"
        "  increase(vault_webhooks_lost[30m]) > 0 or (vault_webhooks_lost unless vault_webhooks_lost offset 30m)\n"
        ")",
        comment="The series appears with the first loss, which `increase` does not count.",
    ),
    causes=("webhook_failing",),
)

SYNC_FAILING: Final = ProblemType(
    "sync_failing",
    "warning",
    "Secrets fail to sync to {subject}",
    "Correct the cause of this error. Change the destination's settings or credentials with \"strongroom patch"
    ' sys/sync/destinations/TYPE/NAME FIELD=VALUE" (needs patch on sys/sync/destinations/TYPE/NAME).',
    Alert(
        "StrongroomSyncFailing",
        "secrets fail to sync to {{ $labels.subject }}",
        duration="15m",
    ),
)

SCIM_FAILING: Final = ProblemType(
    "scim_failing",
    "warning",
    'The SCIM client "{subject}" needs attention',
    'People who leave may keep their access. "strongroom read identity/scim/client/NAME/status" (needs read on'
    " identity/scim/client/NAME/status) lists the problems.",
    Alert(
        "StrongroomSCIMFailing",
        "the SCIM client {{ $labels.client }} may not offboard people: {{ $labels.problem }}",
        "sum by (job, client, problem) (\n"
        "  increase(vault_scim_problems[70m]) > 0 or (vault_scim_problems unless vault_scim_problems offset 70m)\n"
        ")",
        comment="The check runs hourly. The series appears with the first problem, which `increase` does not count.",
    ),
)

ON_HOLD: Final = ProblemType(
    "on_hold",
    "warning",
    "The cluster is on hold after a takeover, recovery or restore, so expired credentials are not revoked and backups"
    " are paused",
    'Only if it serves production and the old cluster is stopped for good, run "strongroom operator activate'
    ' -yes" (needs create, update and sudo on sys/takeover/activate). This cannot be undone.',
    Alert(
        "StrongroomOnHold",
        "the cluster is still on hold: expired credentials are not revoked, and backups are paused",
        "max by (job) (vault_core_on_hold) == 1",
        duration="1h",
    ),
)
