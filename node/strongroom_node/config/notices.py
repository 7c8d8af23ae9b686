"""Notices about settings that have no effect, or an effect that the operator may not expect."""

from collections.abc import Iterator, Mapping
from dataclasses import fields
from typing import Any, Final

from strongroom_client.common.paths import is_directory
from strongroom_node.config import availability
from strongroom_node.config.addresses import is_remote_http_url
from strongroom_node.config.availability import find_replacement
from strongroom_node.config.cipher_suites import TLS_13_SUITES
from strongroom_node.config.listener import ListenerConfig, iter_certificate_header_warnings
from strongroom_node.config.report import ConfigNotice, SourceLocation
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.config.storage import (
    DATABASE_CREDENTIAL_VARIABLES,
    LEGACY_SETTINGS,
    StorageConfig,
    list_ignored_storage_settings,
)
from strongroom_node.ha.join.queries import list_auto_join_warnings
from strongroom_storage.entry import TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX
from strongroom_storage.seal.shares import KEY_BYTES

_RECORD_LIMIT: Final = f"a record of up to {VALUE_BYTES_MAX} bytes is stored, and a larger one is rejected"
_FIXED_RAFT_LIMITS: Final = {
    "max_mount_and_namespace_table_entry_size": _RECORD_LIMIT,
    "max_transaction_size": (
        f"a transaction of up to {TRANSACTION_BYTES_MAX} bytes is stored, and a larger one is rejected"
    ),
}
"""What is enforced instead of each size limit. The server sizes its own records and batches by the fixed limits."""


def collect_notices(config: ServerConfig, locations: Mapping[str, SourceLocation]) -> list[ConfigNotice]:
    """Return all notices about a configuration. `locations` holds the locations of the explicit settings."""
    return [
        *_report_ignored_top_level(config, locations),
        *_report_ignored_in_stanzas(config),
        *_report_missing_plugin_directory(config, locations),
        *_report_risky_settings(config, locations),
        *(ConfigNotice(text) for listener in config.listeners for text in iter_certificate_header_warnings(listener)),
        *report_storage_settings(config.storage),
        *_report_ignored_in_ha_storage(config),
        *_report_ignored_in_auto_join(config.storage),
    ]


def _report_ignored(name: str, stanza: str, location: SourceLocation | None = None) -> ConfigNotice:
    return ConfigNotice(f"{name} of {stanza} has no effect in this version", location, find_replacement(name))


def _report_ignored_top_level(config: ServerConfig, locations: Mapping[str, SourceLocation]) -> Iterator[ConfigNotice]:
    if config.ha_storage is not None and not _provides_ha_lock(config):
        location = config.ha_storage.location
        yield ConfigNotice(f'ha_storage "{config.ha_storage.type}" is not available in this version', location)
    if config.plugins and not config.plugin_auto_register:
        yield ConfigNotice("plugin stanzas have no effect without plugin_auto_register", locations.get("plugin"))
    elif config.plugins and not config.plugin_directory:
        yield ConfigNotice("plugin stanzas cannot run without plugin_directory", locations.get("plugin"))
    for name, location in locations.items():
        if name in availability.IGNORED_BLOCKS:
            yield ConfigNotice(
                f"{name} is ignored: it is not available in this version", location, find_replacement(name)
            )
        elif name == "cluster_cipher_suites":
            yield from _report_cluster_cipher_suites(config.cluster_cipher_suites, location)
        elif name in availability.IGNORED_SETTINGS and getattr(config, name) not in (False, "", 0, (), {}, None):
            yield ConfigNotice(f"{name} has no effect in this version", location, find_replacement(name))


def _report_cluster_cipher_suites(text: str, location: SourceLocation) -> Iterator[ConfigNotice]:
    """Warn unless the setting allows every suite that the cluster port can negotiate."""
    allowed_suites = {name.strip() for name in text.split(",")}
    if text not in {"", "tls12", "tls13"} and not allowed_suites >= TLS_13_SUITES:
        yield ConfigNotice(
            "cluster_cipher_suites has no effect in this version: the cluster port accepts only TLS 1.3, with any of "
            + ", ".join(sorted(TLS_13_SUITES)),
            location,
        )


def _report_ignored_in_auto_join(storage: StorageConfig | None) -> Iterator[ConfigNotice]:
    if storage is not None and storage.raft is not None:
        for join in storage.raft.retry_join:
            yield from (ConfigNotice(text, storage.location) for text in list_auto_join_warnings(join.auto_join))


def _report_missing_plugin_directory(
    config: ServerConfig, locations: Mapping[str, SourceLocation]
) -> Iterator[ConfigNotice]:
    if config.plugin_directory and not is_directory(config.plugin_directory, on_error=False):
        yield ConfigNotice(
            "plugin_directory is not a directory, so no plugin can run", locations.get("plugin_directory")
        )


def _provides_ha_lock(config: ServerConfig) -> bool:
    """Return whether `ha_storage` provides the HA lock. With other storage types, the nodes elect a leader directly."""
    storage, ha_storage = config.storage, config.ha_storage
    return (
        storage is not None
        and ha_storage is not None
        and storage.type in DATABASE_CREDENTIAL_VARIABLES
        and ha_storage.type == "consul"
    )


def _report_ignored_in_ha_storage(config: ServerConfig) -> Iterator[ConfigNotice]:
    ha_storage = config.ha_storage
    if ha_storage is None or not _provides_ha_lock(config):
        return
    # Settings such as `api_addr` take effect in `storage`, but not in `ha_storage`. The Consul service settings have
    # no effect here either, because only `service_registration` registers a service.
    prefixes = (*LEGACY_SETTINGS, "service", "check_timeout")
    misplaced_names = [name for name, value in ha_storage.settings.items() if value and name.startswith(prefixes)]
    for name in (*list_ignored_storage_settings(ha_storage), *misplaced_names):
        yield _report_ignored(name, f'ha_storage "{ha_storage.type}"', ha_storage.location)


def _report_ignored_in_stanzas(config: ServerConfig) -> Iterator[ConfigNotice]:
    for listener in config.listeners:
        for name in _list_non_default_fields(listener, availability.IGNORED_LISTENER_PREFIXES):
            yield _report_ignored(name, f"the listener on {listener.address}")
        yield from _report_unused_acme_settings(listener)
        if listener.profiling.unauthenticated_pprof_access:
            yield _report_ignored("profiling", f"the listener on {listener.address}")
    for name in _list_non_default_fields(config.telemetry, availability.IGNORED_TELEMETRY_PREFIXES):
        yield _report_ignored(name, "telemetry")
    if config.storage is not None and config.storage.raft is not None:
        location = config.storage.location
        for name in _list_non_default_fields(config.storage.raft, availability.IGNORED_RAFT_PREFIXES):
            limit = f": {_FIXED_RAFT_LIMITS[name]}" if name in _FIXED_RAFT_LIMITS else ""
            yield ConfigNotice(
                f'{name} of storage "raft" has no effect in this version{limit}', location, find_replacement(name)
            )
        if (entry_bytes_max := config.storage.raft.max_entry_size) not in {0, VALUE_BYTES_MAX}:
            effect = "limits only KV secrets, and otherwise" if entry_bytes_max < VALUE_BYTES_MAX else "is capped:"
            yield ConfigNotice(f'max_entry_size of storage "raft" {effect} {_RECORD_LIMIT}', location)


def _report_unused_acme_settings(listener: ListenerConfig) -> Iterator[ConfigNotice]:
    if listener.uses_acme:
        return
    if listener.type != "tcp" or listener.tls_disable:
        reason = "it has no TLS"
    else:
        reason = f"{'tls_pki_path' if listener.tls_pki_path else 'tls_cert_file'} takes precedence"
    for name in _list_non_default_fields(listener, ("tls_acme_",)):
        if not name.startswith(availability.IGNORED_LISTENER_PREFIXES):
            yield ConfigNotice(f"{name} of the listener on {listener.address} has no effect, because {reason}")


def _report_risky_settings(config: ServerConfig, locations: Mapping[str, SourceLocation]) -> Iterator[ConfigNotice]:
    if config.storage is not None and config.storage.type == "inmem" and config.storage.location is not None:
        yield ConfigNotice(
            'storage "inmem" is not persistent: all data is lost when the server stops', config.storage.location
        )
    if config.storage is not None and config.storage.type == "raft" and not config.cluster_addr:
        yield ConfigNotice('cluster_addr should be set with storage "raft"', config.storage.location)
    for seal in config.seals:
        if seal.type == "transit":
            yield from _report_transit_risks(seal)
        elif seal.type == "static":
            yield from _report_static_key_paths(seal)
    if config.raw_storage_endpoint:
        yield ConfigNotice(
            "raw_storage_endpoint exposes sys/raw to every token with sudo on it", locations.get("raw_storage_endpoint")
        )
    for listener in config.listeners:
        if listener.type == "tcp" and listener.tls_disable and listener.host not in ("127.0.0.1", "::1", "localhost"):
            yield ConfigNotice(
                f"the listener on {listener.address} has TLS disabled: tokens and secrets are sent in plaintext"
            )
        if listener.tls_min_version in ("tls10", "tls11"):
            yield ConfigNotice(
                f"tls_min_version of the listener on {listener.address} allows versions known to be weak"
            )


def report_storage_settings(storage: StorageConfig | None) -> Iterator[ConfigNotice]:
    """Report the ignored settings of a storage, and a MySQL connection without TLS."""
    if storage is None:
        return
    settings = storage.settings
    location = storage.location
    stanza = f'storage "{storage.type}"'
    for name in list_ignored_storage_settings(storage):
        yield _report_ignored(name, stanza, location)
    if settings.get("disable_clustering"):
        yield _report_ignored("disable_clustering", stanza, location)
    if storage.type in DATABASE_CREDENTIAL_VARIABLES and settings.get("ha_enabled") is False:
        yield ConfigNotice(f"ha_enabled of {stanza} has no effect: the nodes always elect a leader", location)
    if storage.type == "mysql" and not settings.get("tls_ca_file") and not settings.get("plaintext_connection_allowed"):
        yield ConfigNotice(
            'storage "mysql" connects without TLS: set tls_ca_file, or plaintext_connection_allowed to accept that',
            location,
        )


def _report_transit_risks(seal: SealConfig) -> Iterator[ConfigNotice]:
    if is_remote_http_url(str(seal.settings.get("address", ""))):
        yield ConfigNotice('seal "transit" connects without TLS: its token is sent in plaintext', seal.location)
    if str(seal.settings.get("tls_skip_verify", "")).lower() in ("true", "1", "t", "yes", "on"):
        yield ConfigNotice(
            'seal "transit" skips TLS verification: any server at that address receives the token', seal.location
        )


def _report_static_key_paths(seal: SealConfig) -> Iterator[ConfigNotice]:
    """Warn about a 32-byte key that looks like a path. The seal rejects it if such a file exists."""
    for name in ("current_key", "previous_key"):
        value = str(seal.settings.get(name, ""))
        if len(value.encode()) == KEY_BYTES and value.startswith(("/", "./", "../", "~/")):
            text = (
                f'seal "static": {name} looks like a path, but is used as a literal key; for a file, use file:///PATH'
            )
            yield ConfigNotice(text, seal.location)


def _list_non_default_fields(stanza: Any, prefixes: tuple[str, ...]) -> list[str]:
    """Return the names of the fields that start with one of the prefixes and differ from their defaults."""
    return [
        declaration.name
        for declaration in fields(stanza)
        if declaration.name.startswith(prefixes) and getattr(stanza, declaration.name) != declaration.default
    ]
