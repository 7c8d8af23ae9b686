"""Manage the roles: `role`."""

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import order_store
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.names import DOMAIN_OPTIONS
from strongroom_node.engines.pki_external_ca.records import ACCOUNTS, CHALLENGE_TYPES, DNS_01, OPEN_INDEX, ROLES, Role
from strongroom_node.sdk.acme.keys import KEY_TYPES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, StringList, Text
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_uuid

ALLOWED_DOMAINS_MAX: Final = 250
"""Maximum domains of a role. Each read of a certificate compares up to 100 names with them, on the event loop."""

_CERTIFICATE_KEY_TYPES: Final = tuple(key_type for key_type in KEY_TYPES if key_type != "rsa-8192")
_CHOICES: Final = {
    "allowed_domain_options": DOMAIN_OPTIONS,
    "allowed_challenge_types": CHALLENGE_TYPES,
    "csr_generate_key_type": _CERTIFICATE_KEY_TYPES,
    "csr_identifier_population": ("cn_first", "sans_only"),
}


def build_role(before: Role | None, request: Request, now: float) -> Role:
    """Apply a request to a role. An empty choice selects its default. Raises BadRequest."""
    defaults = Role(id=random_uuid(), created=now)
    role = apply_request_fields(before or defaults, request, updated=now)
    role = replace(role, **{name: getattr(role, name) or getattr(defaults, name) for name in _CHOICES})
    for name, choices in _CHOICES.items():
        value = getattr(role, name)
        if not set(choices).issuperset([value] if isinstance(value, str) else value):
            raise BadRequest(f"{name} accepts only {', '.join(choices)}")
    if role.auto_renew and DNS_01 not in role.allowed_challenge_types:
        raise BadRequest("auto_renew needs dns-01 in allowed_challenge_types, because no caller attends a renewal")
    return role


def _describe_role(role: Role) -> dict[str, Any]:
    data = msgspec.structs.asdict(role)
    del data["id"]
    dates = {"creation_date": data.pop("created"), "last_updated_date": data.pop("updated")}
    return data | {name: format_rfc3339(time) for name, time in dates.items()}


async def _read_role(engine: ExternalCAEngine, request: Request) -> Response | None:
    role = ROLES.find(engine, request)
    return None if role is None else Response(data={"name": ROLES.key(request), **_describe_role(role)})


async def _write_role(engine: ExternalCAEngine, request: Request) -> Response:
    name = ROLES.key(request)
    with engine.view.transaction() as tx:
        before = ROLES.get(tx, name)
        role = build_role(before, request, engine.system.now())
        if not is_name(role.acme_account_name) or ACCOUNTS.get(tx, role.acme_account_name) is None:
            raise BadRequest("acme_account_name must name an account below config/acme-account")
        is_moved = before is not None and role.acme_account_name != before.acme_account_name
        if is_moved and tx.list_page(f"{OPEN_INDEX}{role.id}/", limit=1):
            raise BadRequest("acme_account_name cannot be changed while the role has active orders: wait for them")
        ROLES.put(tx, name, before, role)
        if before is not None and before.auto_renew != role.auto_renew:
            order_store.wake_role_tasks(engine, tx, role)
    await tx.commit()
    return Response(data={"name": name, **_describe_role(role)})


async def _delete_role(engine: ExternalCAEngine, request: Request) -> None:
    name = ROLES.key(request)
    with engine.view.transaction() as tx:
        if (role := ROLES.get(tx, name)) is not None:
            if not request.get("force") and tx.list_page(f"{OPEN_INDEX}{role.id}/", limit=1):
                raise BadRequest("the role has active orders: wait for them, or set force")
            ROLES.put(tx, name, role, None)
            order_store.wake_role_tasks(engine, tx, role)
    await tx.commit()


PATHS: Final = ROLES.paths(
    "role/{name}",
    fields={
        "name": Text("Name of the role."),
        "acme_account_name": Text(
            "The account that orders and revokes.",
            max_length=512,
            required=True,
            values_from="config/acme-account",
        ),
        "allowed_domains": StringList(
            "Domains for which certificates may be ordered. They may contain identity templates.",
            max_items=ALLOWED_DOMAINS_MAX,
            max_length=32 << 10,
            common=True,
        ),
        "allowed_domain_options": StringList(
            "Which names a domain allows: bare_domains, subdomains or globs. A wildcard also needs wildcards.",
            max_items=16,
            common=True,
        ),
        "allowed_challenge_types": StringList(
            "Challenges that may be used: http-01, dns-01 or tls-alpn-01.", default=list(CHALLENGE_TYPES), max_items=16
        ),
        "csr_generate_key_type": Text("Type of generated keys.", default="ec-256", options=_CERTIFICATE_KEY_TYPES),
        "csr_identifier_population": Text(
            "Whether the first name is also the common name (cn_first) or not (sans_only).",
            default="cn_first",
            options=_CHOICES["csr_identifier_population"],
        ),
        "auto_renew": Bool(
            "Renew when the CA advises it, or after two thirds of the lifetime. Each name needs a DNS provider.",
            default=False,
            common=True,
        ),
        "force": Bool("Delete the role despite active orders.", query=True),
    },
    read=_read_role,
    write=_write_role,
    delete=_delete_role,
    describe=_describe_role,
    response_fields={
        "creation_date": Text("When the role was created."),
        "last_updated_date": Text("When the role was last changed."),
    },
    has_create=True,
    keeps_omitted_fields=True,
    allowed_during_takeover_hold=True,
    write_exposure=Exposure.NOTHING,
    help="Manage a role, which defines the certificates that may be ordered. Deleting it deletes their keys.",
    list_help="List the roles.",
)
