"""Parse the settings of a WebAuthn method from a request."""

import re
from typing import Final

from strongroom_node.engines.identity.engine import validate_name
from strongroom_node.identity.mfa.passkeys.challenges import KEY_BYTES
from strongroom_node.identity.mfa.records import WebAuthnSettings
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, StringList, Text
from strongroom_node.sdk.request import Request
from strongroom_storage.crypto.entropy import random_bytes

_DOMAIN: Final = r"(?:[a-z0-9-]{1,63}\.)*[a-z][a-z0-9-]{0,62}"
"""A DNS name in lower case. Its last label starts with a letter, which excludes IP addresses."""
_ORIGIN: Final = re.compile(rf"(?P<scheme>https?)://(?P<host>{_DOMAIN})(?::(?P<port>[1-9][0-9]{{0,4}}))?")
_DEFAULT_PORTS: Final = {"https": "443", "http": "80"}
_PORT_MAX: Final = 65535

FIELDS: Final[dict[str, Field]] = {
    "rp_id": Text(
        "Domain that the passkeys are bound to, such as vault.example.com. It cannot be changed.",
        required=True,
        max_length=253,
        label="Relying party ID",
    ),
    "rp_name": Text("Name that browsers show. Default: rp_id.", max_length=64, label="Relying party name"),
    "allowed_origins": StringList(
        "Exact origins of the web UI, such as https://vault.example.com:8200. Each host is rp_id or below it.",
        required=True,
        max_items=32,
        max_length=8192,
    ),
    "enrollment_method_ids": StringList(
        "Other MFA methods that may authorize a person's first passkey instead of an invitation. "
        "Until a person has a passkey, an attacker who can pass or enroll in one of them can add one.",
        max_items=16,
        max_length=1024,
        values_from="/identity/mfa/method",
    ),
}


def parse_webauthn_settings(request: Request) -> WebAuthnSettings:
    """Parse WebAuthn settings, and generate the key that a new method needs. Raises BadRequest."""
    rp_id = request.get("rp_id", "").lower()
    if not re.fullmatch(_DOMAIN, rp_id):
        raise BadRequest("rp_id must be a domain name without a scheme or port; browsers reject an IP address")
    origins = [_parse_origin(text, rp_id) for text in request.get("allowed_origins", ())]
    if not origins:
        raise BadRequest("allowed_origins must have at least one origin")
    return WebAuthnSettings(
        rp_id=rp_id,
        rp_name=validate_name(request.get("rp_name", "")) or rp_id,
        allowed_origins=tuple(dict.fromkeys(origins)),
        challenge_key=random_bytes(KEY_BYTES),
        enrollment_method_ids=tuple(dict.fromkeys(request.get("enrollment_method_ids", ()))),
    )


def _parse_origin(text: str, rp_id: str) -> str:
    """Return an origin as browsers serialize it: in lower case, and without its scheme's default port."""
    origin = _ORIGIN.fullmatch(text.lower().removesuffix("/"))
    if origin is None or int(origin["port"] or 0) > _PORT_MAX:
        raise BadRequest(f'allowed_origins: "{text[:128]}" is not of the form https://host or https://host:port')
    scheme, host, port = origin.group("scheme", "host", "port")
    if scheme == "http" and not f".{host}".endswith(".localhost"):
        raise BadRequest(f'allowed_origins: "{text[:128]}" must use https; browsers exempt only localhost')
    if not f".{host}".endswith(f".{rp_id}"):
        raise BadRequest(f'allowed_origins: the host of "{text[:128]}" is neither rp_id nor below it')
    return f"{scheme}://{host}" if port in {None, _DEFAULT_PORTS[scheme]} else f"{scheme}://{host}:{port}"
