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
        "max_storage_format",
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
    "tls_acme_alpn_",
    "tls_acme_disable_alpn_",
    "tls_acme_test_",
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

_ALPN: Final = "only HTTP-01 is used; without port 80, let an ACME client write tls_cert_file, and set tls_auto_reload"
_CACHES: Final = "caches never serve stale data, and memory_limit sizes them"
_CONNECTIONS: Final = "a node keeps a few database connections open, whatever its load"
_LOCK_TABLE: Final = "the name of every table starts with the setting table"
_OVERLOAD: Final = "an overloaded node always rejects the excess; sys/quotas/rate-limit limits single clients"
_PLUGINS: Final = "plugins are not downloaded; place the binary in plugin_directory, and name it in command"
_SINKS: Final = "set statsd_address or dogstatsd_addr, or scrape sys/metrics?format=prometheus"
_STALLS: Final = 'the log always reports a stalled event loop, and "strongroom debug" collects profiles'
_STANDBY_READS: Final = "standbys always serve current reads; to avoid them, balance by sys/health without standbyok"

REPLACEMENTS: Final = {
    "adaptive_overload_protection": _OVERLOAD,
    "add_lease_metrics_namespace_labels": "sys/usage/namespace reports the leases of each namespace",
    "administrative_namespace_path": "grant the sys/ paths with a policy in the root namespace",
    "autopilot_reconcile_interval": "set autopilot_update_interval",
    "autopilot_redundancy_zone": "every node votes, unless it sets retry_join_as_non_voter; spread voters over zones",
    "autopilot_upgrade_version": 'upgrade one node at a time, with "operator roll"',
    "binary_name": _PLUGINS,
    "cache_size": _CACHES,
    "check_timeout": 'move it to service_registration "consul"',
    "circonus_": _SINKS,
    "consistency_": "no node serves stale data",
    "detect_deadlocks": _STALLS,
    "disable_cache": _CACHES,
    "disable_clustering": "standbys always forward writes, so the nodes must reach each other's cluster_addr",
    "disable_performance_standby": _STANDBY_READS,
    "disable_request_limiter": _OVERLOAD,
    "disable_standby_reads": _STANDBY_READS,
    "enable_post_unseal_trace": _STALLS,
    "entropy": "randomness comes from the operating system; for keys in an HSM, use sys/external-keys",
    "ha_table": _LOCK_TABLE,
    "kms_library": "list the library in pkcs11_libraries, and use sys/external-keys",
    "lock_table": _LOCK_TABLE,
    "log_requests_level": "enable an audit device to record every request",
    "max_connection_lifetime": _CONNECTIONS,
    "max_idle_connections": _CONNECTIONS,
    "max_storage_format": 'a cluster keeps its format until "operator finalize-upgrade"',
    "plugin_auto_download": _PLUGINS,
    "plugin_download_": _PLUGINS,
    "post_unseal_trace_directory": _STALLS,
    "profiling": 'read sys/pprof with a token, or run "strongroom debug"',
    "raft_log_verif": 'nodes verify their files and compare their data; "operator health" reports a mismatch',
    "remove_irrevocable_lease_after": 'remove such leases with "lease revoke -force -prefix"',
    "replication": "configure a second site through sys/replication/dr",
    "request_limiter": _OVERLOAD,
    "sentinel": "use the parameter constraints and control groups of ACL policies",
    "service": 'move it to service_registration "consul"',
    "snapshot_interval": "set snapshot_threshold; for backups, run operator backup schedule",
    "stackdriver_": _SINKS,
    "tls_acme_alpn_": _ALPN,
    "tls_acme_disable_alpn_": _ALPN,
    "tls_acme_test_": "to try a staging CA, set tls_acme_ca_directory",
    "tls_prefer_server_cipher_suites": "restrict the suites with tls_cipher_suites",
    "x_forwarded_for_client_cert_keep_": "list the proxy in x_forwarded_for_authorized_addrs",
}
"""What to use instead of a setting without effect, by name prefix. One that tunes Vault's internals has no entry."""


def find_replacement(name: str) -> str:
    """Return the advice for a setting without effect, or an empty string."""
    return next((advice for prefix, advice in REPLACEMENTS.items() if name.startswith(prefix)), "")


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
