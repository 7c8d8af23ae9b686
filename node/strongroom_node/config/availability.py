"""The types and settings that this version supports, and those that it accepts without effect."""

from typing import Final

from strongroom_node.sdk.internal.entry_points import SEALS, find_plugins
from strongroom_node.seals import registry as seals

SEAL_TYPES: Final = frozenset(seals.BUILTIN)

KNOWN_STORAGE_TYPES: Final = frozenset({
    "aerospike", "alicloudoss", "azure", "cassandra", "cockroachdb", "consul", "couchdb", "dynamodb", "etcd", "file",
    "foundationdb", "gcs", "inmem", "manta", "mssql", "mysql", "oci", "postgresql", "raft", "s3", "spanner", "swift",
    "zookeeper",
})  # fmt: skip
"""The storage types of Vault and OpenBao, so that messages can distinguish an unsupported type from a typo."""

_TAKEOVER_STORAGE_TYPES: Final = frozenset({"consul", "s3"})
"""The unsupported storage types that `operator takeover` reads directly."""

IGNORED_BLOCKS: Final = frozenset(
    {
        "entropy",
        "kms_library",
        "replication",
        "reporting",
        "request_limiter",
        "adaptive_overload_protection",
        "sentinel",
    }
)
"""Top-level blocks that are parsed but ignored."""

IGNORED_SETTINGS: Final = frozenset(
    {
        "administrative_namespace_path",
        "allow_unauthenticated_workflows",
        "cache_size",
        "cluster_cipher_suites",
        "detect_deadlocks",
        "disable_cache",
        "disable_clustering",
        "disable_indexing",
        "disable_performance_standby",
        "disable_printable_check",
        "disable_sealwrap",
        "disable_sentinel_trace",
        "disable_sscts",
        "disable_standby_reads",
        "enable_post_unseal_trace",
        "experiments",
        "imprecise_lease_role_tracking",
        "introspection_endpoint",
        "license_path",
        "log_requests_level",
        "plugin_auto_download",
        "plugin_download_behavior",
        "plugin_download_max_size",
        "post_unseal_trace_directory",
        "remove_irrevocable_lease_after",
        "unsafe_cross_namespace_identity",
        "unsafe_relative_paths",
    }
)
"""Top-level settings without effect. Setting one to a non-empty value produces a notice."""

IGNORED_LISTENER_PREFIXES: Final = (
    "consistency_",
    "disable_request_limiter",
    "purpose",
    "tls_acme_",
    "tls_prefer_server_cipher_suites",
    "x_forwarded_for_client_cert_keep_",
)
IGNORED_TELEMETRY_PREFIXES: Final = (
    "add_lease_metrics_namespace_labels",
    "add_mount_point_rollback_metrics",
    "circonus_",
    "stackdriver_",
)
IGNORED_RAFT_PREFIXES: Final = (
    "autopilot_reconcile",
    "autopilot_redundancy",
    "autopilot_upgrade",
    "max_mount",
    "max_transaction",
    "raft_",
    "snapshot_interval",
)
"""Name prefixes of the ignored settings in the `listener`, `telemetry` and `storage "raft"` stanzas."""


def explain_storage_move(kind: str) -> str:
    """Return how to move Vault's data from a storage type that this version lacks."""
    takeover = '"strongroom operator takeover -config=NEW.hcl -from-config=OLD.hcl"'
    advice = 'To move, write NEW.hcl with storage "raft" and cluster_addr, stop Vault, '
    if kind in _TAKEOVER_STORAGE_TYPES:
        advice += f"and run {takeover}, where OLD.hcl is Vault's configuration"
    else:
        advice += (
            f'copy its data to a temporary raft directory with "vault operator migrate", and run {takeover}, where'
            " OLD.hcl has that copy's storage stanza and Vault's seal"
        )
    if kind == "consul":
        advice += (
            '. To keep active.vault.service.consul, add service_registration "consul" with the address, token, TLS'
            " and service settings of this stanza"
        )
    return advice


def is_seal_available(kind: str) -> bool:
    """Return whether a seal type is built in or installed."""
    return kind in SEAL_TYPES or kind in find_plugins(SEALS)
