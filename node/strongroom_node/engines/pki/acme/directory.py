"""The ACME configuration, the directory resources and all ACME routes."""

import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from strongroom_node.engines.pki.acme import accounts, authorizations, management, orders, revocation
from strongroom_node.engines.pki.acme.records import (
    CONFIG,
    EAB_POLICIES,
    EXTERNAL_ACCOUNT_BINDINGS,
    Config,
    load_acme_config,
)
from strongroom_node.engines.pki.acme.service import (
    NONCE_KEY_BYTES,
    NONCE_KEY_PATH,
    SIGN_VERBATIM_POLICY,
    build_directory_url,
    get_directory_path,
    issue_nonce,
    require_jws,
)
from strongroom_node.engines.pki.engine import ROLES, PKIEngine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Field, StringList, Text
from strongroom_node.sdk.names.hosts import canonicalize_ip_address
from strongroom_node.sdk.parsing.cidr import parse_cidr_blocks
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.crypto.entropy import random_bytes

REQUIRED_HEADERS: Final = ("Link", "Location", "Replay-Nonce")
"""Response headers that clients require. The mount must be tuned to allow them."""

_OPEN_REGISTRATION_WARNING: Final = (
    "Any client that can reach this mount can register an account and obtain certificates for names "
    "that it controls. Set eab_policy=always-required to require an external account binding."
)
_RESOLVER_ADDRESS: Final = re.compile(r"(?:\[[0-9a-fA-F:.]+\]|[0-9.]+):\d{1,5}")


async def read_directory(engine: PKIEngine, request: Request) -> Response | None:
    """Return the directory object, which lists the URLs of the ACME resources."""
    base_url = build_directory_url(engine, get_directory_path(request))
    resource_paths = {
        "newNonce": "new-nonce",
        "newAccount": "new-account",
        "newOrder": "new-order",
        "revokeCert": "revoke-cert",
        "keyChange": "key-change",
        "renewalInfo": "renewal-info",
    }
    requires_eab = load_acme_config(engine).eab_policy != "not-required"
    document: dict[str, Any] = {name: f"{base_url}/{path}" for name, path in resource_paths.items()}
    document["meta"] = {"externalAccountRequired": requires_eab}
    return Response(raw=EncodedResponse(200, msgspec.json.encode(document)))


async def read_nonce(engine: PKIEngine, request: Request) -> Response | None:
    """Return a new nonce for a GET request."""
    return _build_nonce_response(engine, request, 204)


async def handle_nonce_head(engine: PKIEngine, request: Request) -> Response | None:
    """Return a new nonce for a HEAD request."""
    return _build_nonce_response(engine, request, 200)


def _build_nonce_response(engine: PKIEngine, request: Request, status: int) -> Response:
    base_url = build_directory_url(engine, get_directory_path(request))
    headers = {
        "Replay-Nonce": issue_nonce(engine),
        "Cache-Control": "no-store",
        "Link": f'<{base_url}/directory>;rel="index"',
    }
    return Response(raw=EncodedResponse(status, content_type=""), headers=headers)


# --- settings


def _describe_config(config: Config) -> dict[str, Any]:
    return {**msgspec.structs.asdict(config), "max_ttl": config.effective_max_ttl}


async def read_config(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the ACME configuration."""
    return Response(data=_describe_config(load_acme_config(engine)))


async def write_config(engine: PKIEngine, request: Request) -> Response | None:
    """Update the ACME settings that the request provides."""

    def apply_fields(before: Config | None, config_request: Request) -> Config:
        before = before or Config()
        return validate_config(
            engine,
            apply_request_fields(before, config_request, max_ttl=int(config_request.get("max_ttl", before.max_ttl))),
        )

    config = await CONFIG.update_from_request(engine, request, apply_fields)
    with engine.view.transaction() as tx:
        if tx.get(NONCE_KEY_PATH) is None:
            tx.put(NONCE_KEY_PATH, random_bytes(NONCE_KEY_BYTES))
    await tx.commit()
    response = Response(data=_describe_config(config))
    allowed = {name.lower() for name in engine.mount.config.allowed_response_headers}
    if config.enabled and (missing := [name for name in REQUIRED_HEADERS if name.lower() not in allowed]):
        response.warn(
            "ACME clients need response headers that this mount does not allow yet: tune it with "
            + " ".join(f"-allowed-response-headers={name}" for name in missing)
        )
    if config.enabled and config.eab_policy == "not-required":
        response.warn(_OPEN_REGISTRATION_WARNING)
    return response


def validate_config(engine: PKIEngine, config: Config) -> Config:
    """Validate the ACME configuration and return it normalized. Raises BadRequest."""
    if config.eab_policy not in EAB_POLICIES:
        valid_policies = ", ".join(f"'{policy}'" for policy in EAB_POLICIES)
        raise BadRequest(f"invalid eab policy name provided, valid values are {valid_policies}")
    policy, role = config.default_directory_policy, config.default_directory_policy.removeprefix("role:")
    if policy not in {SIGN_VERBATIM_POLICY, "forbid"} and not policy.startswith("role:"):
        raise BadRequest("default_directory_policy must be sign-verbatim, forbid or role:<name>")
    if policy.startswith("role:") and ROLES.get(engine.view, role) is None:
        raise BadRequest(f"default directory policy role {role} is not a valid ACME role: role does not exist")
    if config.dns_resolver and not _is_resolver_address(config.dns_resolver):
        raise BadRequest("dns_resolver must be an IP address with a port, such as 10.0.0.53:53")
    if config.enabled and not engine.get_cluster_config().path:
        raise BadRequest("ACME feature requires local cluster 'path' field configuration to be set")
    for name in ("challenge_permitted_ip_ranges", "challenge_excluded_ip_ranges"):
        try:
            parse_cidr_blocks(getattr(config, name))  # stored as written, so that Terraform sees no difference
        except BadRequest as error:
            raise BadRequest(f"invalid CIDR or IP address in {name}: {error.messages[0]}") from None
    return msgspec.structs.replace(config, validation_cidrs=parse_cidr_blocks(config.validation_cidrs))


def _is_resolver_address(text: str) -> bool:
    host, _, port = text.rpartition(":")
    return (
        _RESOLVER_ADDRESS.fullmatch(text) is not None
        and bool(canonicalize_ip_address(host.strip("[]")))
        and int(port) < 1 << 16
    )


# --- paths

_JWS_FIELDS: Final[dict[str, Field]] = {
    "protected": Text("Protected header of the JWS, in base64url."),
    "payload": Text("Payload of the JWS, in base64url; empty for POST-as-GET."),
    "signature": Text("The signature, in base64url."),
}
_CONFIG_FIELDS: Final[dict[str, Field]] = {
    "enabled": Bool("Whether ACME is enabled."),
    "default_directory_policy": Text("Policy of acme/directory: sign-verbatim for any name, role:<name>, or forbid."),
    "allowed_roles": StringList("Roles that may be used with ACME; * for all."),
    "allowed_issuers": StringList("Issuers that may be used with ACME; * for all."),
    "allow_role_ext_key_usage": Bool(
        "Whether certificates get the role's extended key usages instead of only ServerAuth."
    ),
    "eab_policy": Text("When an external account binding (EAB) is required.", choices=EAB_POLICIES),
    "max_ttl": Duration("Maximum TTL of certificates; the role's limits also apply. Default: 90 days."),
    "challenge_permitted_ip_ranges": StringList("If set, challenge validation connects only to these CIDR blocks."),
    "challenge_excluded_ip_ranges": StringList("CIDR blocks that challenge validation never connects to."),
    "dns_resolver": Text("DNS resolver for challenge validation, such as 10.0.0.53:53. Default: the system's."),
    "validation_cidrs": StringList(
        "CIDR blocks that validation may connect to even if they are loopback or link-local."
    ),
}
_ID_FIELDS: Final = {
    "auth_id": Text("ID of the authorization."),
    "challenge_type": Text("Type of the challenge, such as `http-01`."),
    "kid": Text("ID of the account."),
    "order_id": Text("ID of the order."),
}
_CERTIFICATE_FIELDS: Final = {"certificate": Text("The certificate's identifier, as RFC 9773 defines it.")}


def _build_paths() -> Iterator[Path]:
    role_fields, issuer_fields = (
        {"role": Text("Name of the role.", values_from="roles")},
        {"issuer_ref": Text("ID or name of the issuer.", values_from="issuers", label="Issuer")},
    )
    acme_handlers = {
        "new-order": orders.new_order,
        "orders": orders.list_orders,
        "order/{order_id}": orders.read_order,
        "order/{order_id}/finalize": orders.finalize_order,
        "order/{order_id}/cert": orders.read_certificate,
        "authorization/{auth_id}": authorizations.read_or_deactivate_authorization,
        "challenge/{auth_id}/{challenge_type}": authorizations.handle_challenge,
        "account/{kid}": accounts.read_or_update_account,
        "key-change": accounts.roll_over_key,
        "revoke-cert": revocation.revoke,
    }
    handlers = {"new-account": require_jws(accounts.new_account, with_jwk=True)}
    handlers |= {pattern: require_jws(acme_handler) for pattern, acme_handler in acme_handlers.items()}
    for prefix, fields in (
        ("acme/", {}),
        ("roles/{role}/acme/", role_fields),
        ("issuer/{issuer_ref}/acme/", issuer_fields),
        ("issuer/{issuer_ref}/roles/{role}/acme/", {**issuer_fields, **role_fields}),
    ):
        common_options: dict[str, Any] = {"fields": fields, "unauthenticated": True}
        yield Path(f"{prefix}directory", read=read_directory, help="Read the ACME directory.", **common_options)
        yield Path(f"{prefix}new-nonce", read=read_nonce, head=handle_nonce_head, help="Get a nonce.", **common_options)
        yield Path(
            f"{prefix}renewal-info/{{certificate}}",
            read=revocation.read_renewal_info,
            help="Read a certificate's renewal information (ARI).",
            fields={**fields, **_CERTIFICATE_FIELDS},
            unauthenticated=True,
        )
        for pattern, handler in handlers.items():
            id_fields = {name: field for name, field in _ID_FIELDS.items() if f"{{{name}}}" in pattern}
            yield Path(
                prefix + pattern,
                fields={**_JWS_FIELDS, **fields, **id_fields},
                update=handler,
                unauthenticated=True,
                where=Where.DEFAULT,
                help="ACME protocol endpoint.",
            )
        yield Path(
            f"{prefix}new-eab",
            fields=fields,
            update=accounts.create_eab,
            write_exposure=Exposure.CREDENTIAL,
            help="Create an external account binding (EAB).",
            title="Create an external account binding",
            shown_once=True,
        )


PATHS = (
    Path("config/acme", fields=_CONFIG_FIELDS, read=read_config, update=write_config, help="Configure ACME."),
    Path(
        "eab",
        fields=PAGE_FIELDS,
        list=accounts.list_eabs,
        help="List external account bindings.",
        title="External account bindings",
    ),
    Path(
        "eab/{name}",
        fields={"name": Text("ID of the binding.")},
        delete=EXTERNAL_ACCOUNT_BINDINGS.delete,
        help="Delete an external account binding.",
        title="Delete a binding",
    ),
    *management.PATHS,
    *_build_paths(),
)
