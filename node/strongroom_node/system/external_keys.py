"""`sys/external-keys`: the configurations of HSMs and KMSs, their keys, and the mounts that may use each key."""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.core.mounts.connections import ExternalSystem
from strongroom_node.core.mounts.table import normalize_mount_path
from strongroom_node.external_keys.records import (
    CONFIGS,
    KEYS,
    LOGINS,
    PREFIX,
    KeyMapping,
    ProviderConfig,
    describe_key,
)
from strongroom_node.external_keys.registry import load_provider
from strongroom_node.sdk.errors import BadRequest, SystemRejected, Unavailable, UpstreamFailed
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, MountPath, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CONFIGS_MAX: Final = 64
"""Maximum configurations per namespace. Every process keeps a client and a queue for each one that it uses."""
KEYS_MAX: Final = 1000
"""Maximum keys per configuration. Deleting a configuration removes all its keys in one transaction."""
GRANTS_MAX: Final = 256
"""Maximum grants per key. The grants are stored in the key's record."""

_SERVER_FIELDS: Final = ("address", "endpoint", "tls_skip_verify", "tls_ca_cert_bytes", "tls_server_name")
"""The fields that decide which server receives the credentials."""
_REDACTED: Final = "(redacted)"


def _get_view(engine: SystemEngine) -> StorageView:
    return engine.components.external_keys.view


def _get_health_tracker(engine: SystemEngine, config_name: str) -> ExternalSystem:
    return engine.components.connections.get_system(engine.mount, PREFIX + config_name)


def _clear_key_errors(engine: SystemEngine, config_name: str) -> None:
    health_tracker = _get_health_tracker(engine, config_name)
    for object_name in health_tracker.list_failed_objects():
        health_tracker.clear_object_error(object_name)


def _get_config_name(request: Request) -> str:
    return validate_name(request.get("config"))


def _get_key_path(request: Request) -> str:
    return f"{_get_config_name(request)}/{validate_name(request.get('key'))}"


def _require_config(source: StorageView | Transaction, request: Request) -> ProviderConfig:
    config = CONFIGS.get(source, _get_config_name(request))
    if config is None:
        raise BadRequest(f'config "{request.get("config")}" not found')
    return config


def _require_key(source: StorageView | Transaction, request: Request) -> KeyMapping:
    key = KEYS.get(source, _get_key_path(request))
    if key is None:
        raise BadRequest(f'key "{request.get("key")}" not found')
    return key


def _merge_values(before: Mapping[str, Any], request: Request, *excluded_fields: str) -> dict[str, Any]:
    """Return the provider's new values. A write replaces all values; a patch merges them, and null removes a value."""
    values = {**before, **request.data} if request.operation is Operation.PATCH else request.data
    return {name: value for name, value in values.items() if value is not None and name not in excluded_fields}


@contextmanager
def _translate_verification_errors() -> Iterator[None]:
    try:
        yield
    except (SystemRejected, Unavailable, UpstreamFailed) as error:
        raise BadRequest(f"{error.messages[0]}; verify=false skips this check") from None


async def list_configs(engine: SystemEngine, request: Request) -> Response | None:
    """List the configurations."""
    return listing(CONFIGS.names(_get_view(engine), *request.page))


async def read_config(engine: SystemEngine, request: Request) -> Response:
    """Return a configuration without its credentials."""
    config = _require_config(_get_view(engine), request)
    fields = (await load_provider(config.plugin)).config_fields
    values = {name: _REDACTED if fields[name].secret else value for name, value in config.values.items()}
    return Response(data=values | {"plugin": config.plugin})


async def write_config(engine: SystemEngine, request: Request) -> None:
    """Create, replace or patch a configuration."""
    view, name = _get_view(engine), _get_config_name(request)
    before = _require_config(view, request) if request.operation is Operation.PATCH else None
    plugin = request.get("plugin") or (before.plugin if before else "")
    if not plugin:
        raise BadRequest('missing required field "plugin"')
    values = _merge_values(before.values if before else {}, request, "plugin", "verify")
    if _REDACTED in values.values():
        raise BadRequest(f'"{_REDACTED}" is a placeholder: send the actual credential, or use PATCH to keep it')
    config = ProviderConfig(plugin=plugin, values=values)
    if before is not None:
        await _require_credentials_for_new_address(before, config, request)
    if check_write := (await load_provider(plugin)).check_write:
        stored = CONFIGS.get(view, name)
        check_write(request, {} if stored is None else stored.values, values)
    await _check_config(engine, config, should_check_login=request.get("verify"))
    with view.transaction() as tx:
        stored = CONFIGS.get(tx, name)
        if before is not None and stored != before:
            raise BadRequest(f'config "{name}" was modified concurrently; check it and retry')
        if stored is None and len(CONFIGS.names(tx)) >= CONFIGS_MAX:
            raise BadRequest(f"a namespace can have at most {CONFIGS_MAX} configs")
        CONFIGS.put(tx, name, stored, config)
        tx.delete(LOGINS.prefix + name)  # allows a new login, even with the same PIN
    await tx.commit()
    _get_health_tracker(engine, name).retry()  # skip the backoff: the new configuration may have fixed an outage
    _clear_key_errors(engine, name)


async def _require_credentials_for_new_address(before: ProviderConfig, after: ProviderConfig, request: Request) -> None:
    """Reject a patch that would send a stored credential, which the caller cannot read, to another server."""
    if any(before.values.get(name) != after.values.get(name) for name in _SERVER_FIELDS):
        fields = (await load_provider(before.plugin)).config_fields
        if omitted_secrets := [name for name in before.values if fields[name].secret and name not in request.data]:
            raise BadRequest(
                "credentials must be provided again when the address or TLS verification changes: "
                f"{', '.join(omitted_secrets)}"
            )


async def _check_config(engine: SystemEngine, config: ProviderConfig, *, should_check_login: bool) -> None:
    client = await engine.components.external_keys.create_client(config, engine.system)
    from strongroom_node.external_keys.backend import check_login  # noqa: PLC0415 -- create_client imported it

    try:
        if should_check_login:
            with _translate_verification_errors():
                await check_login(client)
    finally:
        await client.close()


async def delete_config(engine: SystemEngine, request: Request) -> None:
    """Delete a configuration with its keys and their grants. Nothing is deleted in the HSM."""
    name = _get_config_name(request)
    with _get_view(engine).transaction() as tx:
        tx.delete_tree(f"{KEYS.prefix}{name}/", KEYS_MAX)
        tx.delete(LOGINS.prefix + name)
        CONFIGS.put(tx, name, None, None)  # a new value of None deletes the record
    await tx.commit()
    engine.components.external_keys.close_backend(name)


async def list_keys(engine: SystemEngine, request: Request) -> Response | None:
    """List the keys of a configuration."""
    return listing(_get_view(engine).list_page(f"{KEYS.prefix}{_get_config_name(request)}/", *request.page))


async def read_key(engine: SystemEngine, request: Request) -> Response:
    """Return the values that identify a key in its HSM."""
    return Response(data=dict(_require_key(_get_view(engine), request).values))


async def write_key(engine: SystemEngine, request: Request) -> None:
    """Create, replace or patch a key. Its grants are preserved."""
    view, path, config_name = _get_view(engine), _get_key_path(request), _get_config_name(request)
    config = _require_config(view, request)
    before = _require_key(view, request) if request.operation is Operation.PATCH else None
    values = _merge_values(before.values if before else {}, request, "verify")
    provider = await load_provider(config.plugin)
    from strongroom_node.external_keys.provider import parse_settings  # noqa: PLC0415 -- load_provider imported it

    parse_settings(provider.key_fields, values)
    if request.get("verify"):
        with _translate_verification_errors():
            backend = await engine.components.external_keys.open_backend(config_name, engine.system)
            await backend.fetch_public_key(values)
    with view.transaction() as tx:
        stored = KEYS.get(tx, path)
        if _require_config(tx, request) != config or (before is not None and stored != before):
            raise BadRequest(f'key "{request.get("key")}" or its config was modified concurrently; check it and retry')
        if stored is None and len(tx.list_page(f"{KEYS.prefix}{config_name}/")) >= KEYS_MAX:
            raise BadRequest(f"a config can have at most {KEYS_MAX} keys")
        KEYS.put(tx, path, stored, KeyMapping(values=values, grants=stored.grants if stored else {}))
    await tx.commit()
    _get_health_tracker(engine, config_name).clear_object_error(describe_key(request.get("key")))


async def delete_key(engine: SystemEngine, request: Request) -> None:
    """Delete a key and its grants. Nothing is deleted in the HSM."""
    with _get_view(engine).transaction() as tx:
        KEYS.put(tx, _get_key_path(request), None, None)  # a new value of None deletes the record
    await tx.commit()
    _get_health_tracker(engine, _get_config_name(request)).clear_object_error(describe_key(request.get("key")))


async def list_grants(engine: SystemEngine, request: Request) -> Response | None:
    """List the paths of the mounts that have a grant, and warn about those that have moved or are gone."""
    grants = _require_key(_get_view(engine), request).grants
    mounts = engine.components.mounts.all()
    stale_paths = [path for path, uuid in sorted(grants.items()) if path not in mounts or mounts[path].uuid != uuid]
    if not stale_paths:
        return listing(sorted(grants))
    warning = f"these grants have no effect, because their mounts were moved or disabled: {', '.join(stale_paths)}"
    return Response(data={"keys": sorted(grants)}, warnings=[warning])


async def add_grant(engine: SystemEngine, request: Request) -> None:
    """Grant the use of a key to the mount that is currently at a path."""
    path = normalize_mount_path(request.get("mount"))
    with _get_view(engine).transaction() as tx:
        key = _require_key(tx, request)
        mount = engine.components.mounts.get(path)
        if mount is None:
            raise BadRequest(f'there is no mount at "{path}" in this namespace: enable it before granting it a key')
        if path not in key.grants and len(key.grants) >= GRANTS_MAX:
            raise BadRequest(f"a key can have at most {GRANTS_MAX} grants")
        KEYS.put(tx, _get_key_path(request), key, replace(key, grants=key.grants | {path: mount.uuid}))
    await tx.commit()


async def remove_grant(engine: SystemEngine, request: Request) -> None:
    """Remove a grant, if it exists."""
    removed_path = normalize_mount_path(request.get("mount"))
    with _get_view(engine).transaction() as tx:
        key = _require_key(tx, request)
        grants = {path: uuid for path, uuid in key.grants.items() if path != removed_path}
        KEYS.put(tx, _get_key_path(request), key, replace(key, grants=grants))
    await tx.commit()


async def probe_configs(engine: SystemEngine) -> None:
    """Probe the root namespace's HSMs, so that an outage is reported before a key is needed, such as to sign a CRL."""
    service = engine.components.external_keys
    if engine.components.namespace.is_root:
        await asyncio.gather(
            *(
                service.probe(name, engine.system, _get_health_tracker(engine, name).list_failed_objects())
                for name in CONFIGS.names(service.view)
            )
        )


_CONFIG: Final = {"config": Text("Name of the configuration.")}
_KEY: Final = _CONFIG | {"key": Text("Name of the key.")}
_VERIFY: Final = {"verify": Bool("Check the values with the HSM before storing them.", default=True, ignores_null=True)}
_PLUGIN: Final = {"plugin": Text("The provider: transit, pkcs11, awskms, azurekeyvault or gcpckms.")}

PATHS: Final = allow_in_namespaces(
    Path(
        "external-keys/configs",
        fields=PAGE_FIELDS,
        list=list_configs,
        reaches=Reach.OWN_OBJECTS,
        help="List the configured HSMs and KMSs.",
    ),
    Path(
        "external-keys/configs/{config}",
        fields={**_CONFIG, **_PLUGIN, **_VERIFY},
        read=read_config,
        update=write_config,
        patch=write_config,
        delete=delete_config,
        accepts_any_fields=True,
        response_fields=_PLUGIN,
        reaches=Reach.OWN_OBJECTS,
        help="Configure an HSM or a KMS. The other fields depend on the plugin.",
    ),
    Path(
        "external-keys/configs/{config}/keys",
        fields={**_CONFIG, **PAGE_FIELDS},
        list=list_keys,
        reaches=Reach.OWN_OBJECTS,
        help="List the keys of a configuration.",
    ),
    Path(
        "external-keys/configs/{config}/keys/{key}",
        fields={**_KEY, **_VERIFY},
        read=read_key,
        update=write_key,
        patch=write_key,
        delete=delete_key,
        accepts_any_fields=True,
        reaches=Reach.OWN_OBJECTS,
        help="Register a key of an HSM or a KMS. The other fields depend on the plugin.",
    ),
    Path(
        "external-keys/configs/{config}/keys/{key}/grants",
        fields=_KEY,
        list=list_grants,
        reaches=Reach.OWN_OBJECTS,
        help="List the mounts that may use a key.",
    ),
    Path(
        "external-keys/configs/{config}/keys/{key}/grants/{mount+}",
        fields=_KEY | {"mount": MountPath("Path of the mount.")},
        update=add_grant,
        delete=remove_grant,
        reaches=Reach.OWN_OBJECTS,
        help="Grant a mount access to a key.",
    ),
)
