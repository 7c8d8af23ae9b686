"""The records that no other converter claims: features that only Strongroom has, and the cluster's own state."""

from typing import Final

from strongroom_node.backup.lineage import PREFIX as LINEAGE_PREFIX
from strongroom_node.core.ceremonies.stored_keys import KEY_RECORD_PATHS
from strongroom_node.differences.logins import DISABLED_ENTITY_ALIAS
from strongroom_node.handback.context import Handback, HandbackNamespace
from strongroom_node.identity.keys import BLOCKED_USER
from strongroom_node.takeover.items import RecordRange
from strongroom_node.takeover.keyring import KEYRING_KEY
from strongroom_node.takeover.records import Outcome
from strongroom_storage.scope import CHANGE_MARKER_PREFIX

UNKNOWN_RECORD_REASON: Final = "unrecognized storage record"

_BLOCKED_USERS: Final = DISABLED_ENTITY_ALIAS.handback
_UNSUPPORTED_FEATURES: Final = (
    ("core/backup/", "sys/rekey/backup", "the encrypted backup of key shares cannot return"),
    ("core/config/site", "sys/replication", "replication cannot return"),
    ("core/raft/snapshot-auto/", "sys/storage/raft/snapshot-auto/", "snapshot schedules cannot return"),
    ("external-keys/", "sys/external-keys/", "external keys cannot return"),
    (f"identity/{BLOCKED_USER}", f"identity/{_BLOCKED_USERS.path}", _BLOCKED_USERS.reason),
    ("sync/", "sys/sync/", "secret sync cannot return; the copies at its destinations stay"),
    ("sys/control-group/config", "sys/config/control-group", "control groups cannot return"),
    ("webhooks/config/", "sys/events/webhooks/", "webhooks cannot return"),
)
"""For each feature that an operator has configured: its key or prefix, its API path, and the reason to report."""

_TRANSIENT_DATA: Final = (
    ("core/raft/autopilot", "sys/storage/raft/autopilot/configuration", "the new Raft cluster has the defaults"),
    ("core/trash/", "sys/undo/", "disabled mounts can no longer be restored"),
    ("cubbyhole/", "cubbyhole/", "cubbyholes and wrapped responses end with their tokens"),
    ("events/", "sys/events/", "recorded events do not return"),
    ("sys/control-group/", "sys/control-group/", "requests that wait for approval end with their tokens"),
)
"""Like `_UNSUPPORTED_FEATURES`, for what needs no consent because it would expire, or belongs to the old nodes."""

_CLUSTER_STATE: Final = (
    *("core/audit/chains/", "core/continuity/", "core/drill", "core/raft/", "core/site/", "core/takeover/"),
    LINEAGE_PREFIX,
    *(
        "core/config/unauthenticated-access",  # from a takeover by 0.5.0 to 0.9.0
        "core/config/versions",
        "core/keyring/",
        "core/usage-began",
        "core/wrapping-key",
    ),
    *(CHANGE_MARKER_PREFIX, "counters/", "lease/", "shares/", "sys/policy/ttl/", "webhooks/"),
)
_TOKEN_ROLES_PREFIX: Final = "token/role/"


def omit_unsupported_features(namespace: HandbackNamespace) -> None:
    """Omit the features that only Strongroom has, each under one path."""
    for key, path, reason in _UNSUPPORTED_FEATURES:
        namespace.omit(path, reason, key)


def discard_cluster_state(namespace: HandbackNamespace) -> None:
    """Mark the keys, tokens, indexes and counters as obsolete, and the data of mounts that were disabled."""
    for record in filter(None, map(namespace.get, (KEYRING_KEY, *KEY_RECORD_PATHS))):
        namespace.store.set_outcome(record.number, Outcome.OBSOLETE)
    for prefix, path, reason in _TRANSIENT_DATA:
        if next(namespace.scan(prefix), None) is not None:
            namespace.report_change(path, reason)
            namespace.discard(prefix)
    namespace.discard(*_CLUSTER_STATE)
    if namespace.namespace.is_root:
        namespace.report_change("auth/token/", "no token returns, not even a root token: clients must log in again")
    for record in namespace.scan("token/"):
        if not ("token/" + record.name).startswith(_TOKEN_ROLES_PREFIX):
            namespace.discard(record)
    mount_prefixes = {mount.entry.storage_prefix for mount in namespace.mounts.values()}
    for directory in ("logical/", "auth/"):
        for record in namespace.scan(directory):
            if f"{directory}{record.name.partition('/')[0]}/" not in mount_prefixes:
                namespace.discard(record)


def omit_unknown_records(handback: Handback) -> None:
    """Omit each record that is still pending, under its directory, because a key may be the hash of a credential."""
    namespaces = list(handback.namespaces.values())
    ranges: list[RecordRange] = [mount for namespace in namespaces for mount in namespace.mounts.values()]
    for records in (*ranges, *reversed(namespaces)):  # the root namespace is last, and its prefix is empty
        if Outcome.PENDING not in handback.store.outcomes:
            return
        for record in records.scan():
            directory, slash, name = record.name.rpartition("/")
            records.omit(directory + slash or name, UNKNOWN_RECORD_REASON, record)
