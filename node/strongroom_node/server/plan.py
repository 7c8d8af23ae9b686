"""Resolution of flags and configuration files into a server's settings. Reads files but changes nothing."""

import hashlib
import re
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.config.addresses import AddressInvalid
from strongroom_node.config.environment import parse_value
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.load import LoadedConfig, load_config
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.sanitize import sanitize_config
from strongroom_node.config.schema import SCALARS, ServerConfig, build_dev_config
from strongroom_node.core.config import CoreConfig
from strongroom_node.ha.autopilot import UPDATE_INTERVAL_SECONDS
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary
from strongroom_node.server.tls_usage import check_tls_is_used
from strongroom_node.storages import registry as storages
from strongroom_node.storages.raft_settings import build_join_targets, extract_dial_address
from strongroom_node.telemetry.log import LogSettings
from strongroom_storage.entry import VALUE_BYTES_MAX

AUDIT_DIRECTORIES = (Path("/vault/logs"), Path("/vault/audit"), Path("/var/log"))
"""Default directories allowed for audit files, in addition to the directory of the server's own log."""

WILDCARD_HOSTS = ("", "0.0.0.0", "::")  # noqa: S104 -- only compared, never bound
"""Hosts that mean all interfaces, and therefore cannot be advertised."""


@dataclass(frozen=True, slots=True)
class ServerPlan:
    """The settings that a server runs with.

    `config` is the validated configuration with the flags applied. `loaded` is the configuration before the flags were
    applied, with the notices from loading it.
    """

    config: ServerConfig
    loaded: LoadedConfig


def load_server_plan(options: ServerOptions, environ: Mapping[str, str], *, is_reload: bool = False) -> ServerPlan:
    """Load the configuration and apply the flags. Raises ConfigInvalid with file, line and column."""
    try:
        base = build_dev_config(options.dev_listen_address) if options.dev else None
    except AddressInvalid as error:
        raise ConfigInvalid(f"-dev-listen-address: {error}") from None
    loaded_config = load_config(
        options.config_paths, environ, base, is_reload=is_reload, storage_types=storages.BUILTIN
    )
    flags = {
        "log_file": options.log_file,
        "log_format": options.log_format,
        "log_level": "" if is_reload and "log_level" in loaded_config.locations else options.log_level,
        "log_rotate_bytes": options.log_rotate_bytes,
        "log_rotate_duration": options.log_rotate_interval_seconds,
        "log_rotate_max_files": options.log_rotate_files_max,
    }
    changes = {
        name: parse_value(f"-{name.replace('_', '-')}", str(value), SCALARS[name][1])
        for name, value in flags.items()
        if value
    }
    config = replace(loaded_config.config, **changes)
    check_tls_is_used(config, environ)
    return ServerPlan(_fill_advertised_addresses(_assign_certificate_files(config)), loaded_config)


def _assign_certificate_files(config: ServerConfig) -> ServerConfig:
    """Set the file in which each `tls_pki_path` or ACME listener caches its certificate, for use while sealed."""
    directory = get_storage_directory(config)
    listeners = []
    for listener in config.listeners:
        file = ""
        if listener.tls_pki_path and not listener.tls_disable:
            if directory is None:
                raise ConfigInvalid(f"listener {listener.address}: tls_pki_path requires a storage backend with a path")
            file = str(directory / f"listener-{re.sub(r'[^0-9A-Za-z.]+', '-', listener.address).strip('-')}.pem")
        elif listener.uses_acme:
            file = str(_choose_acme_file(listener, directory))
        listeners.append(replace(listener, tls_cert_file=file, tls_key_file=file) if file else listener)
    return replace(config, listeners=tuple(listeners))


def _choose_acme_file(listener: ListenerConfig, data_directory: Path | None) -> Path:
    """Name the file after what is ordered, so that neither a second listener nor a new address causes an order."""
    directory = Path(listener.tls_acme_cache_path) if listener.tls_acme_cache_path else data_directory
    if directory is None:
        raise ConfigInvalid(f"listener {listener.address}: set tls_acme_cache_path, because the storage has no path")
    order = " ".join((listener.tls_acme_ca_directory, listener.tls_acme_key_type or "p256", *listener.acme_names))
    return directory / f"acme-{hashlib.sha256(order.encode()).hexdigest()[:16]}.pem"


def _fill_advertised_addresses(config: ServerConfig) -> ServerConfig:
    """Default `api_addr` and `cluster_addr` to the first TCP listener's addresses, unless it binds all interfaces."""
    first_listener = next((listener for listener in config.listeners if listener.type == "tcp"), None)
    if first_listener is None or first_listener.host in WILDCARD_HOSTS:
        return config
    scheme = "http" if first_listener.tls_disable else "https"
    cluster_address = first_listener.cluster_address
    if cluster_address.startswith(":"):  # peers cannot dial an empty host
        cluster_address = first_listener.address.rpartition(":")[0] + cluster_address
    return replace(
        config,
        api_addr=config.api_addr or f"{scheme}://{first_listener.address}",
        cluster_addr=config.cluster_addr or f"https://{cluster_address}",
    )


def build_log_settings(config: ServerConfig) -> LogSettings:
    """Build the log settings."""
    return LogSettings(
        level=config.log_level,
        format=config.log_format,
        file=config.log_file,
        rotate_bytes=config.log_rotate_bytes,
        rotate_interval_seconds=config.log_rotate_duration,
        rotate_files_max=config.log_rotate_max_files,
    )


def get_storage_directory(config: ServerConfig) -> Path | None:
    """Return the node's data directory, or None if its storage has none."""
    storage = config.storage
    return None if storage is None or not storage.path else Path(storage.path)


def build_audit_restrictions(config: ServerConfig, options: ServerOptions) -> DeviceRestrictions:
    """Return the audit devices of the configuration files, and the restrictions on devices enabled through the API."""
    directories = [Path(directory) for directory in config.audit_file_dirs]
    if not directories:
        log_directories = [Path(config.log_file).absolute().parent] if config.log_file else []
        directories = [*log_directories, *AUDIT_DIRECTORIES, *([Path(tempfile.gettempdir())] if options.dev else [])]
    return DeviceRestrictions(
        AllowedDirectories(tuple(directory for directory in directories if directory.is_absolute())),
        allows_api_creation=config.unsafe_allow_api_audit_creation,
        allows_prefix=config.allow_audit_log_prefixing,
        declared=config.audit_devices,
    )


def select_plugins_to_register(config: ServerConfig) -> tuple[PluginBinary, ...]:
    """Return the plugins of the `plugin` stanzas, if `plugin_auto_register` is set."""
    return config.plugins if config.plugin_auto_register else ()


def build_core_config(config: ServerConfig, options: ServerOptions, root_token: str) -> CoreConfig:
    """Build the core's configuration. `root_token` is empty except for a dev server. Raises ConfigInvalid."""
    raft = config.storage.raft if config.storage is not None else None
    plugin_directory = (options.dev and options.dev_plugin_dir) or config.plugin_directory
    return CoreConfig(
        default_lease_ttl=config.default_lease_ttl,
        max_lease_ttl=config.max_lease_ttl,
        cluster_name=config.cluster_name,
        api_addr=config.api_addr,
        # The cluster port always uses TLS.
        cluster_addr=config.cluster_addr and f"https://{extract_dial_address(config.cluster_addr)}",
        storage_type=config.storage.type if config.storage is not None else "inmem",
        raw_endpoint=config.raw_storage_endpoint,
        user_lockout={kind: dict(settings) for kind, settings in config.user_lockout.items()},
        sanitized=sanitize_config(config),
        dev_root_token=root_token,
        dev_kv_version="1" if options.dev_kv_v1 else "2",
        autopilot_seconds=(raft.autopilot_update_interval if raft is not None else 0) or UPDATE_INTERVAL_SECONDS,
        retry_join=build_join_targets(raft),
        joins_as_non_voter=raft is not None and raft.retry_join_as_non_voter,
        snapshot_dirs=config.snapshot_dirs,
        undo_window=config.undo_window,
        entry_bytes_max=raft.max_entry_size if raft is not None and raft.max_entry_size > 0 else VALUE_BYTES_MAX,
        data_directory=get_storage_directory(config),
        tracks_usage=not config.disable_usage_tracking,
        pkcs11_libraries=dict(config.pkcs11_libraries),
        declared_plugins=select_plugins_to_register(config),
        plugin_settings=HostSettings(
            directory=plugin_directory and str(Path(plugin_directory).absolute()),
            tmpdir=config.plugin_tmpdir,
            file_uid=config.plugin_file_uid,
            file_permissions=config.plugin_file_permissions,
        ),
    )
