"""The complete server configuration as a frozen value."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_cluster.formats import PREVIOUS_FORMAT, PREVIOUS_RELEASE
from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.config import values
from strongroom_node.config.addresses import split_address
from strongroom_node.config.decode import build_dataclass_readers, setting
from strongroom_node.config.initialize.stanza import SelfInitRequest
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.config.storage import StorageConfig
from strongroom_node.config.telemetry import TelemetryConfig
from strongroom_node.hcl import HCLError, Literal, Value
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.internal.trash import UNDO_WINDOW_SECONDS_DEFAULT
from strongroom_node.telemetry.log import parse_level

LEASE_TTL_SECONDS_DEFAULT: Final = 2_764_800.0
"""The built-in value of `default_lease_ttl` and `max_lease_ttl`: 768 hours, as in Vault."""

WORKERS_MAX: Final = 64

MEMORY_LIMIT_BYTES_MIN: Final = 256 << 20
"""The smallest `memory_limit`: the core process needs 100 MiB, and more for its caches and requests."""


def _parse_log_level(name: str, value: Value) -> str:
    level = parse_level(values.read_string(name, value) or "info")
    if level is None:
        raise HCLError(value.position, f"{name} must be trace, debug, info, warn or error")
    return level


def _parse_log_format(name: str, value: Value) -> str:
    format_name = values.read_string(name, value).strip().lower()
    if format_name not in ("", "standard", "json"):
        raise HCLError(value.position, f"{name} must be standard or json")
    return format_name or "standard"


def _parse_format_limit(name: str, value: Value) -> int:
    limit = values.read_integer(name, value)
    if limit < PREVIOUS_FORMAT:
        raise HCLError(
            value.position,
            f"{name} = {limit} cannot be kept, because this version writes storage format {PREVIOUS_FORMAT}. Remove the"
            f" setting from all nodes, which gives up a rollback to releases before {PREVIOUS_RELEASE}",
        )
    return limit


def _parse_libraries(name: str, value: Value) -> Mapping[str, str]:
    libraries = values.read_mapping(name, value)
    if not all(isinstance(path, str) and path.startswith("/") for path in libraries.values()):
        raise HCLError(value.position, f"{name} must map names to absolute paths")
    return libraries


def _parse_memory_limit(name: str, value: Value) -> int:
    """Parse a size. A small one is rejected, because its unit was probably left out."""
    size_bytes = values.read_size(name, value)
    if size_bytes and size_bytes < MEMORY_LIMIT_BYTES_MIN:
        raise HCLError(value.position, f'{name} must be 0 or at least "{MEMORY_LIMIT_BYTES_MIN >> 20}MiB"')
    return size_bytes


def _parse_workers(name: str, value: Value) -> int:
    """Parse the number of workers; `auto` becomes -1."""
    if isinstance(value, Literal) and value.text.lower() == "auto":
        return -1
    count = values.read_integer(name, value)
    if not 0 <= count <= WORKERS_MAX:
        raise HCLError(value.position, f"{name} must be auto or a number from 0 to {WORKERS_MAX}")
    return count


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """The configuration of a server. Durations are in seconds; an empty string means unset."""

    storage: StorageConfig | None = None
    ha_storage: StorageConfig | None = None
    listeners: tuple[ListenerConfig, ...] = ()
    seals: tuple[SealConfig, ...] = ()
    audit_devices: tuple[DeviceDeclaration, ...] = ()
    plugins: tuple[PluginBinary, ...] = ()
    initialize: tuple[SelfInitRequest, ...] = ()
    """The requests of all `initialize` stanzas, in order."""
    telemetry: TelemetryConfig = field(default_factory=TelemetryConfig)
    user_lockout: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """Vault's lockout settings, keyed by `all`, `userpass`, `ldap` or `approle`. Durations are in seconds."""
    service_registration: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)

    api_addr: str = setting(values.read_string, "", aliases=("redirect_addr", "advertise_addr"))
    """The URL at which clients and other nodes reach this node's API. It may be an address template."""
    cluster_addr: str = setting(values.read_string, "")
    """The URL at which other nodes reach this node's cluster port. Raft storage requires it."""
    cluster_name: str = setting(values.read_string, "")
    """The name that status responses report. It is stored at initialization; without it, one is generated."""
    cluster_cipher_suites: str = setting(values.read_string, "")
    disable_clustering: bool = setting(values.read_boolean, default=False)
    disable_standby_reads: bool = setting(values.read_boolean, default=False)

    ui: bool = setting(values.read_boolean, default=False)
    """Serve the web UI and this manual below `/ui/`."""
    disable_ui_session_storage: bool = setting(values.read_boolean, default=False)
    """Keep the web UI's token out of the browser's `sessionStorage`, so that a reload needs a new login."""
    default_lease_ttl: float = setting(values.read_duration, LEASE_TTL_SECONDS_DEFAULT)
    """The TTL of tokens and leases, unless their mount or role sets one. At most `max_lease_ttl`."""
    max_lease_ttl: float = setting(values.read_duration, LEASE_TTL_SECONDS_DEFAULT)
    """The maximum TTL of tokens and leases, including renewals, unless their mount sets another."""
    default_max_request_duration: float = setting(values.read_duration, 90.0)
    """The time limit of a request, unless its listener sets `max_request_duration`."""
    cache_size: int = setting(values.read_integer, 131_072)
    disable_cache: bool = setting(values.read_boolean, default=False)
    disable_mlock: bool = setting(values.read_boolean, default=False)
    """Do not lock the server's memory; keys may then be swapped to disk. Without this setting, the server exits if it
    cannot lock its memory and swap is on."""
    disable_printable_check: bool = setting(values.read_boolean, default=False)
    enable_multiseal: bool = setting(values.read_boolean, default=False)
    """Allow up to five enabled seals, of which any one unseals."""
    max_storage_format: int | None = setting(_parse_format_limit, None)
    disable_sealwrap: bool = setting(values.read_boolean, default=False)
    disable_indexing: bool = setting(values.read_boolean, default=False)
    disable_performance_standby: bool = setting(values.read_boolean, default=False)
    disable_sentinel_trace: bool = setting(values.read_boolean, default=False)
    disable_sscts: bool = setting(values.read_boolean, default=False, aliases=("disable_ssct_tokens",))
    disable_usage_tracking: bool = setting(values.read_boolean, default=False)
    """Stop counting requests for the usage counters. Set it on every node."""
    raw_storage_endpoint: bool = setting(values.read_boolean, default=False)
    """Enable `sys/raw`, with which a token that has `sudo` on it reads and writes decrypted records."""
    introspection_endpoint: bool = setting(values.read_boolean, default=False)
    enable_response_header_hostname: bool = setting(values.read_boolean, default=False)
    """Add `X-Vault-Hostname` to responses."""
    enable_response_header_raft_node_id: bool = setting(values.read_boolean, default=False)
    """Add `X-Vault-Raft-Node-ID` to responses."""
    enable_unauthenticated_access: tuple[str, ...] = setting(values.read_strings, ())
    """Which of `rekey`, `generate-root` and `generate-operation-token` need no token. SIGHUP reloads it."""
    imprecise_lease_role_tracking: bool = setting(values.read_boolean, default=False)
    remove_irrevocable_lease_after: float = setting(values.read_duration, 0.0)
    detect_deadlocks: str = setting(values.read_string, "")
    experiments: tuple[str, ...] = setting(values.read_strings, ())

    log_level: str = setting(_parse_log_level, "info")
    """The least severe level that is logged. SIGHUP reloads it."""
    log_format: str = setting(_parse_log_format, "standard")
    """The format of log lines."""
    log_file: str = setting(values.read_string, "")
    """A file that also receives the log. A path that ends with `/` gets `vault.log`."""
    log_rotate_bytes: int = setting(values.read_size, 0)
    """Rotate `log_file` at this size; 0 disables the limit."""
    log_rotate_duration: float = setting(values.read_duration, 86_400.0)
    """Rotate `log_file` at this age; 0 disables the limit."""
    log_rotate_max_files: int = setting(values.read_integer, 0)
    """The number of rotated files to keep; 0 keeps all, and -1 none."""
    log_requests_level: str = setting(values.read_string, "")
    pid_file: str = setting(values.read_string, "")
    """A file that holds the process ID while the server runs."""
    enable_post_unseal_trace: bool = setting(values.read_boolean, default=False)
    post_unseal_trace_directory: str = setting(values.read_string, "")

    plugin_directory: str = setting(values.read_string, "")
    """The directory of the plugin binaries that may be registered; without it, none can."""
    plugin_tmpdir: str = setting(values.read_string, "")
    """The directory for the plugins' sockets, instead of the system's temporary directory."""
    plugin_file_uid: int = setting(values.read_integer, 0)
    """A UID that may own plugin files, besides the server's. Setting it or `plugin_file_permissions` enables the
    checks of owner and mode."""
    plugin_file_permissions: int = setting(values.read_file_mode, 0)
    """A plugin file or directory that is group- or world-writable is rejected unless it has exactly this mode."""
    plugin_auto_download: bool = setting(values.read_boolean, default=False)
    plugin_auto_register: bool = setting(values.read_boolean, default=False)
    """Register the plugins of the `plugin` stanzas."""
    plugin_download_behavior: str = setting(values.read_string, "")
    plugin_download_max_size: int = setting(values.read_size, 0)

    pkcs11_libraries: Mapping[str, str] = setting(_parse_libraries, {})
    """The absolute paths of the PKCS#11 libraries that external keys may use, by name."""

    unsafe_allow_api_audit_creation: bool = setting(values.read_boolean, default=True)
    """Allow the API to enable audit devices; files must be under `audit_file_dirs`. OpenBao's default is false."""
    allow_audit_log_prefixing: bool = setting(values.read_boolean, default=False)
    """Allow audit devices to have the option `prefix`."""
    audit_file_dirs: tuple[str, ...] = setting(values.read_strings, ())
    """The directories in which the API may enable file audit devices. By default, they are the directory of `log_file`,
    `/vault/logs`, `/vault/audit` and `/var/log`."""
    snapshot_dirs: tuple[str, ...] = setting(values.read_strings, ())
    """Directories allowed for automated snapshots, in addition to `snapshots` in the storage directory."""
    undo_window: float = setting(values.read_duration, UNDO_WINDOW_SECONDS_DEFAULT)
    """How long a deleted KV v2 secret, transit key, mount or namespace stays in the trash; 0 erases it at once."""
    unsafe_cross_namespace_identity: bool = setting(values.read_boolean, default=False)
    unsafe_relative_paths: bool = setting(values.read_boolean, default=False)
    allow_unauthenticated_workflows: bool = setting(values.read_boolean, default=False)
    administrative_namespace_path: str = setting(values.read_string, "")
    license_path: str = setting(values.read_string, "")
    memory_limit: int = setting(_parse_memory_limit, 0)
    """Size caches and workers for less memory than the cgroup or machine has."""
    workers: int = setting(_parse_workers, -1)
    """The number of additional processes that serve reads. `auto` starts them on demand: at most one for each core
    after the first, up to seven, and none on two cores."""


SCALARS: Final[Mapping[str, tuple[str, Callable[[str, Value], Any]]]] = build_dataclass_readers(ServerConfig)
"""Parsers for the top-level keys that are not blocks.

Do not rename it: `tests/support/suites/interfaces.py` imports it from each release to list that release's settings.
"""


def build_dev_config(address: str = "127.0.0.1:8200") -> ServerConfig:
    """Return the configuration of `server -dev`: in-memory storage and one listener without TLS."""
    host, port = split_address(address)
    url_host = f"[{host}]" if ":" in host else host
    listener = ListenerConfig(
        address=f"{url_host}:{port}",
        cluster_address=f"{url_host}:{port + 1}",
        tls_disable=True,
        sanitized={"address": f"{url_host}:{port}", "tls_disable": True},
    )
    return ServerConfig(
        storage=StorageConfig("inmem"),
        listeners=(listener,),
        disable_mlock=True,
        ui=True,
        telemetry=TelemetryConfig(disable_hostname=True),
    )
