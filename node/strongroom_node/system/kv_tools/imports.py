"""`sys/import`: the writes of `operator import` that keep another server's version numbers, timestamps and IDs.

Each request writes the one object named in its path, so each object is audited. The caller needs `sudo` on the
import path, and the capabilities of the ordinary write: a `deny` on a secret also applies to an import.
"""

import re
from typing import TYPE_CHECKING, Final, cast

import msgspec

from strongroom_node.core.authorizer import Parameters
from strongroom_node.core.components import Components
from strongroom_node.engines.identity import imported
from strongroom_node.engines.kv.catalog import is_versioned_mount
from strongroom_node.engines.kv.history import parse_history, replace_history
from strongroom_node.engines.registry import LEGACY_TYPES
from strongroom_node.policy.builtin import DEFAULT_TEXT
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import (
    BASE64_LENGTH_MAX,
    AnyValue,
    Bool,
    Field,
    Ignored,
    KeyValue,
    Map,
    MountPath,
    StringList,
    Text,
)
from strongroom_node.sdk.internal.list_fields import get_public_type
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import load_caller
from strongroom_node.system.mounts.entries import ENABLE_FIELDS, build_mount_entry
from strongroom_node.system.self_service import deny_request

if TYPE_CHECKING:
    from strongroom_node.engines.identity.engine import IdentityEngine
    from strongroom_node.engines.kv.engine import KVEngine
    from strongroom_node.engines.transit.engine import TransitEngine
    from strongroom_node.system.engine import SystemEngine

OBJECT_BYTES_MAX: Final = 7 << 20
"""Size limit of an object, which must fit an 8 MiB transaction. The CLI splits a longer history across requests."""

_FINGERPRINT_KEY_PURPOSE: Final = b"import state fingerprints "
_ACCESSOR: Final = re.compile(r"auth_[A-Za-z0-9_-]{1,100}")


async def _authorize(components: Components, request: Request, operation: Operation, path: str) -> None:
    """Raise PolicyDenied unless the caller could send this operation to the path itself, with any parameters.

    An import's body differs from that of an ordinary write, so parameter constraints cannot be applied to it.
    """
    authorizer = await components.authorizers.load(request)
    if not (await authorizer.load_decision(operation, path, Parameters.UNKNOWN)).allowed:
        raise deny_request(request)


async def read_supported_features(engine: SystemEngine, _request: Request) -> Response:
    """Return the supported mount types and other server properties that planning an import needs."""
    components = engine.components
    return Response(
        data={
            "auth_types": components.plugins.list_names("auth"),
            "secret_types": [*components.plugins.list_names("secret"), *LEGACY_TYPES],
            "default_policy": DEFAULT_TEXT,
            "enforced_policy_keys": ["control_group", "mfa_methods", "expiration"],
            "fingerprint_key": components.tokens.derive_key(
                _FINGERPRINT_KEY_PURPOSE + components.namespace.id.encode()
            ).hex(),
        }
    )


async def read_fields(engine: SystemEngine, request: Request) -> Response | None:
    """Return the fields that a write to a path accepts, without the secret ones."""
    path: str = request.fields["path"]
    await _authorize(engine.components, request, Operation.READ, path)
    route = engine.components.router.find(path)
    matched = None if route is None else route.match(path[len(route.mount.path) :], Operation.UPDATE)
    if matched is None:
        return None
    declaration = matched[0]
    fields = {
        name: get_public_type(field).__name__.lower()
        for name, field in declaration.fields.items()
        if name not in declaration.captures and not (field.secret or isinstance(field, Ignored))
    }
    return Response(data={"fields": fields})


async def check_policy(engine: SystemEngine, request: Request) -> None:
    """Raise BadRequest if a write of the ACL policy would be rejected for its text."""
    kv_mounts = engine.components.mounts.list_kv_v2_paths()
    await engine.components.policies.validate(request.fields["name"], request.get("policy", ""), kv_mounts)


async def import_secret(engine: SystemEngine, request: Request) -> None:
    """Replace the whole history of a KV v2 secret."""
    components, path = engine.components, request.fields["path"]
    route = components.router.find(path)
    if route is None or route.mount.tainted or not is_versioned_mount(route.mount):
        await _authorize(components, request, Operation.UPDATE, path)  # hide mounts from unauthorized callers
        raise BadRequest("the path is not in a KV version 2 mount")
    mount, name, cas = route.mount.path, path[len(route.mount.path) :], request.get("cas", "")
    await _authorize(components, request, Operation.READ, f"{mount}metadata/{name}")
    for prefix in ("data", "metadata", "delete", "undelete", "destroy") if cas else ("data", "metadata"):
        await _authorize(components, request, Operation.UPDATE if cas else Operation.CREATE, f"{mount}{prefix}/{name}")
    if not name or name.endswith("/"):
        raise BadRequest("cannot write to a path ending in '/'")
    history = parse_history(request.get("history", {}))
    access = SecretAccess(Operation.UPDATE if cas else Operation.CREATE, route.mount, f"{mount}data/{name}")
    async with audit_accesses(components.audit, await load_caller(components, request), [access]):
        components.mounts.require_mounted(route.mount, path)
        await replace_history(cast("KVEngine", route.engine), name, history, cas)


async def import_transit_key(engine: SystemEngine, request: Request) -> None:
    """Store a transit key from another server's export, as `restore` stores a backup."""
    from strongroom_node.engines.transit.exported import restore_exported_key  # noqa: PLC0415 -- loaded on first use

    mount, _, name = request.fields["path"].rpartition("/")
    await _authorize(engine.components, request, Operation.UPDATE, f"{mount}/restore/{name}")
    route = engine.components.router.find(f"{mount}/")
    if (
        route is None
        or route.mount.tainted
        or route.mount.is_external
        or (route.mount.path, route.mount.type) != (f"{mount}/", "transit")
    ):
        raise BadRequest("the path is not in a transit mount")
    transit = cast("TransitEngine", route.engine)
    await restore_exported_key(transit, name, request.get("key", {}), force=request.get("force", False))


async def import_auth_method(engine: SystemEngine, request: Request) -> None:
    """Enable an auth method under a given accessor, which policy templates and aliases refer to."""
    components, accessor = engine.components, request.get("accessor", "")
    await _authorize(components, request, Operation.UPDATE, f"sys/auth/{request.get('path')}")
    mount = build_mount_entry(components, request.get("path"), request.fields, is_auth=True)
    if mount.type == "token":
        raise BadRequest("token credential backend cannot be instantiated")
    if not _ACCESSOR.fullmatch(accessor):
        raise BadRequest("accessor must look like auth_userpass_1a2b3c4d")
    if components.mounts.get_by_accessor(accessor) is not None:
        raise BadRequest(f"the accessor {accessor} is already in use")
    if components.mounts.trash.contains(accessor):
        raise BadRequest(
            f'the accessor {accessor} belongs to an auth method in the trash: restore it with "strongroom trash '
            'restore auth/PATH", or erase it with "strongroom trash erase auth/PATH"'
        )
    await engine.mount_manager.enable(msgspec.structs.replace(mount, accessor=accessor))


async def _authorize_identity(components: Components, request: Request, kind: str) -> IdentityEngine:
    for suffix in ("", "-alias", f"/id/{request.fields['id']}", f"/name/{request.get('name', '')}"):
        await _authorize(components, request, Operation.UPDATE, f"identity/{kind}{suffix}")
    return cast("IdentityEngine", components.router.get_route(components.mounts.all()["identity/"]).engine)


async def import_entity(engine: SystemEngine, request: Request) -> Response | None:
    """Create or replace an entity under a given ID."""
    return await imported.put_entity(await _authorize_identity(engine.components, request, "entity"), request.fields)


async def import_group(engine: SystemEngine, request: Request) -> Response | None:
    """Create or replace a group under a given ID."""
    return await imported.put_group(await _authorize_identity(engine.components, request, "group"), request.fields)


_IDENTITY_FIELDS: Final[dict[str, Field]] = {
    "id": Text("ID on the source server."),
    "name": Text("Name."),
    "metadata": KeyValue("Metadata."),
    "policies": StringList("Policies."),
    "aliases": AnyValue("All aliases, each with id, name, mount_accessor, custom_metadata and local."),
}

PATHS: Final = (
    Path(
        "import",
        read=read_supported_features,
        sudo=True,
        in_namespaces=True,
        response_fields={
            "auth_types": StringList("Types of the auth methods that can be enabled."),
            "secret_types": StringList("Types of the secrets engines that can be enabled."),
            "default_policy": Text("The unmodified text of the built-in default policy."),
            "enforced_policy_keys": StringList("The restrictions of policies that all nodes support."),
            "fingerprint_key": Text("HMAC key for the fingerprints in an import's state file.", secret=True),
        },
        reaches=Reach.OWN_OBJECTS,
        read_exposure=Exposure.UNKNOWN,
        help="Read the features that this server supports for an import.",
    ),
    Path(
        "import/fields/{path+}",
        usage_omits_path_params=True,
        fields={"path": Text("Path of a role or a configuration.")},
        read=read_fields,
        sudo=True,
        in_namespaces=True,
        response_fields={"fields": Map("The type of each field, by name.")},
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the fields that an import can write to a path.",
    ),
    Path(
        "import/check-policy/{name+}",
        usage_omits_path_params=True,
        fields={
            "name": Text("Name of the policy."),
            "policy": Text("The policy in HCL or JSON.", max_length=BASE64_LENGTH_MAX),
        },
        update=check_policy,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.OWN_OBJECTS,
        help="Validate an ACL policy without storing it.",
    ),
    Path(
        "import/secret/{path+}",
        usage_omits_path_params=True,
        fields={
            "path": Text("Mount and name of the secret, such as secret/team/db."),
            "history": Map("The metadata and all versions.", secret=True, max_length=OBJECT_BYTES_MAX),
            "cas": Text("SHA-256 of the current metadata as compact, sorted JSON; empty for a new secret."),
        },
        update=import_secret,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Import a KV version 2 secret with its history.",
    ),
    Path(
        "import/transit-key/{path+}",
        usage_omits_path_params=True,
        fields={
            "path": Text("Mount and name of the key, such as transit/orders."),
            "key": Map("The key's settings and exported versions.", secret=True, max_length=OBJECT_BYTES_MAX),
            "force": Bool("Whether to replace an existing key of that name."),
        },
        update=import_transit_key,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Import a transit key from its exported versions.",
    ),
    Path(
        "import/auth/{path+}",
        fields={
            **ENABLE_FIELDS,
            "path": MountPath("Path of the mount below auth/."),
            "accessor": Text("Accessor on the source server."),
        },
        update=import_auth_method,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Enable an auth method, preserving its accessor from the source server.",
    ),
    Path(
        "import/entity/{id}",
        fields={**_IDENTITY_FIELDS, "disabled": Bool("Whether the entity is disabled.")},
        update=import_entity,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Import an entity and its aliases with their IDs.",
    ),
    Path(
        "import/group/{id}",
        fields={**_IDENTITY_FIELDS, "type": Text("internal or external.", ignores_null=True)},
        update=import_group,
        sudo=True,
        in_namespaces=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Import a group and its alias with their IDs.",
    ),
)
