"""Validate and describe mount entries, for both `sys/mounts` and `sys/auth`."""

from contextlib import suppress
from typing import Any

import msgspec

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.external import PluginRegistration, normalize_version
from strongroom_node.core.mounts.table import (
    PROTECTED_PATHS,
    Mount,
    MountConfig,
    generate_accessor,
    normalize_mount_path,
)
from strongroom_node.engines.registry import ALIASES, LEGACY_TYPES
from strongroom_node.identity.lockout import describe_lockout
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, Map, StringList, Text, coerce_fields
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions
from strongroom_node.sdk.mount import RUNNING_VERSION
from strongroom_node.sdk.parsing.credential_headers import is_credential_header
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.response import Response
from strongroom_node.system.mounts.plugin_fields import MountType, PluginName, PluginVersion, resolve_mount_type
from strongroom_storage.crypto.entropy import random_uuid

TOKEN_TYPES = ("default-service", "default-batch", "service", "batch")
VISIBILITIES = ("", "hidden", "unauth")
_LIST_SETTINGS = (
    "audit_non_hmac_request_keys",
    "audit_non_hmac_response_keys",
    "passthrough_request_headers",
    "allowed_response_headers",
)

ENABLE_FIELDS: dict[str, Field] = {
    "type": MountType("Type of the engine or auth method, such as kv or userpass."),
    "description": Text("Description of the mount."),
    "config": Map("Settings of the mount, with the fields of its tune path."),
    "options": Map("Options of the engine, such as version for kv."),
    "local": Bool("Mark the mount as local. DR replication still copies it.", default=False),
    "seal_wrap": Bool("Enable seal wrapping of critical values.", default=False),
    "external_entropy_access": Bool("Use the seal as an entropy source.", default=False),
    "plugin_name": PluginName("Name of the plugin; a deprecated alias of type."),
    "plugin_version": PluginVersion("Version of the plugin."),
}

TUNE_FIELDS: dict[str, Field] = {
    "default_lease_ttl": Text("Default lease TTL; `system` for the server's setting."),
    "max_lease_ttl": Text("Maximum lease TTL; `system` for the server's setting."),
    "description": Text("Description of the mount."),
    "audit_non_hmac_request_keys": StringList("Request keys that audit devices log without an HMAC."),
    "audit_non_hmac_response_keys": StringList("Response keys that audit devices log without an HMAC."),
    "options": Map("Options of the engine. An empty value removes an option."),
    "listing_visibility": Text("`unauth` lists the mount to clients without a token."),
    "passthrough_request_headers": StringList("Request headers that the engine receives."),
    "allowed_response_headers": StringList("Response headers that the engine may set."),
    "token_type": Text("Type of the tokens that an auth method issues."),
    "plugin_version": PluginVersion("Version of the plugin."),
    "user_lockout_config": Map("Settings for locking out users after failed logins."),
    "trim_request_trailing_slashes": Bool("Remove a trailing slash from the path of a POST, PUT or PATCH request."),
    "allowed_managed_keys": Ignored("Managed keys are not supported; engines store their own keys."),
    "delegated_auth_accessors": Ignored(
        "Delegated authentication is not supported; clients log in at the auth method."
    ),
    "override_pinned_version": Ignored("A pin applies to every mount of its plugin; delete the pin instead."),
    "identity_token_key": Ignored("Plugin identity tokens are not supported; configure the engine with credentials."),
    "force_no_cache": Ignored("It can be set only when the mount is enabled."),  # the CLI always sends false
}

_CONFIG_FIELDS: dict[str, Field] = {
    **TUNE_FIELDS,
    "force_no_cache": Bool("Stored, but has no effect: cached entries are always validated against the store."),
    "plugin_name": ENABLE_FIELDS["plugin_name"],
}
"""The keys of `config` in an enable request."""

_LOCKOUT_FIELDS: dict[str, Field] = {
    "lockout_threshold": Int(),
    "lockout_duration": Duration(),
    "lockout_counter_reset_duration": Duration(),
    "lockout_disable": Bool(),
}
_LOCKOUT_ALIASES = {"lockout_counter_reset": "lockout_counter_reset_duration", "disable_lockout": "lockout_disable"}
"""Maps the name of a lockout setting in the server configuration file to its name in the API."""
_LIMITS = ("default_lease_ttl", "max_lease_ttl", "user_lockout_config")
_UNSET_LIMITS: tuple[object, ...] = (None, "", 0, "0", "0s", "system", {})
_COPIED_SETTINGS = ("listing_visibility", "force_no_cache", "trim_request_trailing_slashes")


def describe_mount(components: Components, mount: Mount) -> dict[str, Any]:
    """Describe a mount as `sys/mounts` returns it."""
    entry: dict[str, Any] = {
        "accessor": mount.accessor,
        "config": _describe_config(mount),
        "description": mount.description,
        "external_entropy_access": mount.external_entropy_access,
        "local": mount.local,
        "options": mount.options,
        "plugin_version": mount.plugin_version,
        "running_plugin_version": RUNNING_VERSION,
        "running_sha256": "",
        "seal_wrap": mount.seal_wrap,
        "type": mount.legacy_type or mount.type,
        "uuid": mount.uuid,
    }
    if mount.tainted:
        entry["tainted"] = True
    if mount.is_external:
        entry["running_plugin_version"] = ""
        with suppress(BadRequest):  # its plugin is not in the catalog
            binary = components.plugins.find_binary(mount)
            entry |= {"running_plugin_version": binary.version, "running_sha256": binary.sha256}
    elif components.plugins.find_package(mount.plugin_kind, mount.type) is not None:
        entry["running_plugin_version"] = ""
    elif mount.path not in {"sys/", "cubbyhole/", "identity/", "auth/token/"}:
        entry["deprecation_status"] = "supported"
    return entry


def describe_tune(components: Components, mount: Mount) -> dict[str, Any]:
    """Describe a mount as its `tune` path returns it, with the effective lease TTLs."""
    limits = components.mounts.get_mount_ttl_limits(mount)
    settings = {
        **_describe_config(mount),
        **describe_lockout(mount.config.user_lockout),
        "default_lease_ttl": int(limits.default),
        "description": mount.description,
        "max_lease_ttl": int(limits.max),
    }
    if mount.options:
        settings["options"] = mount.options
    return settings


def _describe_config(mount: Mount) -> dict[str, Any]:
    config = mount.config
    optional_names = (*_LIST_SETTINGS, "listing_visibility", "trim_request_trailing_slashes")
    settings: dict[str, Any] = {
        "default_lease_ttl": int(config.default_lease_ttl),
        "force_no_cache": config.force_no_cache,
        "max_lease_ttl": int(config.max_lease_ttl),
        **{
            name: list(value) if name in _LIST_SETTINGS else value
            for name in optional_names
            if (value := getattr(config, name))
        },
    }
    if config.user_lockout:
        settings["user_lockout_config"] = describe_lockout(config.user_lockout)
    if mount.is_auth:
        settings["token_type"] = config.token_type or "default-service"
    return settings


def build_tuned_entry(components: Components, mount: Mount, fields: dict[str, Any]) -> Mount:
    """Return the entry with the fields of a tune request applied. Raises BadRequest."""
    changes: dict[str, Any] = {name: fields[name] for name in ("description", "plugin_version") if name in fields}
    if mount.is_external:
        changes["plugin_version"] = _parse_tuned_version(components, mount, fields.get("plugin_version") or "")
    if fields.get("options"):
        options = {**(mount.options or {}), **_parse_options(fields["options"])}
        if (mount.options or {}).get("version") == "2" and options["version"] != "2":
            raise BadRequest("cannot downgrade mount from version 2")
        changes["options"] = {name: value for name, value in options.items() if value}
    tuned = msgspec.structs.replace(mount, config=_merge_config(components, mount, fields), **changes)
    components.plugins.check_mountable(tuned)
    return tuned


def _parse_tuned_version(components: Components, mount: Mount, requested: str) -> str:
    """Return an external mount's version after a tune request. Clients send "" to leave it unchanged."""
    version = normalize_version(requested) or mount.plugin_version
    registration = components.plugins.external.get(mount.plugin_kind, mount.type) or PluginRegistration()
    if registration.pinned_version and version not in {mount.plugin_version, registration.pinned_version}:
        raise BadRequest(
            f'plugin_version cannot be set for {mount.plugin_kind} plugin "{mount.type}" as a pinned version '
            f"{registration.pinned_version} is in effect"
        )
    return version


def _merge_config(components: Components, mount: Mount, fields: dict[str, Any]) -> MountConfig:
    """Apply settings to the mount's configuration. Clients send an empty TTL or token type to leave it unchanged."""
    if fields.get("listing_visibility", "") not in VISIBILITIES:
        raise BadRequest("invalid value for 'listing_visibility'")
    changes = {name: fields[name] for name in _COPIED_SETTINGS if name in fields}
    changes |= {name: tuple(fields[name]) for name in _LIST_SETTINGS if name in fields}
    for ttl_kind in ("default", "max"):
        if ttl := fields.get(f"{ttl_kind}_lease_ttl"):
            changes[f"{ttl_kind}_lease_ttl"] = _parse_lease_ttl(ttl_kind, ttl)
    if token_type := fields.get("token_type"):
        _check_token_type(mount, token_type)
        changes["token_type"] = token_type
    if lockout := fields.get("user_lockout_config"):
        changes["user_lockout"] = _merge_lockout(mount.config.user_lockout, lockout)
        _require_lockout_support(components, mount, changes["user_lockout"])
    config = msgspec.structs.replace(mount.config, **changes)
    if config.default_lease_ttl > (config.max_lease_ttl or components.mounts.default_limits.max):
        raise BadRequest("given default lease TTL greater than given max lease TTL")
    return config


def _merge_lockout(stored: dict[str, Any], requested: dict[str, Any]) -> dict[str, Any]:
    """Validate lockout settings and merge them key by key. Zero and `system` select the server's value."""
    changes = {_LOCKOUT_ALIASES.get(name, name): value for name, value in requested.items() if value not in (None, "")}
    parsed = coerce_fields(_LOCKOUT_FIELDS, {name: value for name, value in changes.items() if value != "system"})
    if parsed.get("lockout_threshold", 0) < 0:
        raise BadRequest("lockout_threshold cannot be negative")
    merged = {**stored, **{name: value for name, value in changes.items() if name in _LOCKOUT_FIELDS}}
    # A client may send back what it has read, which includes Vault's `user_lockout_*` keys.
    readable_forms = (merged, describe_lockout(stored), describe_lockout(merged))
    for name, value in changes.items():
        if value and all(form.get(name) != value for form in readable_forms):
            raise BadRequest(f'user_lockout_config has the unknown key "{name[:64]}"; use {", ".join(_LOCKOUT_FIELDS)}')
    return merged


def _require_lockout_support(components: Components, mount: Mount, settings: dict[str, Any]) -> None:
    """Raise BadRequest for a new threshold or duration on a mount that locks no user out."""
    stored_limits = describe_lockout(mount.config.user_lockout)
    has_new_limit = any(
        value and value != stored_limits.get(name)
        for name, value in describe_lockout(settings).items()
        if name != "user_lockout_disable"
    )
    if has_new_limit and components.plugins.find_mount_type(mount).get_login_alias is None:
        raise BadRequest(
            f"user_lockout_config cannot apply, because mounts of type {mount.type} have no user lockout: "
            "omit it, and limit logins with sys/quotas/rate-limit"
        )


def _check_token_type(mount: Mount, token_type: str) -> None:
    if not mount.is_auth:
        raise BadRequest("'token_type' can only be modified on auth mounts")
    if mount.type == "token":
        raise BadRequest("'token_type' cannot be set for 'token' auth mount")
    if token_type not in TOKEN_TYPES:
        raise BadRequest("invalid value for 'token_type'")


def _parse_lease_ttl(ttl_kind: str, text: str) -> float:
    if text == "system":
        return 0.0
    try:
        seconds = parse_duration(text)
    except DurationInvalid as error:
        raise BadRequest(f"unable to parse {ttl_kind} TTL of {text[:64]}: {error}") from error
    if seconds < 0:
        raise BadRequest(f"given {ttl_kind} lease TTL is negative")
    return seconds


def build_mount_entry(components: Components, path: str, fields: dict[str, Any], *, is_auth: bool) -> Mount:
    """Build the entry for an enable request. Raises BadRequest with Vault's messages, in Vault's order."""
    reject_misspelled_restrictions(fields.get("config") or {}, _CONFIG_FIELDS)
    config = coerce_fields(_CONFIG_FIELDS, fields.get("config") or {})
    if is_auth and "token_type" in fields:
        config["token_type"] = fields["token_type"]
    mount_type = resolve_mount_type(fields)
    if not mount_type:
        raise BadRequest("backend type must be specified as a string")
    options = _parse_options(fields.get("options") or {})
    if not is_auth and mount_type in ALIASES:
        mount_type, implied_options = ALIASES[mount_type]
        options = {**options, **implied_options}
    version = fields.get("plugin_version") or config.get("plugin_version") or ""
    plugin_kind = "auth" if is_auth else "secret"
    is_legacy = not is_auth and mount_type in LEGACY_TYPES
    has_builtin = is_legacy or components.plugins.has_builtin(plugin_kind, mount_type)
    external_version = components.plugins.external.select_version(
        plugin_kind, mount_type, version, has_builtin=has_builtin
    )
    is_legacy = is_legacy and external_version is None
    if is_legacy and options.get("version", "") not in {"", "1"}:
        raise BadRequest(f'secrets engine "{mount_type}" does not allow setting a version')
    full_path = normalize_mount_path(path, is_auth=is_auth)
    if not is_auth and (full_path in PROTECTED_PATHS or full_path.startswith(tuple(PROTECTED_PATHS))):
        raise BadRequest(f'cannot mount "{full_path}"')
    mount = Mount(
        uuid=random_uuid(),
        path=full_path,
        type=LEGACY_TYPES[mount_type] if is_legacy else mount_type,
        legacy_type=mount_type if is_legacy else "",
        accessor=generate_accessor(f"auth_{mount_type}" if is_auth else mount_type),
        is_auth=is_auth,
        description=fields.get("description") or "",
        options=options,
        local=bool(fields.get("local")),
        seal_wrap=bool(fields.get("seal_wrap")),
        external_entropy_access=bool(fields.get("external_entropy_access")),
        plugin_version=version if external_version is None else external_version,
        is_external=external_version is not None,
        created=components.now(),
    )
    mount = msgspec.structs.replace(mount, config=_merge_config(components, mount, config))
    components.mounts.check_path_available(full_path)
    components.plugins.check_mountable(mount)
    return mount


def reject_misplaced_limits(data: dict[str, Any]) -> None:
    """Raise BadRequest if an enable request has a limit beside `config`, where only a tune request has it."""
    config = data.get("config")
    for name in _LIMITS:
        if data.get(name) not in _UNSET_LIMITS and not (isinstance(config, dict) and name in config):
            raise BadRequest(f"{name} would have no effect: move it into config, or tune the mount afterwards")


def reject_nested_limits(data: dict[str, Any]) -> None:
    """Raise BadRequest if a tune request has a limit in `config`, where only an enable request has it."""
    if isinstance(config := data.get("config"), dict):
        for name in _LIMITS:
            if config.get(name) not in _UNSET_LIMITS and name not in data:
                raise BadRequest(f"{name} would have no effect: move it out of config, which a tune request ignores")


def _parse_options(options: dict[str, Any]) -> dict[str, str]:
    return {str(name): str(value) for name, value in options.items()}


def build_ignored_settings_response(components: Components, mount: Mount, fields: dict[str, Any]) -> Response | None:
    """Return a response that warns of the enable or tune settings that this mount ignores, or None.

    The pipeline warns about top-level `Ignored` fields, but does not inspect nested maps.
    """
    config = fields.get("config") or {}
    warnings = [
        f"{name} has no effect: {field.description}"
        for name, field in _CONFIG_FIELDS.items()
        if isinstance(field, Ignored) and field.is_set(config.get(name))
    ]
    settings = {**coerce_fields(_CONFIG_FIELDS, config), **fields}
    if settings.get("plugin_version") and not mount.is_external and mount.plugin_version != RUNNING_VERSION:
        package = components.plugins.find_package(mount.plugin_kind, mount.type)
        plugin = (
            f"the built-in plugin, {RUNNING_VERSION}" if package is None else f"the plugin of the package {package}"
        )
        warnings.append(f"plugin_version has no effect: This mount runs {plugin}.")
    if withheld_names := list(filter(is_credential_header, settings.get("passthrough_request_headers") or ())):
        warnings.append(f"passthrough_request_headers has no effect on credentials: {', '.join(withheld_names)}.")
    return Response(warnings=warnings) if warnings else None
