"""What to use instead of a setting without effect. A setting that only tunes Vault's internals needs no entry."""

from typing import Final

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
    "credential_poll_interval": "credentials are looked up for each login",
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
    "plugin_auto_download": _PLUGINS,
    "plugin_download_": _PLUGINS,
    "post_unseal_trace_directory": _STALLS,
    "profiling": 'read sys/pprof with a token, or run "strongroom debug"',
    "raft_log_verif": 'nodes verify their files and compare their data; "operator health" reports a mismatch',
    "remove_irrevocable_lease_after": 'remove such leases with "lease revoke -force -prefix"',
    "remove_password_follows_symlinks": "to delete the link's target, name the target in password_file_path",
    "replication": "configure a second site through sys/replication/dr",
    "request_limiter": _OVERLOAD,
    "sentinel": "use the parameter constraints and control groups of ACL policies",
    "service": 'move it to service_registration "consul"',
    "snapshot_interval": "set snapshot_threshold; for backups, configure sys/storage/raft/snapshot-auto",
    "stackdriver_": _SINKS,
    "tls_acme_": "let an ACME client write tls_cert_file and set tls_auto_reload, or use tls_pki_path",
    "tls_prefer_server_cipher_suites": "restrict the suites with tls_cipher_suites",
    "x_forwarded_for_client_cert_": "a client that reaches the node over TLS can present its certificate directly",
}
"""The advice for the settings whose names start with each key."""


def find_replacement(name: str) -> str:
    """Return the advice for a setting without effect, or an empty string."""
    return next((advice for prefix, advice in REPLACEMENTS.items() if name.startswith(prefix)), "")
