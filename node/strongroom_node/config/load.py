"""Loading of a `ServerConfig`: merge the sources in order, apply the environment, then validate."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.config import availability, values
from strongroom_node.config.addresses import AddressInvalid, expand_template
from strongroom_node.config.audit import check_audit_devices, decode_audit_devices
from strongroom_node.config.decode import Parameter, build_parameter_readers, decode_block, iter_stanzas
from strongroom_node.config.default_directory import apply_default_storage_path
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.initialize.stanza import SelfInitRequest, decode_initialize
from strongroom_node.config.listener import ListenerConfig, decode_listener
from strongroom_node.config.notices import collect_notices
from strongroom_node.config.plugins import decode_plugin
from strongroom_node.config.registration import decode_registration
from strongroom_node.config.report import ConfigInvalid, ConfigNotice, NoticeCollector, SourceLocation
from strongroom_node.config.schema import LEASE_TTL_SECONDS_DEFAULT, SCALARS, ServerConfig
from strongroom_node.config.seal import KNOWN_SEAL_TYPES, SealConfig, decode_seal
from strongroom_node.config.sources import ConfigSource, read_sources
from strongroom_node.config.storage import StorageConfig, decode_storage, describe_missing_credentials
from strongroom_node.config.telemetry import decode_telemetry
from strongroom_node.hcl import Block, HCLError, ObjectValue
from strongroom_node.plugin_host.binary import PluginBinary

LISTENERS_MAX: Final = 64
SEALS_MAX: Final = 8
ENABLED_SEALS_MAX: Final = 5

_STORAGE_STANZA_ALIASES: Final = {
    "storage": "storage",
    "backend": "storage",
    "ha_storage": "ha_storage",
    "ha_backend": "ha_storage",
}
_BLOCK_NAMES: Final = frozenset(
    {
        *_STORAGE_STANZA_ALIASES,
        "audit",
        "listener",
        "initialize",
        "plugin",
        "seal",
        "telemetry",
        "service_registration",
        "user_lockout",
        *availability.IGNORED_BLOCKS,
    }
)
_LOCKOUT_PARAMETERS: Final = {
    "lockout_threshold": Parameter(
        values.read_integer, "The number of failed logins that lock a user out; 5 by default."
    ),
    "lockout_duration": Parameter(values.read_duration, "How long a user stays locked out; 15m by default."),
    "lockout_counter_reset": Parameter(
        values.read_duration, "The time without a failed login after which the count restarts; 15m by default."
    ),
    "disable_lockout": Parameter(values.read_boolean, "Disable user lockout."),
}


@dataclass(frozen=True, slots=True)
class LoadedConfig:
    """A loaded configuration with its notices for the operator."""

    config: ServerConfig
    notices: tuple[ConfigNotice, ...]
    locations: Mapping[str, SourceLocation]
    """The source location of each top-level setting that was specified."""


@dataclass(slots=True)
class _MergedSettings:
    """The merged settings of the sources read so far."""

    scalars: dict[str, Any] = field(default_factory=dict)
    listeners: list[tuple[ListenerConfig, SourceLocation]] = field(default_factory=list)
    seals: list[SealConfig] = field(default_factory=list)
    audit_devices: list[DeviceDeclaration] = field(default_factory=list)
    plugins: dict[tuple[str, str, str], PluginBinary] = field(default_factory=dict)
    initialize: list[SelfInitRequest] = field(default_factory=list)
    lockout: dict[str, dict[str, Any]] = field(default_factory=dict)
    registrations: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    locations: dict[str, SourceLocation] = field(default_factory=dict)
    notices: list[ConfigNotice] = field(default_factory=list)


def load_config(
    paths: Sequence[str | Path],
    environ: Mapping[str, str],
    base: ServerConfig | None = None,
    *,
    is_reload: bool = False,
    storage_types: Collection[str] | None = None,
) -> LoadedConfig:
    """Load files, directories and the environment, on top of `base` (the dev server's configuration) if provided.

    On a reload, the log level in the files takes precedence over the environment, as in Vault; otherwise it could not
    be changed on a running server. If `storage_types` is set, it lists the allowed storage types. Raises ConfigInvalid.
    """
    sources = read_sources(paths, environ)
    try:
        return merge_sources(sources, environ, base, is_reload=is_reload, storage_types=storage_types)
    except OSError as error:  # a setting names a path below a directory that this user cannot search
        raise ConfigInvalid(f"{error.filename}: {error.strerror}") from None


def load_seal_stanzas(paths: Sequence[str | Path], environ: Mapping[str, str]) -> tuple[SealConfig, ...]:
    """Load only the seals of a configuration, which need not have a storage or a listener. Raises ConfigInvalid."""
    merged_settings = _MergedSettings()
    for source in read_sources(paths, environ):
        _add_source(merged_settings, source)
    seals = apply_environment(ServerConfig(seals=tuple(merged_settings.seals)), environ, set()).seals
    _check_seals(seals, enable_multiseal=True)  # the setting guards only what a server would write
    return seals


def merge_sources(
    sources: Sequence[ConfigSource],
    environ: Mapping[str, str],
    base: ServerConfig | None = None,
    *,
    is_reload: bool = False,
    storage_types: Collection[str] | None = None,
) -> LoadedConfig:
    """Merge sources into one configuration; later sources take precedence. Raises ConfigInvalid."""
    base = base or ServerConfig()
    builtin_location = SourceLocation("the built-in configuration")
    merged_settings = _MergedSettings(
        listeners=[(listener, builtin_location) for listener in base.listeners], seals=list(base.seals)
    )
    try:
        for source in sources:
            _add_source(merged_settings, source)
        return _finalize_config(merged_settings, base, environ, is_reload=is_reload, storage_types=storage_types)
    except ConfigInvalid as error:
        source_details = [f"read: {source}" for source in sources]
        error.details = (*source_details, *(f"warning: {notice}" for notice in merged_settings.notices))
        raise


def _finalize_config(
    merged_settings: _MergedSettings,
    base: ServerConfig,
    environ: Mapping[str, str],
    *,
    is_reload: bool,
    storage_types: Collection[str] | None,
) -> LoadedConfig:
    """Apply the environment to the merged settings and validate the result. Raises ConfigInvalid."""
    config = replace(
        base,
        **merged_settings.scalars,
        listeners=tuple(listener for listener, _ in merged_settings.listeners),
        seals=tuple(merged_settings.seals),
        audit_devices=tuple(merged_settings.audit_devices),
        plugins=tuple(merged_settings.plugins.values()),
        initialize=tuple(merged_settings.initialize),
        service_registration=merged_settings.registrations,
        user_lockout={**base.user_lockout, **merged_settings.lockout},
    )
    ignored_settings = {"log_level"} if is_reload and "log_level" in merged_settings.locations else set()
    config = _resolve_lease_ttls(
        _resolve_addresses(apply_environment(config, environ, ignored_settings)), merged_settings.locations
    )
    config = _normalize_node_id(config, merged_settings.notices)
    _check_config(config, storage_types)
    config = apply_default_storage_path(config, environ)
    merged_settings.notices += collect_notices(config, merged_settings.locations)
    return LoadedConfig(config, tuple(merged_settings.notices), merged_settings.locations)


def _add_source(merged_settings: _MergedSettings, source: ConfigSource) -> None:
    """Merge one source into `merged_settings`. Raises ConfigInvalid."""
    collector = NoticeCollector(source.name)
    try:
        _merge_document(merged_settings, source.tree, collector)
    except HCLError as error:
        raise collector.build_error(error) from None
    finally:
        merged_settings.notices += collector.notices


def _merge_document(merged_settings: _MergedSettings, tree: ObjectValue, collector: NoticeCollector) -> None:
    """Merge the settings and stanzas of one document into `merged_settings`. Raises HCLError."""
    merged_settings.scalars |= decode_block(SCALARS, tree, collector, _BLOCK_NAMES)
    _add_storage(merged_settings, tree, collector)
    for block in iter_stanzas(tree, "listener"):
        _add_listener(merged_settings, decode_listener(block, collector), collector.locate(block.position))
    merged_settings.seals += [decode_seal(block, collector) for block in iter_stanzas(tree, "seal")]
    if len(merged_settings.listeners) > LISTENERS_MAX or len(merged_settings.seals) > SEALS_MAX:
        raise HCLError(tree.position, "too many listener or seal stanzas")
    merged_settings.audit_devices += decode_audit_devices(tree, collector)
    for block in iter_stanzas(tree, "plugin", labels=2):
        if (plugin := decode_plugin(block, collector)) is not None:
            merged_settings.plugins[plugin.kind, plugin.name, plugin.version] = plugin
    for block in iter_stanzas(tree, "telemetry", labels=0):
        _set_stanza(merged_settings, "telemetry", decode_telemetry(block.body, collector), collector, block)
    for block in iter_stanzas(tree, "service_registration"):
        merged_settings.registrations |= decode_registration(block, collector)
    for block in iter_stanzas(tree, "initialize"):
        merged_settings.initialize += decode_initialize(block, merged_settings.initialize, collector)
    for block in iter_stanzas(tree, "user_lockout"):
        _add_lockout(merged_settings, block, collector)
    for item in tree.items:
        name = item.name.lower()
        scalar = SCALARS.get(name)
        merged_settings.locations[scalar[0] if scalar else _STORAGE_STANZA_ALIASES.get(name, name)] = collector.locate(
            item.position
        )


def _set_stanza(
    merged_settings: _MergedSettings, name: str, value: Any, collector: NoticeCollector, block: Block
) -> None:
    """Set a stanza of which the configuration has only one. It replaces an earlier one; they are not merged."""
    previous_location = merged_settings.locations.get(name)
    if previous_location is not None and merged_settings.scalars.get(name) != value:
        collector.warn(f"{name} replaces the whole stanza at {previous_location}", block.position)
    merged_settings.locations[name] = collector.locate(block.position)
    merged_settings.scalars[name] = value


def _add_storage(merged_settings: _MergedSettings, tree: ObjectValue, collector: NoticeCollector) -> None:
    """Merge the storage stanzas. A later source replaces a stanza entirely; one source may define each only once."""
    seen_names: set[str] = set()
    for name, canonical_name in _STORAGE_STANZA_ALIASES.items():
        for block in iter_stanzas(tree, name):
            if canonical_name in seen_names:
                raise HCLError(block.position, f"only one {canonical_name} stanza is allowed")
            seen_names.add(canonical_name)
            _set_stanza(merged_settings, canonical_name, decode_storage(name, block, collector), collector, block)


def _add_lockout(merged_settings: _MergedSettings, block: Block, collector: NoticeCollector) -> None:
    kind = block.labels[0].lower() if block.labels else "all"
    if kind not in ("all", "userpass", "ldap", "approle"):
        raise HCLError(block.position, "user_lockout: the type must be all, userpass, ldap or approle")
    merged_settings.lockout.setdefault(kind, {}).update(
        decode_block(build_parameter_readers(_LOCKOUT_PARAMETERS), block.body, collector)
    )


def _add_listener(merged_settings: _MergedSettings, listener: ListenerConfig, location: SourceLocation) -> None:
    """Append a listener, or replace an earlier one with the same address, which could not be bound twice."""
    for index, (previous, previous_location) in enumerate(merged_settings.listeners):
        if (previous.type, previous.address) == (listener.type, listener.address):
            text = f"listener on {listener.address} replaces the one configured at {previous_location}"
            merged_settings.notices.append(ConfigNotice(text, location))
            merged_settings.listeners[index] = (listener, location)
            return
    merged_settings.listeners.append((listener, location))


def _resolve_addresses(config: ServerConfig) -> ServerConfig:
    """Expand address templates. Legacy address settings in the storage stanza apply if the top level has none."""
    legacy_settings: Mapping[str, Any] = config.storage.settings if config.storage is not None else {}
    try:
        return replace(
            config,
            api_addr=expand_template(
                config.api_addr or legacy_settings.get("api_addr", "") or legacy_settings.get("redirect_addr", "")
            ),
            cluster_addr=expand_template(config.cluster_addr or legacy_settings.get("cluster_addr", "")),
            disable_clustering=config.disable_clustering or bool(legacy_settings.get("disable_clustering", False)),
        )
    except AddressInvalid as error:
        raise ConfigInvalid(f"api_addr or cluster_addr: {error}") from None


def _normalize_node_id(config: ServerConfig, notices: list[ConfigNotice]) -> ServerConfig:
    """Replace the separators in a Raft ID such as `vault/0`. Here, the ID is also a DNS name in a certificate.

    Other characters remain an error: in `${NODE}`, they show that every node would get the same ID.
    """
    storage = config.storage
    if storage is None or storage.raft is None:
        return config
    node_id = re.sub(r"[/:@ ]", "-", storage.raft.node_id)
    if node_id != storage.raft.node_id:
        hint = f'commands and the API know this node as "{node_id}"'
        notices.append(ConfigNotice('node_id cannot contain "/", ":", "@" or a space', storage.location, hint))
    return replace(config, storage=replace(storage, raft=replace(storage.raft, node_id=node_id)))


def _resolve_lease_ttls(config: ServerConfig, locations: Mapping[str, SourceLocation]) -> ServerConfig:
    """Resolve the lease TTLs. Raises ConfigInvalid if an explicit default exceeds the maximum.

    0 selects the built-in value, and an unset default is capped at the maximum.
    """
    max_ttl = config.max_lease_ttl or LEASE_TTL_SECONDS_DEFAULT
    default_ttl = config.default_lease_ttl or min(LEASE_TTL_SECONDS_DEFAULT, max_ttl)
    if default_ttl > max_ttl:
        if "default_lease_ttl" in locations:
            raise ConfigInvalid(f"{locations['default_lease_ttl']}: default_lease_ttl is longer than max_lease_ttl")
        default_ttl = max_ttl
    return replace(config, default_lease_ttl=default_ttl, max_lease_ttl=max_ttl)


def _check_config(config: ServerConfig, storage_types: Collection[str] | None) -> None:
    """Raise ConfigInvalid if the configuration is invalid or needs a feature that this version lacks."""
    if config.storage is None:
        raise ConfigInvalid("A storage backend must be specified")
    _check_storage(config.storage, storage_types)
    if not config.listeners:
        raise ConfigInvalid("at least one listener must be configured")
    if next((listener.refuse_when_unhealthy for listener in config.listeners if listener.type == "tcp"), False):
        raise ConfigInvalid(
            "the first tcp listener cannot have refuse_when_unhealthy, because a sealed node must be reachable; "
            "declare the load balancer's listener after it"
        )
    _check_seals(config.seals, enable_multiseal=config.enable_multiseal)
    check_audit_devices(config.audit_devices, allows_prefix=config.allow_audit_log_prefixing)


def _format_location(location: SourceLocation | None) -> str:
    return "" if location is None else f"{location}: "


def _check_several_seals(seals: Sequence[SealConfig]) -> None:
    names: set[str] = set()
    for seal in seals:
        name = seal.effective_name
        if seal.type == "shamir":
            reason = 'seal "shamir" cannot be combined with other seals; recovery_unseal lets key holders unseal'
        elif len(names) == ENABLED_SEALS_MAX:
            reason = f"at most {ENABLED_SEALS_MAX} seals may be enabled"
        elif not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", name):
            reason = "a seal's name must have at most 64 letters, digits, hyphens and underscores"
        elif seal.variable_suffix in names:
            reason = f'two seals are named "{name}": give each a unique name'
        elif seal.priority < 0:
            reason = "a seal's priority must be 1 or more"
        else:
            names.add(seal.variable_suffix)
            continue
        raise ConfigInvalid(_format_location(seal.location) + reason)


def _check_seals(seals: Sequence[SealConfig], *, enable_multiseal: bool) -> None:
    """Allow one enabled seal, or several with `enable_multiseal`, plus one disabled seal to migrate from."""
    for seal in seals:
        if not availability.is_seal_available(seal.type):
            types = ", ".join(sorted(availability.SEAL_TYPES))
            reason = "unknown seal type"
            if seal.type in KNOWN_SEAL_TYPES:
                reason = f'seal "{seal.type}" is not available in this version'
            raise ConfigInvalid(f"{_format_location(seal.location)}{reason}; available types: {types}")
        if seal.disabled and seal.type == "shamir":
            raise ConfigInvalid(
                f'{_format_location(seal.location)}seal "shamir" cannot be disabled: remove the stanza instead'
            )
    enabled_seals = [seal for seal in seals if not seal.disabled]
    if len(enabled_seals) > 1:
        if not enable_multiseal:
            location_prefix = _format_location(enabled_seals[1].location)
            raise ConfigInvalid(f"{location_prefix}multiple enabled seals need enable_multiseal = true")
        _check_several_seals(enabled_seals)
    disabled_seals = [seal for seal in seals if seal.disabled]
    if len(disabled_seals) > 1:
        location_prefix = _format_location(disabled_seals[1].location)
        raise ConfigInvalid(f"{location_prefix}only one seal may be disabled: the old seal of a seal migration")


def _check_storage(storage: StorageConfig, storage_types: Collection[str] | None) -> None:
    if storage_types is not None and storage.type not in storage_types:
        types = ", ".join(sorted(storage_types))
        reason = f"unknown storage type; available types: {types}"
        if storage.type in availability.KNOWN_STORAGE_TYPES:
            advice = availability.explain_storage_move(storage.type)
            reason = f'storage "{storage.type}" is not available in this version; available types: {types}. {advice}'
        raise ConfigInvalid(f"{_format_location(storage.location)}{reason}")
    if storage.type in ("file", "raft") and not storage.path:
        raise ConfigInvalid(f"{_format_location(storage.location)}'path' must be set")
    if missing_credentials_message := describe_missing_credentials(storage):
        raise ConfigInvalid(f"{_format_location(storage.location)}{missing_credentials_message}")
