"""Roles for dynamic accounts."""

from typing import Final

import msgspec

from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.records import ROLES, Role, with_nested_listing
from strongroom_node.engines.ldap.templates import (
    LDIF_CHARACTERS_MAX,
    build_template_values,
    generate_username,
    render_account_ldifs,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Name, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_LDIF_FIELDS: Final = {
    "creation_ldif": Text(
        "LDIF template that creates an account; may be base64.", common=True, max_length=LDIF_CHARACTERS_MAX
    ),
    "deletion_ldif": Text(
        "LDIF template that deletes the account; may be base64.", common=True, max_length=LDIF_CHARACTERS_MAX
    ),
    "rollback_ldif": Text(
        "LDIF template that undoes a failed creation. Default: `deletion_ldif`.",
        max_length=LDIF_CHARACTERS_MAX,
        ignores_null=True,
    ),
}


def _decode_ldif(text: str) -> str:
    """Decode a template that is in base64. LDIF has colons, so it is never valid base64 itself."""
    try:
        return decode_base64(text).decode()
    except Base64Invalid, UnicodeError:
        return text


def _update_role(before: Role | None, request: Request) -> Role:
    templates = {name: _decode_ldif(request.fields[name]) for name in _LDIF_FIELDS if request.has(name)}
    role = apply_request_fields(before or Role(), request, **templates)
    for name in ("creation_ldif", "deletion_ldif"):
        if not getattr(role, name):
            raise BadRequest(f"missing {name}")
    return role


async def _write(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Store a role, after checking that its templates render with example values."""
    name, now = ROLES.key(request), engine.system.now()
    role = _update_role(ROLES.find(engine, request), request)
    username = generate_username(role, name, "token", now)
    await engine.system.run_blocking(
        render_account_ldifs, role, build_template_values(username, "password", name, "token", (now, now))
    )
    await ROLES.update_from_request(engine, request, _update_role)
    return None


PATHS = with_nested_listing(
    ROLES,
    ROLES.paths(
        "role/{name+}",
        fields={
            "name": Name("Name of the role."),
            **_LDIF_FIELDS,
            "username_template": Text("Template for generated usernames.", ignores_null=True),
            "default_ttl": Duration("Default lease TTL of accounts.", common=True),
            "max_ttl": Duration("Maximum lease TTL, including renewals."),
        },
        describe=msgspec.structs.asdict,
        write=_write,
        has_create=True,
        allowed_during_takeover_hold=True,  # allowed during the hold after a takeover, because LDAP is not changed
        help="Manage roles, which create an account for each lease.",
        list_help="List roles.",
    ),
)
