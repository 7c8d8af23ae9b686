"""Read a URL's scheme as the HTTP clients do."""

from typing import Final
from urllib.parse import urlsplit

_IGNORED_LEADING_CHARACTERS: Final = "".join(map(chr, range(0x21)))


def is_https(url: str) -> bool:
    """Return whether a request to a URL uses TLS. A prefix check would miss `HTTPS://`, and skip the configured CA."""
    return urlsplit(url.lstrip(_IGNORED_LEADING_CHARACTERS).partition("/")[0]).scheme == "https"
