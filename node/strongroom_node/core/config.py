"""The part of the server's configuration that the core needs."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from strongroom_node.ha.autopilot import UPDATE_INTERVAL_SECONDS
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary
from strongroom_node.sdk.internal.trash import UNDO_WINDOW_SECONDS_DEFAULT
from strongroom_storage.entry import VALUE_BYTES_MAX

SYSTEM_TTL_SECONDS: Final = 768 * 3600.0
"""32 days: Vault's default for default_lease_ttl and max_lease_ttl."""


@dataclass(frozen=True, slots=True)
class CoreConfig:
    """Settings of the core. Durations are seconds."""

    default_lease_ttl: float = SYSTEM_TTL_SECONDS
    max_lease_ttl: float = SYSTEM_TTL_SECONDS
    cluster_name: str = ""
    api_addr: str = ""
    cluster_addr: str = ""
    storage_type: str = "inmem"
    raw_endpoint: bool = False
    user_lockout: dict[str, Any] = field(default_factory=dict)
    sanitized: dict[str, Any] = field(default_factory=dict)
    """The full configuration without its secrets."""
    dev_root_token: str = field(default="", repr=False)
    dev_kv_version: str = "2"
    autopilot_seconds: float = UPDATE_INTERVAL_SECONDS
    """The interval between autopilot's health checks: `autopilot_update_interval`."""
    retry_join: tuple[JoinTarget, ...] = ()
    joins_as_non_voter: bool = False
    snapshot_dirs: tuple[str, ...] = ()
    data_directory: Path | None = None
    """The node's data directory; None if it stores no files."""
    tracks_usage: bool = True
    undo_window: float = UNDO_WINDOW_SECONDS_DEFAULT
    """How long deleted KV v2 secrets, mounts and namespaces can still be restored."""
    plugin_settings: HostSettings = field(default_factory=HostSettings)
    pkcs11_libraries: dict[str, str] = field(default_factory=dict)
    declared_plugins: tuple[PluginBinary, ...] = ()
    """The plugins to register, as the configuration declared them at startup."""
    entry_bytes_max: int = VALUE_BYTES_MAX
    """The largest KV secret that a client may write: `max_entry_size`."""
    cache_bytes: int = 0
    """The memory for the caches of each process. With 0, each cache has only its own limit."""
