"""The paths that add, name, publish and delete issuers and select the default one, as in OpenBao."""

import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from strongroom_node.engines.ssh.ca import (
    KEY_FIELDS,
    create_stored_ca,
    encode_public_key_file,
    list_external_key_warnings,
)
from strongroom_node.engines.ssh.engine import ROLES, SigningRole, SSHEngine
from strongroom_node.engines.ssh.issuer_store import (
    DEFAULT_ISSUER,
    DEFAULT_REFERENCE,
    StoredCA,
    check_issuer_limit,
    find_issuer,
    find_issuer_with_key,
    get_default_issuer,
    iterate_issuers,
    locate_issuer,
    put_default_issuer,
    put_issuer,
    require_issuer,
    require_same_external_key_ref,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Field, Text
from strongroom_node.sdk.names.equivalents import Equivalent, declare_alias
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction

NAME_CHARACTERS_MAX: Final = 256
_NAME_PATTERN: Final = re.compile(r"\w(?:[\w.-]*\w)?", re.ASCII)


def validate_issuer_name(tx: Transaction, name: str, own_id: str = "") -> str:
    """Return the name, which may be empty. Raise BadRequest if it is invalid or refers to another issuer."""
    if name.lower() == DEFAULT_REFERENCE:
        raise BadRequest("reserved keyword 'default' can not be used as issuer name")
    if name and (len(name) > NAME_CHARACTERS_MAX or not _NAME_PATTERN.fullmatch(name)):
        raise BadRequest("issuer name contained invalid characters")
    if (existing := find_issuer(tx, name)) and existing.id != own_id:
        raise BadRequest("issuer name already in use")
    return name


def _describe_issuer(stored: StoredCA) -> dict[str, Any]:
    external_key_fields = {"external_key_ref": stored.external_key_ref} if stored.external_key_ref else {}
    return {"issuer_id": stored.id, "issuer_name": stored.name, "public_key": stored.public, **external_key_fields}


async def _warn_about_dangling_issuer_refs(engine: SSHEngine, response: Response, *references: str) -> None:
    """Warn about the roles that can no longer sign, because these references no longer resolve."""
    roles = (await ROLES.load_all(engine.view)).values()
    used_references = [role.issuer_ref for role in roles if isinstance(role, SigningRole)]
    for reference in references:
        if count := used_references.count(reference):
            response.warn(
                f"{count} roles reference '{reference}', "
                "and cannot sign until an issuer with that name or ID exists again"
            )


async def import_issuer(engine: SSHEngine, request: Request) -> Response | None:
    """Generate or import an issuer. The first issuer of a mount becomes the default."""
    stored = await create_stored_ca(engine, request)
    warnings = await list_external_key_warnings(engine, stored)
    with engine.view.transaction() as tx:
        name = validate_issuer_name(tx, request.get("issuer_name", "").strip())
        existing = find_issuer_with_key(tx, stored)
        if existing is None:
            check_issuer_limit(tx)
            stored = msgspec.structs.replace(stored, name=name)
            is_default = request.get("set_default") or next(iterate_issuers(tx), None) is None
            (put_default_issuer if is_default else put_issuer)(tx, stored)
        else:
            require_same_external_key_ref(existing.stored, stored)
    await tx.commit()
    response = Response(data=_describe_issuer(stored if existing is None else existing.stored), warnings=warnings)
    if existing is not None:
        response.warn("An issuer with this public key already exists. Its name and the default issuer are unchanged.")
    return response


async def list_issuers(engine: SSHEngine, request: Request) -> Response | None:
    """List the IDs of the issuers, with their names and public keys."""
    after, limit = request.page
    default = get_default_issuer(engine.view)
    details = {
        issuer.id: {
            "issuer_name": issuer.stored.name,
            "is_default": default is not None and issuer.id == default.id,
            "public_key": issuer.stored.public,
        }
        for issuer in iterate_issuers(engine.view)
        if issuer.id > after
    }
    ids = sorted(details)[: limit if limit > 0 else None]
    return listing(ids, {issuer_id: details[issuer_id] for issuer_id in ids})


async def read_issuer(engine: SSHEngine, request: Request) -> Response | None:
    """Return an issuer's ID, name and public key."""
    return Response(data=_describe_issuer(require_issuer(engine.view, request.fields["issuer_ref"]).stored))


async def read_public_key_file(engine: SSHEngine, request: Request) -> Response | None:
    """Return an issuer's public key as a file for `TrustedUserCAKeys`. No token is required."""
    return encode_public_key_file(require_issuer(engine.view, request.fields["issuer_ref"]).stored)


async def rename_issuer(engine: SSHEngine, request: Request) -> Response | None:
    """Set an issuer's name, or remove it if the request has none."""
    name = request.get("issuer_name", "").strip()
    if request.has("issuer_name") and not name:
        raise BadRequest("expected non-empty issuer name")
    with engine.view.transaction() as tx:
        before = require_issuer(tx, request.fields["issuer_ref"]).stored
        after = msgspec.structs.replace(before, name=validate_issuer_name(tx, name, before.id))
        put_issuer(tx, after)
    await tx.commit()
    response = Response(data=_describe_issuer(after))
    if before.name not in {"", name}:
        await _warn_about_dangling_issuer_refs(engine, response, before.name)
    return response


async def delete_issuer(engine: SSHEngine, request: Request) -> Response | None:
    """Delete an issuer, if it exists. No other issuer becomes the default in its place."""
    with engine.view.transaction() as tx:
        issuer = find_issuer(tx, request.fields["issuer_ref"])
        key = "" if issuer is None else locate_issuer(tx, issuer.id)
        if key:
            tx.delete(key)
    await tx.commit()
    if issuer is None:
        return None
    response = Response()
    references = [issuer.stored.name, issuer.id]
    if key == DEFAULT_ISSUER.prefix:  # the storage key of the default issuer
        response.warn(f"Issuer {issuer.id} was the default issuer. Select another one with config/issuers.")
        references.append(DEFAULT_REFERENCE)
    await _warn_about_dangling_issuer_refs(engine, response, *references)
    return response if response.warnings else None


async def read_default(engine: SSHEngine, _request: Request) -> Response | None:
    """Return the ID of the default issuer."""
    return Response(data={"default": require_issuer(engine.view, DEFAULT_REFERENCE).id})


async def select_default(engine: SSHEngine, request: Request) -> Response | None:
    """Make an issuer the default."""
    reference = request.get("default", "").strip()
    if reference in {"", DEFAULT_REFERENCE}:
        raise BadRequest("invalid issuer specification; must be non-empty and can't be 'default'.")
    with engine.view.transaction() as tx:
        issuer = require_issuer(tx, reference)
        previous = get_default_issuer(tx)
        is_unchanged = previous is not None and previous.id == issuer.id
        if not is_unchanged:
            put_default_issuer(tx, issuer.stored)
    await tx.commit()
    response = Response(data={"default": issuer.id})
    if is_unchanged:
        response.warn("This issuer is already the default.")
    elif previous is not None:
        response.warn(
            f"The previous default issuer was {previous.id}. "
            "Keep trusting its public key until its certificates have expired."
        )
    return response


def _find_issuer_storage_key(engine: SSHEngine, captures: Mapping[str, str]) -> str | int:
    """Return the storage key that a watch on this path observes, or the index 0 if the issuer does not exist."""
    issuer = find_issuer(engine.view, captures["issuer_ref"])
    return 0 if issuer is None else locate_issuer(engine.view, issuer.id)


_REFERENCE: Final = Text("`default`, or the name or ID of an issuer.", values_from="issuers", label="Issuer")
_ISSUER_NAME: Final = Text("Name of the issuer; not `default`.", max_length=NAME_CHARACTERS_MAX)
_IMPORT_FIELDS: Final[dict[str, Field]] = {
    "issuer_name": _ISSUER_NAME,
    "set_default": Bool("Whether the new issuer becomes the default.", default=False),
    **KEY_FIELDS,
}
_RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "issuer_id": Text("ID of the issuer."),
    "issuer_name": _ISSUER_NAME,
    "public_key": Text("The public key in OpenSSH format."),
}

PATHS = (
    Path(
        "issuers",
        fields=PAGE_FIELDS,
        list=list_issuers,
        reaches=(Equivalent(Operation.READ, "config/ca", applies_to=Operation.LIST),),
        help="List the issuers.",
    ),
    *(
        Path(
            pattern,
            fields=_IMPORT_FIELDS,
            update=import_issuer,
            response_fields=_RESPONSE_FIELDS,
            reaches=(Equivalent(Operation.UPDATE, "config/ca"),),
            help=summary,
            title="Add an issuer",
        )
        for pattern, summary in (
            ("issuers/import", "Generate or import an issuer."),
            ("issuers/import/{issuer_name}", "Generate or import a named issuer."),
        )
    ),
    Path(
        "issuer/{issuer_ref}",
        fields={"issuer_ref": _REFERENCE, "issuer_name": _ISSUER_NAME},
        read=read_issuer,
        update=rename_issuer,
        delete=delete_issuer,
        locate_record=_find_issuer_storage_key,
        response_fields=_RESPONSE_FIELDS,
        reaches=declare_alias("config/ca", Operation.READ, Operation.UPDATE, Operation.DELETE),
        help="Read, rename or delete an issuer.",
    ),
    Path(
        "issuer/{issuer_ref}/public_key",
        fields={"issuer_ref": _REFERENCE},
        read=read_public_key_file,
        unauthenticated=True,
        locate_record=_find_issuer_storage_key,
        help="Read an issuer's public key.",
    ),
    Path(
        "config/issuers",
        fields={"default": Text("Name or ID of the default issuer.", values_from="issuers")},
        read=read_default,
        update=select_default,
        locate_record=DEFAULT_ISSUER.locate,
        response_fields={"default": Text("ID of the default issuer.")},
        reaches=declare_alias("config/ca", Operation.READ, Operation.UPDATE),
        help="Read or select the default issuer.",
        title="Default issuer",
    ),
)
