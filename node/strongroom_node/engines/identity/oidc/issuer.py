"""The issuer URL (`iss`) of identity tokens."""

from typing import Final
from urllib.parse import urlsplit

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.sdk.errors import BadRequest

EXPLICIT_ISSUER_WARNING: Final = (
    'If "issuer" is set explicitly, all tokens must be validated against that address. Setting issuer to "" will '
    "restore the default behavior of using the cluster's api_addr as the issuer."
)


def resolve_issuer_url(engine: IdentityEngine, configured: str, path: str) -> str:
    """Return the issuer URL. By default it uses the active node's address, so only that node can compute it."""
    if not configured:
        with engine.store.oidc.transaction():  # makes a standby forward the request
            pass
    return f"{configured or engine.system.api_address()}/v1/{engine.system.namespace.path}identity/oidc{path}"


def validate_issuer_url(text: str) -> str:
    """Return the issuer unchanged. Raise BadRequest unless it has only a scheme, a host and an optional port."""
    if not text:
        return ""
    try:
        url_parts = urlsplit(text)
        is_valid = bool(url_parts.hostname) and url_parts.scheme in {"http", "https"} and (url_parts.port or 1) > 0
    except ValueError:
        is_valid = False
    if not is_valid or text.lower() != f"{url_parts.scheme}://{url_parts.netloc}".lower() or "@" in url_parts.netloc:
        raise BadRequest(
            "invalid issuer, which must include only a scheme, host, and optional port (e.g. https://example.com:8200)"
        )
    return text
