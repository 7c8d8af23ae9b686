"""Commands that several remedies quote.

A remedy puts each command in double quotes, with placeholders in upper case. The permission follows directly:
`(needs CAPABILITIES on PATH; ...)` as `-output-policy` prints it, `(needs no token)`, or `as root` on a host.
"""

import shlex
from typing import Final

START: Final = '"systemctl start strongroom" as root'
STOP: Final = '"systemctl stop strongroom" as root'
RESTART: Final = '"systemctl restart strongroom" as root'
RELOAD: Final = '"systemctl reload strongroom" as root'
UNSEAL: Final = '"strongroom operator unseal -address=NODE_ADDRESS" (needs no token)'
UNSEAL_FOR_MIGRATION: Final = '"strongroom operator unseal -migrate -address=NODE_ADDRESS" (needs no token)'

SHOW_SERVICE: Final = '"systemctl status strongroom" as root'
"""Prints the uptime, why the latest start failed, and the last lines of the log."""
READ_LOG: Final = '"journalctl -u strongroom" as root'
READ_WARNINGS: Final = '"journalctl -u strongroom -p warning" as root'
TEST_LINK: Final = '"ping -M do -s 1472 HOST"'

SAVE_SNAPSHOT: Final = '"strongroom operator raft snapshot save FILE" (needs read on sys/storage/raft/snapshot)'
READ_SCHEDULE_STATUS: Final = (
    '"strongroom operator backup status NAME" (needs read and sudo on sys/storage/raft/snapshot-auto/config/NAME;'
    " read and sudo on sys/storage/raft/snapshot-auto/status/NAME; read and sudo on sys/drill/recovery)"
)
SCHEDULE_BACKUPS: Final = (
    '"strongroom operator backup schedule NAME -to=DIRECTORY_OR_BUCKET"'
    " (needs create, read, update and sudo on sys/storage/raft/snapshot-auto/config/NAME;"
    " read and sudo on sys/storage/raft/snapshot-auto/status/NAME; read and sudo on sys/drill/recovery)"
)
DRILL_RECOVERY: Final = (
    '"strongroom operator drill recovery -config=server.hcl -schedule=NAME -from=SOURCE -yes"'
    " (needs update and sudo on sys/drill/recovery*; list and sudo on sys/storage/raft/snapshot-auto/config/;"
    " read and sudo on sys/storage/raft/snapshot-auto/status/*)"
)

LIST_CALLERS: Final = '"strongroom usage callers" (needs read and sudo on sys/usage/callers)'
LIMIT_RATE: Final = (
    '"strongroom write sys/quotas/rate-limit/NAME path=PATH rate=RATE group_by=entity_then_ip"'
    " (needs create and update on sys/quotas/rate-limit/NAME)"
)
READ_WEBHOOK_STATUS: Final = (
    '"strongroom read sys/events/webhooks/NAME/status" (needs read and sudo on sys/events/webhooks/NAME/status)'
)

ISSUE_INTERMEDIATE: Final = (
    '"strongroom pki issue -issuer_name=NEW PARENT/issuer/default MOUNT common_name=NAME ttl=TTL"'
    " (needs update on PARENT/issuer/default/sign-intermediate; update on MOUNT/intermediate/*;"
    " read and update on MOUNT/issuer/*)"
)
ROTATE_ROOT: Final = (
    '"strongroom write MOUNT/root/rotate/internal issuer_name=NEW common_name=NAME ttl=TTL"'
    " (needs create and update on MOUNT/root/rotate/internal)"
)
SET_DEFAULT_ISSUER: Final = (
    '"strongroom write MOUNT/config/issuers default=NEW" (needs create and update on MOUNT/config/issuers)'
)
LIST_PUBLIC_CERTIFICATES: Final = '"strongroom list -detailed MOUNT/lookup/certs" (needs list on MOUNT/lookup/certs)'
ORDER_PUBLIC_CERTIFICATE: Final = (
    '"strongroom write MOUNT/role/ROLE/new-order identifiers=NAMES"'
    " (needs create and update on MOUNT/role/ROLE/new-order)"
)
STOP_RENEWAL: Final = (
    '"strongroom write MOUNT/role/ROLE/stop-renewal identifiers=NAMES"'
    " (needs create and update on MOUNT/role/ROLE/stop-renewal)"
)
CHANGE_SEAL: Final = '"strongroom operator change-seal -init" (needs create, update and sudo on sys/seal-change/init)'


def format_log_search(text: str) -> str:
    """Return the command that prints the lines of a node's log that contain `text`."""
    return f'"journalctl -u strongroom -g {shlex.quote(text)}" as root'
