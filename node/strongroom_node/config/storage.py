"""The `storage` (or `backend`) and `ha_storage` stanzas, which locate the data and the HA lock."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.decode import collect_readers, decode_block, find_case_variants, setting
from strongroom_node.config.report import NoticeCollector, SourceLocation
from strongroom_node.hcl import Block, HCLError, ListValue, Literal, ObjectValue, Value, parse


@dataclass(frozen=True, slots=True)
class RetryJoin:
    """One `retry_join { }` block: a possible address of another cluster node. Certificates are PEM."""

    leader_api_addr: str = setting(values.read_string, "")
    leader_tls_servername: str = setting(values.read_string, "")
    leader_ca_cert: str = setting(values.read_string, "")
    leader_ca_cert_file: str = setting(values.read_string, "")
    leader_client_cert: str = setting(values.read_string, "")
    leader_client_cert_file: str = setting(values.read_string, "")
    leader_client_key: str = setting(values.read_string, "", is_secret=True)
    leader_client_key_file: str = setting(values.read_string, "")
    auto_join: str = setting(values.read_string, "", is_secret=True)
    """May contain cloud credentials."""
    auto_join_scheme: str = setting(values.read_string, "")
    auto_join_port: int = setting(values.read_integer, 0)


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """`storage "raft"`. Intervals are in seconds; a size or count of 0 selects the built-in value."""

    path: str = setting(values.read_string, "")
    node_id: str = setting(values.read_string, "")
    performance_multiplier: int = setting(values.read_integer, 0)
    trailing_logs: int = setting(values.read_integer, 10_000)
    snapshot_threshold: int = setting(values.read_integer, 8192)
    snapshot_interval: float = setting(values.read_duration, 120.0)
    max_entry_size: int = setting(values.read_size, 1_048_576)
    max_transaction_size: int = setting(values.read_size, 8_388_608)
    max_mount_and_namespace_table_entry_size: int = setting(values.read_size, 0)
    autopilot_reconcile_interval: float = setting(values.read_duration, 10.0)
    autopilot_update_interval: float = setting(values.read_duration, 2.0)
    autopilot_upgrade_version: str = setting(values.read_string, "")
    autopilot_redundancy_zone: str = setting(values.read_string, "")
    retry_join_as_non_voter: bool = setting(values.read_boolean, default=False)
    raft_wal: bool = setting(values.read_boolean, default=False)
    raft_log_verifier_enabled: bool = setting(values.read_boolean, default=False)
    raft_log_verification_interval: float = setting(values.read_duration, 60.0)
    retry_join: tuple[RetryJoin, ...] = ()


@dataclass(frozen=True, slots=True)
class StorageConfig:
    """A storage stanza. `settings` holds the validated values by name, including secrets."""

    type: str
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    raft: RaftConfig | None = None
    location: SourceLocation | None = field(default=None, compare=False)

    @property
    def path(self) -> str:
        """Return the data directory, or an empty string if the storage type has none."""
        return self.raft.path if self.raft is not None else str(self.settings.get("path", ""))


_POSTGRESQL: Final = {
    "path": values.read_string,
    "node_id": values.read_string,
    "connection_url": values.read_string,
    "table": values.read_string,
    "max_idle_connections": values.read_integer,
    "max_parallel": values.read_integer,
    "ha_enabled": values.read_boolean,
    "ha_table": values.read_string,
    "skip_create_table": values.read_boolean,
    "max_connect_retries": values.read_integer,
    "upsert_function": values.read_string,
}
_MYSQL: Final = {
    "path": values.read_string,
    "node_id": values.read_string,
    "address": values.read_string,
    "database": values.read_string,
    "table": values.read_string,
    "username": values.read_string,
    "password": values.read_string,
    "tls_ca_file": values.read_string,
    "plaintext_connection_allowed": values.read_boolean,
    "max_connect_retries": values.read_integer,
    "max_connection_lifetime": values.read_integer,
    "max_idle_connections": values.read_integer,
    "max_parallel": values.read_integer,
    "ha_enabled": values.read_boolean,
    "lock_table": values.read_string,
}
DATABASE_LOGINS: Final = {
    "mysql": {"username": "MYSQL_USERNAME", "password": "MYSQL_PASSWORD"},
    "postgresql": {"connection_url": "PG_CONNECTION_URL"},
}
"""The storages that are a database, with their required settings and the variables that override those."""

CONSUL: Final = {
    "address": values.read_string,
    "path": values.read_string,
    "scheme": values.read_string,
    "token": values.read_string,
    "consistency_mode": values.read_string,
    "max_parallel": values.read_integer,
    "session_ttl": values.read_duration,
    "lock_wait_time": values.read_duration,
    "service": values.read_string,
    "service_tags": values.read_strings,
    "service_address": values.read_string,
    "service_meta": values.read_mapping,
    "check_timeout": values.read_duration,
    "disable_registration": values.read_boolean,
    "tls_ca_file": values.read_string,
    "tls_cert_file": values.read_string,
    "tls_key_file": values.read_string,
    "tls_min_version": values.read_string,
    "tls_skip_verify": values.read_boolean,
}
_PARAMETERS: Final[Mapping[str, Mapping[str, Callable[[str, Value], Any]]]] = {
    "inmem": {},
    "file": {"path": values.read_string},
    "mysql": _MYSQL,
    "postgresql": _POSTGRESQL,
    "consul": CONSUL,
}
_COMMON: Final[Mapping[str, Callable[[str, Value], Any]]] = {
    "api_addr": values.read_string,
    "redirect_addr": values.read_string,
    "cluster_addr": values.read_string,
    "disable_clustering": values.read_boolean,
}
"""Top-level settings that legacy configurations put in the storage stanza."""


def decode_storage(name: str, block: Block, report: NoticeCollector) -> StorageConfig:
    """Decode a storage stanza called `name`. Raises HCLError."""
    body = block.body
    kind = block.labels[0] if block.labels else ""
    if not kind and isinstance(type_attribute := body.find("type"), Literal):
        kind = type_attribute.text
    if not kind:
        raise HCLError(block.position, f"{name} type must be specified")
    kind = kind.lower()
    location = report.locate(block.position)
    common = {key: (key, read) for key, read in _COMMON.items()}
    if kind == "raft":
        raft_readers = collect_readers(RaftConfig)
        decoded_settings = decode_block({**raft_readers, **common}, body, report, {"retry_join", "type"})
        settings = {key: decoded_settings.pop(key) for key in list(decoded_settings) if key in common}
        join_items = [item for variant in find_case_variants(body, "retry_join") for item in body.named(variant)]
        joins = tuple(_decode_retry_join(item.value, report) for item in join_items)
        raft = RaftConfig(**decoded_settings, retry_join=tuple(join for group in joins for join in group))
        if raft.performance_multiplier not in range(11):
            raise HCLError(block.position, "performance_multiplier must be from 0 to 10")
        return StorageConfig(kind, settings, raft, location)
    valid_keys = _PARAMETERS.get(kind)
    if valid_keys is None:
        valid_keys = {item.name: values.read_any for item in body.items}
    readers = {**common, **{key: (key, read) for key, read in valid_keys.items()}}
    return StorageConfig(kind, decode_block(readers, body, report, {"type"}), None, location)


def describe_missing_login(storage: StorageConfig) -> str:
    """Name a setting that a database storage requires and lacks, or return an empty string."""
    for name, variable in DATABASE_LOGINS.get(storage.type, {}).items():
        if not storage.settings.get(name):
            return f"'{name}' must be set, here or as VAULT_{variable}"
    return ""


def parse_retry_join(text: str) -> tuple[RetryJoin, ...]:
    """Parse `VAULT_RAFT_RETRY_JOIN`, a JSON list of objects. Raises HCLError."""
    tree = parse(f'{{"retry_join": {text}}}')
    value = tree.find("retry_join")
    return () if value is None else _decode_retry_join(value, NoticeCollector("VAULT_RAFT_RETRY_JOIN"))


def _decode_retry_join(value: Value, report: NoticeCollector) -> tuple[RetryJoin, ...]:
    join_targets = []
    readers = collect_readers(RetryJoin)
    for part in value.items if isinstance(value, ListValue) else (value,):
        if not isinstance(part, ObjectValue):
            raise HCLError(part.position, "retry_join must be a block")
        join_targets.append(RetryJoin(**decode_block(readers, part, report)))
    return tuple(join_targets)
