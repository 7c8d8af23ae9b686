"""The `storage` (or `backend`) and `ha_storage` stanzas, which locate the data and the HA lock."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.decode import (
    Parameter,
    build_dataclass_readers,
    build_parameter_readers,
    decode_block,
    find_case_variants,
    list_ignored_settings,
    setting,
)
from strongroom_node.config.report import NoticeCollector, SourceLocation
from strongroom_node.hcl import Block, HCLError, ListValue, Literal, ObjectValue, Value, parse


@dataclass(frozen=True, slots=True)
class RetryJoin:
    """One `retry_join { }` block: a possible address of another cluster node. Certificates are PEM."""

    leader_api_addr: str = setting(values.read_string, "")
    """The API URL of any node of the cluster."""
    leader_tls_servername: str = setting(values.read_string, "")
    """The name that the other node's certificate must have, instead of the URL's host."""
    leader_ca_cert: str = setting(values.read_string, "")
    """The CAs that verify the other node, as PEM text."""
    leader_ca_cert_file: str = setting(values.read_string, "")
    """A PEM file with the CAs that verify the other node."""
    leader_client_cert: str = setting(values.read_string, "")
    """A client certificate for the other node's listener, as PEM text."""
    leader_client_cert_file: str = setting(values.read_string, "")
    """A PEM file with a client certificate for the other node's listener."""
    leader_client_key: str = setting(values.read_string, "", is_secret=True)
    """The client certificate's key, as PEM text."""
    leader_client_key_file: str = setting(values.read_string, "")
    """A PEM file with the client certificate's key."""
    auto_join: str = setting(values.read_string, "", is_secret=True)
    """Discover the nodes instead of naming one, with the `provider` `aws`, `azure`, `gce`, `k8s` or `dns`."""
    auto_join_scheme: str = setting(values.read_string, "")
    """`http` or `https`, for discovered nodes; `https` if not set."""
    auto_join_port: int = setting(values.read_integer, 0)
    """The API port of discovered nodes; 0 selects 8200."""


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """`storage "raft"`. Intervals are in seconds; a size or count of 0 selects the built-in value."""

    path: str = setting(values.read_string, "")
    """The node's data directory. Required."""
    node_id: str = setting(values.read_string, "")
    """The node's unique name, in which `/`, `:`, `@` and spaces become `-`. By default, the node generates one and
    stores it in `path`."""
    performance_multiplier: int = setting(values.read_integer, 0)
    """Multiplies the election and heartbeat timeouts, for a slow network: 1 to 10. 0 means 1."""
    trailing_logs: int = setting(values.read_integer, 10_000)
    """The log entries to keep, up to 64 MiB, so that a lagging node can catch up without a snapshot."""
    snapshot_threshold: int = setting(values.read_integer, 8192)
    """The number of new log entries that a checkpoint waits for. The log must also have grown in size."""
    snapshot_interval: float = setting(values.read_duration, 120.0)
    max_entry_size: int = setting(values.read_size, 1_048_576)
    """The largest KV secret that clients may write, up to 1 MiB."""
    max_transaction_size: int = setting(values.read_size, 8_388_608)
    max_mount_and_namespace_table_entry_size: int = setting(values.read_size, 0)
    autopilot_reconcile_interval: float = setting(values.read_duration, 10.0)
    autopilot_update_interval: float = setting(values.read_duration, 2.0)
    """How often autopilot checks the health of the nodes."""
    autopilot_upgrade_version: str = setting(values.read_string, "")
    autopilot_redundancy_zone: str = setting(values.read_string, "")
    retry_join_as_non_voter: bool = setting(values.read_boolean, default=False)
    """Join as a node that replicates but does not vote."""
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


_DATABASE_PARAMETERS: Final = {
    "path": Parameter(
        values.read_string,
        "The directory of the node's local copy and audit spool. Set it in production. The default is "
        "`$STATE_DIRECTORY`, then `/vault/data`, then one below `~/.local/state/strongroom`, whichever is writable.",
    ),
    "node_id": Parameter(
        values.read_string, "The node's unique name. By default, the node generates one and stores it in `path`."
    ),
    "max_connect_retries": Parameter(
        values.read_integer,
        "How many times a node retries its initial connection at startup; 1 by default. 0 retries forever.",
    ),
    "ha_enabled": Parameter(values.read_boolean, "The nodes always elect a leader, so `false` only causes a warning."),
    "max_idle_connections": Parameter(values.read_integer, None),
    "max_parallel": Parameter(values.read_integer, None),
}
_POSTGRESQL_PARAMETERS: Final = {
    **_DATABASE_PARAMETERS,
    "connection_url": Parameter(
        values.read_string,
        "A URL or `host=... user=...` string. If it lists several hosts, the writable one is used. Required.",
    ),
    "table": Parameter(
        values.read_string,
        "The name prefix of the tables; `strongroom` by default. A Vault table with that name is not modified.",
    ),
    "skip_create_table": Parameter(
        values.read_boolean, "Expect the tables to exist, so that the role needs no privilege to create them."
    ),
    "ha_table": Parameter(values.read_string, None),
    "upsert_function": Parameter(values.read_string, None),
}
_MYSQL_PARAMETERS: Final = {
    **_DATABASE_PARAMETERS,
    "address": Parameter(values.read_string, "One host with an optional port; `127.0.0.1:3306` by default."),
    "database": Parameter(
        values.read_string, "The database, which is created if it does not exist; `vault` by default."
    ),
    "table": Parameter(
        values.read_string,
        "The name prefix of the tables; `vault` by default. A Vault table with that name is not modified.",
    ),
    "username": Parameter(values.read_string, "The database user. Required."),
    "password": Parameter(values.read_string, "The user's password. Required."),
    "tls_ca_file": Parameter(
        values.read_string, "Require TLS, and verify the server's certificate and host with the CAs in this PEM file."
    ),
    "plaintext_connection_allowed": Parameter(
        values.read_boolean, "Silence the warning about a connection without `tls_ca_file`."
    ),
    "max_connection_lifetime": Parameter(values.read_integer, None),
    "lock_table": Parameter(values.read_string, None),
}
DATABASE_CREDENTIAL_VARIABLES: Final = {
    "mysql": {"username": "MYSQL_USERNAME", "password": "MYSQL_PASSWORD"},
    "postgresql": {"connection_url": "PG_CONNECTION_URL"},
}
"""The required settings of each database storage type, with the environment variables that override them."""

CONSUL_PARAMETERS: Final = {
    "address": Parameter(
        values.read_string,
        "The Consul agent, or `unix:///PATH`; `127.0.0.1:8500` by default. `CONSUL_HTTP_ADDR` overrides it.",
    ),
    "scheme": Parameter(values.read_string, "`http`, the default, or `https`."),
    "token": Parameter(values.read_string, "Consul's ACL token. `CONSUL_HTTP_TOKEN` overrides it."),
    "path": Parameter(values.read_string, "For `ha_storage`: the prefix of the lock's key; `vault/` by default."),
    "session_ttl": Parameter(
        values.read_duration, "For `ha_storage`: the TTL of the lock's session; 15s by default, and at least 10s."
    ),
    "service": Parameter(values.read_string, "The name of the registered service; `vault` by default."),
    "service_tags": Parameter(values.read_strings, "Additional tags of the service."),
    "service_address": Parameter(
        values.read_string,
        "The address to register, instead of the host of `api_addr`. An empty string registers the Consul node's.",
    ),
    "service_meta": Parameter(values.read_mapping, "Additional metadata of the service."),
    "check_timeout": Parameter(values.read_duration, "The TTL of the health check; 5s by default, and at least 1s."),
    "disable_registration": Parameter(values.read_boolean, "Do not register the service."),
    "tls_ca_file": Parameter(
        values.read_string, "A PEM file with the CAs that verify Consul; by default `CONSUL_CACERT`."
    ),
    "tls_cert_file": Parameter(
        values.read_string, "A PEM file with a client certificate; by default `CONSUL_CLIENT_CERT`."
    ),
    "tls_key_file": Parameter(
        values.read_string, "A PEM file with the client certificate's key; by default `CONSUL_CLIENT_KEY`."
    ),
    "tls_min_version": Parameter(values.read_string, "`tls13` requires TLS 1.3. Any other value also allows TLS 1.2."),
    "tls_skip_verify": Parameter(values.read_boolean, "Do not verify Consul's certificate."),
    "consistency_mode": Parameter(values.read_string, None),
    "lock_wait_time": Parameter(values.read_duration, None),
    "max_parallel": Parameter(values.read_integer, None),
}
_PARAMETERS: Final[Mapping[str, Mapping[str, Parameter]]] = {
    "inmem": {},
    "file": {"path": Parameter(values.read_string, "The data directory. Required.")},
    "mysql": _MYSQL_PARAMETERS,
    "postgresql": _POSTGRESQL_PARAMETERS,
    "consul": CONSUL_PARAMETERS,
}
LEGACY_SETTINGS: Final[Mapping[str, Callable[[str, Value], Any]]] = {
    "api_addr": values.read_string,
    "redirect_addr": values.read_string,
    "cluster_addr": values.read_string,
    "disable_clustering": values.read_boolean,
}
"""Top-level settings that legacy configurations put in the storage stanza."""


def decode_storage(name: str, block: Block, collector: NoticeCollector) -> StorageConfig:
    """Decode a storage stanza called `name`. Raises HCLError."""
    body = block.body
    kind = block.labels[0] if block.labels else ""
    if not kind and isinstance(type_attribute := body.find("type"), Literal):
        kind = type_attribute.text
    if not kind:
        raise HCLError(block.position, f"{name} type must be specified")
    kind = kind.lower()
    location = collector.locate(block.position)
    legacy_readers = {key: (key, read) for key, read in LEGACY_SETTINGS.items()}
    if kind == "raft":
        raft_readers = build_dataclass_readers(RaftConfig)
        decoded_settings = decode_block({**raft_readers, **legacy_readers}, body, collector, {"retry_join", "type"})
        settings = {key: decoded_settings.pop(key) for key in list(decoded_settings) if key in legacy_readers}
        join_items = [item for variant in find_case_variants(body, "retry_join") for item in body.find_all(variant)]
        retry_join_groups = tuple(_decode_retry_join(item.value, collector) for item in join_items)
        raft = RaftConfig(**decoded_settings, retry_join=tuple(join for group in retry_join_groups for join in group))
        if raft.performance_multiplier not in range(11):
            raise HCLError(block.position, "performance_multiplier must be from 0 to 10")
        return StorageConfig(kind, settings, raft, location)
    parameters = _PARAMETERS.get(kind)
    if parameters is None:
        parameters = {item.name: Parameter(values.read_any, None) for item in body.items}
    readers = {**legacy_readers, **build_parameter_readers(parameters)}
    return StorageConfig(kind, decode_block(readers, body, collector, {"type"}), None, location)


def list_ignored_storage_settings(storage: StorageConfig) -> list[str]:
    """Return the names of the settings in a database or Consul stanza that have no effect."""
    return list_ignored_settings(_PARAMETERS.get(storage.type, {}), storage.settings)


def describe_missing_credentials(storage: StorageConfig) -> str:
    """Return an error message if a database storage lacks a required setting, or else an empty string."""
    for name, variable in DATABASE_CREDENTIAL_VARIABLES.get(storage.type, {}).items():
        if not storage.settings.get(name):
            return f"'{name}' must be set in the stanza or with VAULT_{variable}"
    return ""


def parse_retry_join(text: str) -> tuple[RetryJoin, ...]:
    """Parse `VAULT_RAFT_RETRY_JOIN`, a JSON list of objects. Raises HCLError."""
    tree = parse(f'{{"retry_join": {text}}}', has_secrets=True)
    value = tree.find("retry_join")
    return () if value is None else _decode_retry_join(value, NoticeCollector("VAULT_RAFT_RETRY_JOIN"))


def _decode_retry_join(value: Value, collector: NoticeCollector) -> tuple[RetryJoin, ...]:
    join_targets = []
    readers = build_dataclass_readers(RetryJoin)
    for element in value.items if isinstance(value, ListValue) else (value,):
        if values.is_null(element):
            continue
        if not isinstance(element, ObjectValue):
            raise HCLError(element.position, "retry_join must be a block")
        if not all(values.is_null(item.value) for item in element.items):  # templates write `{}` for a single node
            join_targets.append(RetryJoin(**decode_block(readers, element, collector)))
    return tuple(join_targets)
