"""Paths of MFA methods, of every type."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from strongroom_node.engines.identity import responses
from strongroom_node.engines.identity.engine import IdentityEngine, validate_name
from strongroom_node.engines.identity.mfa.settings import FIELDS, PARSERS
from strongroom_node.identity.mfa.records import MFAMethod
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.names.equivalents import Equivalent, declare_alias
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing


async def read(engine: IdentityEngine, request: Request) -> Response | None:
    """Read an MFA method of any type by ID."""
    method = engine.store.mfa.get_method(request.fields["method_id"])
    return None if method is None else Response(data=method.describe(engine.system.namespace))


async def list_all(engine: IdentityEngine, request: Request) -> Response | None:  # noqa: ARG001  -- handler signature
    """List the IDs of all MFA methods, with the settings of each."""
    return _build_listing(engine, engine.store.mfa.list_methods())


def _build_listing(engine: IdentityEngine, methods: list[MFAMethod]) -> Response | None:
    return listing(
        [method.id for method in methods], {method.id: method.describe(engine.system.namespace) for method in methods}
    )


async def _read_method(method_type: str, engine: IdentityEngine, request: Request) -> Response | None:
    """Read a method of one type. Raise BadRequest if the method has a different type."""
    method = engine.store.mfa.get_method(request.fields["method_id"])
    if method is not None and method.type != method_type:
        raise BadRequest(f"failed to find the method ID under MFA type {method_type}.")
    return None if method is None else Response(data=method.describe(engine.system.namespace))


async def _list_methods(method_type: str, engine: IdentityEngine, request: Request) -> Response | None:  # noqa: ARG001  -- as above
    return _build_listing(engine, [method for method in engine.store.mfa.list_methods() if method.type == method_type])


async def _write_method(method_type: str, engine: IdentityEngine, request: Request) -> Response | None:
    """Create a method or replace its settings. Omitted fields get their defaults, except `username_format`."""
    name, method_id = validate_name(request.get("method_name", "")), request.get("method_id", "")
    for method in engine.store.mfa.list_methods() if name or method_id else ():
        is_target_method = method.id == method_id if method_id else name and method.name == name
        if is_target_method and (template := getattr(method.settings, "username_format", "")):
            request.fields.setdefault("username_format", template)
    stored_id = await engine.store.mfa.put_method(method_id, name, PARSERS[method_type](request))
    return None if method_id else Response(data={"method_id": stored_id})


async def _delete_method(method_type: str, engine: IdentityEngine, request: Request) -> Response | None:
    """Delete a method and all entities' secrets for it."""
    await engine.store.mfa.delete_method(request.fields["method_id"], method_type)
    return None


_TITLES: Final = {"totp": "TOTP", "duo": "Duo", "okta": "Okta", "pingid": "PingID", "webauthn": "Passkey"}
_METHOD_ID_FIELDS: Final = {"method_id": Text("ID of the method.")}


def _declare_method_paths(method_type: str) -> tuple[Path, ...]:
    def bind_type(handler: Callable[..., Any]) -> Callable[..., Any]:
        return partial(handler, method_type)

    def declare_reach(path: str, *operations: Operation) -> tuple[Equivalent, ...] | None:
        """Apply the restrictions on managing TOTP methods to the one type that Vault lacks."""
        return declare_alias(path, *operations) if method_type == "webauthn" else None

    return (
        Path(
            f"mfa/method/{method_type}",
            fields=FIELDS[method_type],
            update=bind_type(_write_method),
            list=bind_type(_list_methods),
            help=f"Create or list MFA methods of type {method_type}.",
            response_fields=_METHOD_ID_FIELDS,
            reaches=declare_reach("mfa/method/totp", Operation.UPDATE),
            title=f"Add {_TITLES[method_type]}",
        ),
        Path(
            f"mfa/method/{method_type}/{{method_id}}",
            fields={**FIELDS[method_type], **_METHOD_ID_FIELDS},
            read=bind_type(_read_method),
            update=bind_type(_write_method),
            delete=bind_type(_delete_method),
            response_fields=responses.MFA_METHOD,
            help=f"Read, update or delete an MFA method of type {method_type}.",
            reaches=declare_reach("mfa/method/totp/{method_id}", Operation.READ, Operation.UPDATE, Operation.DELETE),
            title=f"{_TITLES[method_type]} method",
        ),
    )


PATHS = (
    *(path for method_type in PARSERS for path in _declare_method_paths(method_type)),
    Path("mfa/method", list=list_all, help="List all MFA methods."),
    Path(
        "mfa/method/{method_id}",
        fields=_METHOD_ID_FIELDS,
        read=read,
        response_fields=responses.MFA_METHOD,
        help="Read an MFA method.",
        title="MFA method",
    ),
)
