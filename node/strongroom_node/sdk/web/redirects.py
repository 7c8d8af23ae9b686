"""Validation of the redirect URIs to which a browser may return after a login."""

from ipaddress import ip_address
from urllib.parse import urlsplit


def is_redirect(registered: str, asked: str) -> bool:
    """Return whether a requested URI matches a registered one. Loopback allows any port (RFC 8252, section 7.3)."""
    if registered == asked:
        return True
    try:
        one, two = urlsplit(registered), urlsplit(asked)
        _ = two.port
    except ValueError:
        return False
    return (
        _is_loopback(one.hostname)
        and "@" not in two.netloc
        and "\\" not in two.netloc  # a browser ends the host there; `urlsplit` may find a loopback address behind it
        and (one.scheme, one.hostname, one.path, one.query, one.fragment)
        == (two.scheme, two.hostname, two.path, two.query, two.fragment)
    )


def _is_loopback(host: str | None) -> bool:
    try:
        return host == "localhost" or ip_address(host or "").is_loopback
    except ValueError:
        return False
