"""Derive a server's durability guarantees and unsafe settings from its system variables. No I/O."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from strongroom_cluster.database.port import DatabaseUnsupported

PACKET_BYTES_MIN: Final = 2 << 20
"""The smallest supported `max_allowed_packet`. A snapshot part of 1 MiB must fit in one statement, in base64."""

SEMISYNC_TIMEOUT_MILLISECONDS_MIN: Final = 86_400_000
"""The shortest semisync timeout without a warning. It cannot be infinite; a day suffices to notice a lost replica."""

# MySQL renamed the variables in 8.0.26; the plugin that is loaded decides which names exist.
_SEMISYNC_WAIT_VARIABLE_BY_PREFIX: Final = {
    "rpl_semi_sync_source": "wait_no_replica",
    "rpl_semi_sync_master": "wait_no_slave",
}
VARIABLES: Final = (
    "binlog_format",
    "group_replication_group_name",
    "group_replication_single_primary_mode",
    "innodb_flush_log_at_trx_commit",
    "innodb_read_only",
    "log_bin",
    "max_allowed_packet",
    "read_only",
    "sync_binlog",
    "version",
    "wsrep_on",
    "wsrep_provider",
    *(
        f"{prefix}_{name}"
        for prefix, wait_variable in _SEMISYNC_WAIT_VARIABLE_BY_PREFIX.items()
        for name in ("enabled", "timeout", wait_variable)
    ),
)
"""The variables that `assess_server` reads. Each server has only some of them."""

_MYSQL_VERSION_MIN: Final = (8, 0)
_MARIADB_VERSION_MIN: Final = (10, 6)
_LOCAL_LOCKS_REASON: Final = "row locks are local to each server, so they cannot fence a former leader"
_DATA_LOSS_RISK: Final = (
    "commits succeed without a replica, and a failover of the database then loses acknowledged writes"
)


@dataclass(frozen=True, slots=True)
class ServerProfile:
    """The properties of a server that decide which statements a session needs."""

    is_read_only: bool
    packet_bytes_max: int
    are_reads_durable: bool
    """Whether a commit is on disk before other sessions can read it. If not, they can read it during the fsync."""
    is_synchronous: bool
    """Whether a commit waits for another server. A former primary then cannot commit, but still serves queries."""
    durability_risks: tuple[str, ...]


def assess_server(variables: Mapping[str, str]) -> ServerProfile:
    """Build the profile of a server. Raises DatabaseUnsupported, which names the variable."""
    if reasons := list(_list_unsupported_settings(variables)):
        raise DatabaseUnsupported("; ".join(reasons))
    is_semisync = any(variables.get(f"{prefix}_enabled") == "ON" for prefix in _SEMISYNC_WAIT_VARIABLE_BY_PREFIX)
    return ServerProfile(
        # A reader of Amazon Aurora lags behind its writer, and sets only innodb_read_only.
        is_read_only=not all(is_off(variables.get(name, "OFF")) for name in ("read_only", "innodb_read_only")),
        packet_bytes_max=int(variables["max_allowed_packet"]),
        are_reads_durable=variables.get("log_bin") == "ON" and variables.get("sync_binlog") == "1",
        is_synchronous=is_semisync or bool(variables.get("group_replication_group_name")),
        durability_risks=tuple(_list_risks(variables)),
    )


def is_off(value: object) -> bool:
    """Return whether a variable is off. Depending on the statement and the version, it is a number or a word."""
    return value in {0, "0", "OFF"}


def _list_unsupported_settings(variables: Mapping[str, str]) -> Iterator[str]:
    version = variables.get("version", "")
    numbers = tuple(int(number) for number in re.findall("[0-9]{1,9}", version)[:2])
    if numbers < (_MARIADB_VERSION_MIN if "mariadb" in version.lower() else _MYSQL_VERSION_MIN):
        yield f"the server has version {version}: the minimum is MySQL 8.0 or MariaDB 10.6"
    if variables.get("wsrep_on") == "ON" and variables.get("wsrep_provider", "none").lower() != "none":
        yield f"Galera (wsrep_on = ON) is not supported: {_LOCAL_LOCKS_REASON}"
    if variables.get("group_replication_group_name") and variables["group_replication_single_primary_mode"] != "ON":
        yield f"group_replication_single_primary_mode = OFF is not supported: {_LOCAL_LOCKS_REASON}"
    if variables.get("log_bin") == "ON" and variables.get("binlog_format") == "STATEMENT":
        yield "binlog_format = STATEMENT cannot log writes under READ COMMITTED: set it to ROW"
    if (packet_bytes := int(variables.get("max_allowed_packet", 0))) < PACKET_BYTES_MIN:
        yield f"max_allowed_packet = {packet_bytes} is below the minimum of {PACKET_BYTES_MIN}: set it to 64M"


def _list_risks(variables: Mapping[str, str]) -> Iterator[str]:
    # MariaDB's value 3 syncs more often than 1.
    if (flush := variables.get("innodb_flush_log_at_trx_commit")) not in {"1", "3"}:
        yield f"the database runs with innodb_flush_log_at_trx_commit = {flush}: a crash can lose acknowledged writes"
    if variables.get("log_bin") == "ON" and (sync := variables.get("sync_binlog")) != "1":
        yield f"the database runs with sync_binlog = {sync}: a power failure can lose acknowledged writes"
    for prefix, wait_variable in _SEMISYNC_WAIT_VARIABLE_BY_PREFIX.items():
        if variables.get(f"{prefix}_enabled") != "ON":
            continue
        if variables.get("log_bin") != "ON":
            yield f"{prefix}_enabled has no effect with log_bin = OFF: {_DATA_LOSS_RISK}"
        if (timeout := int(variables[f"{prefix}_timeout"])) < SEMISYNC_TIMEOUT_MILLISECONDS_MIN:
            yield f"the database runs with {prefix}_timeout = {timeout}: after this timeout (in ms), {_DATA_LOSS_RISK}"
        if variables.get(f"{prefix}_{wait_variable}") == "OFF":
            yield f"the database runs with {prefix}_{wait_variable} = OFF: {_DATA_LOSS_RISK}"
