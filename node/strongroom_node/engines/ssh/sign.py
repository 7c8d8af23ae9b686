"""SSH certificates for the caller's public key or for a generated key pair."""

import hashlib
import re
from collections.abc import Mapping
from functools import partial
from typing import Final

from cryptography.hazmat.primitives.asymmetric import rsa

from strongroom_node.engines.ssh import keypair
from strongroom_node.engines.ssh.ca import require_ca
from strongroom_node.engines.ssh.certificate import (
    CERTIFICATE_TYPES,
    SSHCertificateTemplate,
    sign_certificate,
    sign_certificate_externally,
)
from strongroom_node.engines.ssh.engine import SigningRole, SSHEngine, build_unknown_role_error, split_comma_list
from strongroom_node.engines.ssh.issuer_store import DEFAULT_REFERENCE, Issuer, require_issuer
from strongroom_node.engines.ssh.keypair import SubjectKey
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, Int, KeyValue, Text
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_bytes

PRINCIPALS_MAX: Final = 256
"""OpenSSH's limit on principals per certificate (SSHKEY_CERT_MAX_PRINCIPALS)."""

TEXT_BYTES_MAX: Final = 16 << 10
"""Maximum size of all strings in a certificate together. Servers reject large certificates."""
_TEXT_TOO_LONG_ERROR: Final = f"key_id, principals and options have more than {TEXT_BYTES_MAX} bytes in total"

_DOT: Final = re.compile(r"\.")
_PLACEHOLDER: Final = re.compile(r"\{\{\s*(\w+)\s*\}\}")


async def sign_key(engine: SSHEngine, request: Request) -> Response | None:
    """Sign the caller's public key."""
    role = _get_signing_role(engine, request)
    if not (text := request.get("public_key", "")):
        raise BadRequest("missing public_key")
    public = keypair.parse_subject_key(text)
    keypair.check_key_length(public, role.allowed_user_key_lengths)
    return await _sign_certificate(engine, request, role, public)


async def issue(engine: SSHEngine, request: Request) -> Response | None:
    """Generate a key pair and sign it. The private key is returned but not stored."""
    role = _get_signing_role(engine, request)
    key_spec = keypair.parse_key_spec(request.get("key_type"), request.get("key_bits"), default_rsa_bits=2048)
    private = await engine.system.run_long(key_spec.generate_key)
    keypair.check_key_length(private.public_key(), role.allowed_user_key_lengths)
    response = await _sign_certificate(engine, request, role, private.public_key())
    response.data = {
        **(response.data or {}),
        "private_key": keypair.encode_private_key(private),
        "private_key_type": key_spec.type,
    }
    return response


def _get_signing_role(engine: SSHEngine, request: Request) -> SigningRole:
    name = request.fields["role"]
    role = engine.get_role(name)
    if role is None:
        raise build_unknown_role_error(name)
    if not isinstance(role, SigningRole):
        raise BadRequest(f"role {name} is an OTP role and cannot sign keys")
    return role


async def _sign_certificate(engine: SSHEngine, request: Request, role: SigningRole, public: SubjectKey) -> Response:
    is_default = role.issuer_ref == DEFAULT_REFERENCE
    issuer = require_ca(engine) if is_default else require_issuer(engine.view, role.issuer_ref)
    _check_request_size(request)
    now, serial = int(engine.system.now()), int.from_bytes(random_bytes(8), "big")
    response = Response()
    template = SSHCertificateTemplate(
        type=_select_cert_type(request, role),
        public_key=public,
        serial=serial,
        key_id=_build_key_id(request, role, public),
        principals=_select_principals(engine, request, role),
        valid_after=max(0, now - role.not_before_duration),
        valid_before=now + _select_ttl(engine, request, role),
        critical_options=_select_critical_options(request, role),
        extensions=_select_extensions(engine, request, role, response),
    )
    _check_certificate_size(template)
    signed_key = await _sign_with_issuer(engine, issuer, template, role.algorithm_signer)
    response.data = {"serial_number": f"{serial:x}", "signed_key": signed_key, "issuer_id": issuer.id}
    return response


async def _sign_with_issuer(engine: SSHEngine, issuer: Issuer, template: SSHCertificateTemplate, algorithm: str) -> str:
    """Sign a certificate. Nothing else uses an issuer's private key."""
    if reference := issuer.stored.external_key_ref:
        sign = partial(engine.system.external_keys.sign, reference, issuer.public)
        return await sign_certificate_externally(template, issuer.public, algorithm, sign)
    job = partial(sign_certificate, template, issuer.private, algorithm)
    return await engine.system.run_blocking(job) if isinstance(issuer.private, rsa.RSAPrivateKey) else job()


def _check_request_size(request: Request) -> None:
    """Reject an oversized request early, because checking it against the role's allow lists takes quadratic time."""
    options = (*request.get("critical_options", {}).items(), *request.get("extensions", {}).items())
    texts = (request.get("valid_principals", ""), *(text for option in options for text in option))
    if sum(map(len, texts)) > TEXT_BYTES_MAX:
        raise BadRequest(_TEXT_TOO_LONG_ERROR)


def _check_certificate_size(template: SSHCertificateTemplate) -> None:
    options = (*template.critical_options.items(), *template.extensions.items())
    texts = (template.key_id, *template.principals, *(text for option in options for text in option))
    if sum(len(text.encode()) for text in texts) > TEXT_BYTES_MAX:
        raise BadRequest(_TEXT_TOO_LONG_ERROR)


def _select_cert_type(request: Request, role: SigningRole) -> str:
    requested = str(request.get("cert_type"))
    if requested not in CERTIFICATE_TYPES:
        raise BadRequest("cert_type must be either 'user' or 'host'")
    if not (role.allow_user_certificates if requested == "user" else role.allow_host_certificates):
        raise BadRequest(f"cert_type '{requested}' is not allowed by role")
    return requested


def _build_key_id(request: Request, role: SigningRole, public: SubjectKey) -> str:
    """Return the key ID, which servers log when the certificate is used."""
    if requested := request.get("key_id", ""):
        if not role.allow_user_key_ids:
            raise BadRequest("setting key_id is not allowed by role")
        return str(requested)
    name = "" if request.auth is None else request.auth.display_name
    values = {
        "token_display_name": name,
        "role_name": request.fields["role"],
        "public_key_hash": hashlib.sha256(keypair.encode_public_blob(public)).hexdigest(),
    }
    default_format = "vault-{{token_display_name}}-{{public_key_hash}}" if name else "vault-{{public_key_hash}}"
    return _PLACEHOLDER.sub(
        lambda placeholder_match: values.get(placeholder_match[1], placeholder_match[0]),
        role.key_id_format or default_format,
    )


def _select_ttl(engine: SSHEngine, request: Request, role: SigningRole) -> int:
    max_ttl = int(role.max_ttl or engine.system.max_lease_ttl())
    requested = int(request.get("ttl", 0))
    if requested > max_ttl:
        raise BadRequest(f"ttl is larger than maximum allowed {max_ttl}")
    return requested or min(int(role.ttl or engine.system.default_lease_ttl()), max_ttl)


# --- principals, critical options and extensions


def _select_principals(engine: SSHEngine, request: Request, role: SigningRole) -> list[str]:
    """Return the certificate's principals. Raise BadRequest if the role does not allow one of them."""
    is_host = request.get("cert_type") == "host"
    allowed, is_templated = (
        (role.allowed_domains, role.allowed_domains_template)
        if is_host
        else (role.allowed_users, role.allowed_users_template)
    )
    requested = sorted(set(split_comma_list(request.get("valid_principals", ""))))
    if not requested and not is_host:
        requested = split_comma_list(role.default_user)
        if role.default_user_template:
            requested = [_expand_template(engine, request, text) for text in requested]
    if not requested and not role.allow_empty_principals:
        raise BadRequest(
            "refusing to issue unsafe, globally-valid certificate with no principals specified; set valid_principals "
            "or default_user, or allow_empty_principals on the role"
        )
    if len(requested) > PRINCIPALS_MAX:
        raise BadRequest(f"a certificate can have at most {PRINCIPALS_MAX} principals")
    if not requested or allowed.strip() == "*":
        return requested
    allowed_names = frozenset(split_comma_list(allowed))
    templates = sorted(allowed_names) if is_templated else []
    if templates:
        allowed_names = frozenset(filter(None, (engine.expand_template(request, text) for text in templates)))
    if not allowed_names:
        raise engine.build_name_error("role is not configured to allow any principals", request, templates)
    max_domain_length = max(map(len, allowed_names)) if is_host else 0
    for name in requested:
        if not (_is_host_allowed(name, allowed_names, max_domain_length, role) if is_host else name in allowed_names):
            raise engine.build_name_error(f"{name} is not a valid value for valid_principals", request, templates)
    return requested


def _is_host_allowed(name: str, domains: frozenset[str], max_domain_length: int, role: SigningRole) -> bool:
    """Return whether the role allows the host. Suffixes longer than `max_domain_length` are skipped."""
    if role.allow_bare_domains and name in domains:
        return True
    dots = _DOT.finditer(name, max(0, len(name) - max_domain_length - 1))
    return role.allow_subdomains and any(name[dot.end() :] in domains for dot in dots)


def _expand_template(engine: SSHEngine, request: Request, text: str) -> str:
    expanded = engine.expand_template(request, text)
    if expanded is None:
        reason = engine.explain_forbidden_value(request, text) or "the caller's identity has no such value"
        raise BadRequest(f"template '{text}' could not be rendered: {reason}")
    return expanded


def _select_critical_options(request: Request, role: SigningRole) -> Mapping[str, str]:
    requested_options: dict[str, str] = request.get("critical_options", {})
    allowed = split_comma_list(role.allowed_critical_options)
    if allowed and (disallowed := sorted(name for name in requested_options if name not in allowed)):
        raise BadRequest(f"critical options not on allowed list: [{' '.join(disallowed)}]")
    return requested_options or role.default_critical_options


def _select_extensions(engine: SSHEngine, request: Request, role: SigningRole, response: Response) -> Mapping[str, str]:
    requested_extensions: dict[str, str] = request.get("extensions", {})
    if requested_extensions:
        allowed = split_comma_list(role.allowed_extensions)
        disallowed = sorted(name for name in requested_extensions if name not in allowed)
        if disallowed and role.allowed_extensions.strip() != "*":
            raise BadRequest(f"extensions [{' '.join(disallowed)}] are not on allowed list")
        return requested_extensions
    if not role.default_extensions_template:
        return role.default_extensions
    default_extensions = {
        name: engine.expand_template(request, text, forbidden_characters="")
        for name, text in role.default_extensions.items()
    }
    if unresolved := sorted(name for name, value in default_extensions.items() if value is None):
        response.warn(f"extensions [{' '.join(unresolved)}] were omitted: the caller's identity has no value for them")
    return {name: value for name, value in default_extensions.items() if value is not None}


_FIELDS: Final[dict[str, Field]] = {
    "role": Text("Name of the role.", values_from="roles"),
    "cert_type": Text("Certificate type: `user` or `host`.", default="user", choices=tuple(CERTIFICATE_TYPES)),
    "valid_principals": CommaSeparatedText(
        "Usernames or host names that the certificate is valid for, comma-separated."
    ),
    "ttl": Duration("TTL of the certificate. Default: the role's."),
    "key_id": Text("Key ID, if the role allows setting it."),
    "critical_options": KeyValue("Critical options. Default: the role's."),
    "extensions": KeyValue("Extensions. Default: the role's."),
}

PATHS = (
    Path(
        "sign/{role}",
        fields={**_FIELDS, "public_key": Text("The public key in OpenSSH format.", required=True, syntax="file")},
        update=sign_key,
        where=Where.ANY_NODE,
        response_fields={
            "signed_key": Text("The SSH certificate."),
            "serial_number": Text("Serial number of the certificate."),
            "issuer_id": Text("ID of the signing issuer."),
        },
        write_exposure=Exposure.SSH_CERTIFICATE,
        help="Sign an SSH key.",
        ui_shown_if=({"key_type": ("ca",)},),
    ),
    Path(
        "issue/{role}",
        fields={
            **_FIELDS,
            "key_type": Text(
                "Type of the new key: rsa, ec or ed25519.", default="rsa", options=("rsa", "ec", "ed25519")
            ),
            "key_bits": Int("Key size in bits; 0 for the key type's default.", default=0),
        },
        update=issue,
        where=Where.ANY_NODE,
        response_fields={
            "signed_key": Text("The SSH certificate."),
            "serial_number": Text("Serial number of the certificate."),
            "issuer_id": Text("ID of the signing issuer."),
            "private_key": Text("The private key. It cannot be read again.", secret=True),
            "private_key_type": Text("Type of the private key."),
        },
        write_exposure=Exposure.SSH_CERTIFICATE,
        help="Generate a key pair and sign it.",
        title="Issue a key and certificate",
        ui_shown_if=({"key_type": ("ca",)},),
        shown_once=True,
    ),
)
