"""Validation of the redirect URIs to which a browser may return after a login."""

from ipaddress import ip_address
from urllib.parse import SplitResult, urlsplit


def matches_redirect_uri(registered: str, requested: str) -> bool:
    """Return whether a requested URI matches a registered one. Loopback allows any port (RFC 8252, section 7.3)."""
    if registered == requested:
        return True
    try:
        registered_url, requested_url = urlsplit(registered), urlsplit(requested)
        _ = requested_url.port
    except ValueError:
        return False
    # A browser ends the host at a backslash, whereas `urlsplit` may take a later loopback address as the host.
    if "@" in requested_url.netloc or "\\" in requested_url.netloc:
        return False
    return _is_loopback(registered_url.hostname) and _omit_port(registered_url) == _omit_port(requested_url)


def _omit_port(url: SplitResult) -> tuple[str | None, ...]:
    return url.scheme, url.hostname, url.path, url.query, url.fragment


def _is_loopback(host: str | None) -> bool:
    try:
        return host == "localhost" or ip_address(host or "").is_loopback
    except ValueError:
        return False
