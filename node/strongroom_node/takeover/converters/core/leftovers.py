"""Handle the Vault storage records that no other converter handles during a takeover (a migration from Vault).

The state of the old nodes is marked as obsolete (no longer needed). Every other record is marked as omitted (not
converted, and listed in the takeover report).
"""

import re
from typing import Final, NamedTuple

from strongroom_node.takeover.context import Conversion, SourceNamespace
from strongroom_node.takeover.items import Section
from strongroom_node.takeover.records import Outcome

_NON_BARRIER_KEYS: Final = (
    "core/cluster/local/name",
    "core/initialize-lock",
    "core/keyring",
    "core/lock",
    "core/recovery-config",
    "core/recovery-key",
    "core/recovery-seal-config",
    "core/seal-config",
    "core/seal-gen-info",
    "core/seal-initialization-flag",
)
_NON_BARRIER_PREFIXES: Final = ("core/hsm/", "raftchunking/")
_NODE_STATE_KEYS: Final = (
    "core/canary-keyring",
    "core/cluster/feature-flags",
    "core/index-header-hmac-key",
    "core/leader/",
    "core/master",
    "core/raft/",
    "core/root-key",
    "core/shamir-kek",
    "core/sscGenCounter/",
    "core/status/self-init",
    "core/upgrade/",
    "core/versions/",
    "pki-certificate-counts/",
    "sys/activation-flags",
    "sys/billing/",
    "sys/counters/",
    "sys/pki-certificate-counts/",
)
_UNSUPPORTED_FEATURES: Final = (
    ("core/plugin-runtime-catalog/", "sys/plugins/runtimes/catalog/", "plugins do not run in containers"),
    ("sys/config/ui/custom-messages", "sys/config/ui/custom-messages", "custom messages in the UI are not supported"),
    ("core/group-policy-application-mode", "sys/config/group-policy-application", "this setting is not supported"),
    ("workflows/", "sys/workflows/manage/", "workflows are not supported"),
)
"""For each feature that this server lacks: its storage prefix in Vault, its API prefix and the reason to report."""


class _RemovedFeature(NamedTuple):
    """A feature of some mount types that Vault removed in `version`. No upgrade deletes its records."""

    mount_types: tuple[str, ...]
    keys: tuple[str, ...]
    version: tuple[int, int]
    path: str
    reason: str


_REMOVED_FEATURES: Final = (
    _RemovedFeature(("ssh",), ("keys/",), (1, 13), "keys", "the shared keys of dynamic SSH roles are not supported"),
    _RemovedFeature(
        ("github", "ldap", "okta", "radius", "userpass"),
        ("mfa_config", "duo/"),
        (1, 11),
        "mfa_config",
        "legacy Duo MFA is not supported, so logins need no second factor: configure login MFA",
    ),
)
_UNKNOWN_RECORD_REASON: Final = "unrecognized storage record"


def discard_node_state(namespace: SourceNamespace) -> None:
    """Mark the old keys, the state of the old nodes, and the data of mounts that no longer exist as obsolete."""
    if namespace.namespace.is_root:
        records = [namespace.get(key) for key in _NON_BARRIER_KEYS]
        records += [record for prefix in _NON_BARRIER_PREFIXES for record in namespace.scan(prefix)]
        for record in filter(None, records):
            namespace.store.set_outcome(record.number, Outcome.OBSOLETE)
    if any(namespace.store.has_records(f"{namespace.prefix}sys/counters/activity/{log}/") for log in ("log", "local")):
        namespace.report_change("sys/internal/counters/activity", "client counts are not carried over")
    namespace.discard(*_NODE_STATE_KEYS)
    mount_prefixes = {mount.entry.storage_prefix for mount in namespace.mounts.values()}
    for directory in ("logical/", "auth/"):
        for record in namespace.scan(directory):
            if f"{directory}{record.name.partition('/')[0]}/" not in mount_prefixes:
                namespace.discard(record)


def omit_unsupported_features(namespace: SourceNamespace) -> None:
    """Omit each record of a feature that this server lacks, and report it under its API path.

    The records of a feature that the source itself no longer has are obsolete.
    """
    for prefix, path, reason in _UNSUPPORTED_FEATURES:
        for record in namespace.scan(prefix):
            namespace.omit(path + record.name, reason, record)
    source_version = tuple(map(int, re.findall(r"\d{1,9}", namespace.conversion.source.version)))
    for mount in namespace.mounts.values():
        for feature in _REMOVED_FEATURES:
            if mount.entry.type not in feature.mount_types:
                continue
            if source_version >= feature.version:
                mount.discard(*feature.keys)
            else:
                mount.omit(feature.path, feature.reason, *feature.keys)


def omit_unknown_records(conversion: Conversion) -> None:
    """Omit each record that is still unhandled, and report it as its mount or namespace path followed by its key."""
    namespaces = list(conversion.namespaces.values())
    sections: list[Section] = [mount for namespace in namespaces for mount in namespace.mounts.values()]
    for section in (*sections, *reversed(namespaces)):  # the root namespace is last, and its prefix is empty
        if Outcome.PENDING not in conversion.store.outcomes:
            return
        for record in section.scan():
            section.omit(record.name, _UNKNOWN_RECORD_REASON, record)
