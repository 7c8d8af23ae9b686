"""The headers on every response of a listener: the built-in ones and the operator's custom headers."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from strongroom_node.http.settings import ListenerSettings

_BUILTIN_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Strict-Transport-Security": "max-age=31536000; includeSubDomains",
}
_FRAMING_HEADERS: Final = frozenset({"connection", "content-length", "content-type", "date", "transfer-encoding"})
"""Headers that only `serialize_response` may set, because they frame the message."""

_HEADER_LINE: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+: [^\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]*")


class StaticHeaders(NamedTuple):
    """The header lines for all responses with one status.

    `custom_names` are the lowercase names of the configured headers, which override a response's own headers.
    """

    lines: str
    custom_names: frozenset[str] = frozenset()


class StaticHeaderCache(dict[int, StaticHeaders]):
    """A cache of header lines by status, filled on first use."""

    def __init__(self, settings: ListenerSettings) -> None:
        super().__init__()
        self._custom = settings.custom_headers
        node_headers = {"X-Vault-Hostname": settings.hostname, "X-Vault-Raft-Node-ID": settings.raft_node_id}
        self._node_headers = {name: value for name, value in node_headers.items() if value}

    def __missing__(self, status: int) -> StaticHeaders:
        """Build and cache the header lines for `status`."""
        custom = self._custom
        layers = (
            custom.get("default", {}),
            custom.get(f"{status // 100}xx", {}),
            custom.get(str(status), {}),
            self._node_headers,
        )
        headers = self[status] = StaticHeaders(
            format_static_headers(*layers), frozenset(name.lower() for layer in layers for name in layer)
        )
        return headers


def format_static_headers(*layers: Mapping[str, str]) -> str:
    """Format the built-in headers, overridden and extended by each layer in order. Names are case-insensitive."""
    headers = {name.lower(): (name, value) for layer in (_BUILTIN_HEADERS, *layers) for name, value in layer.items()}
    return "".join(format_header_line(name, value) for name, value in headers.values())


def format_header_line(name: str, value: str) -> str:
    """Format a header line. Return an empty string for an invalid header or a framing header."""
    line = f"{name}: {value}"
    # On the wire, a name ends at its first colon, so "Content-Type: text/html; a" would be a framing header.
    is_valid = ":" not in name and _HEADER_LINE.fullmatch(line) is not None
    return f"{line}\r\n" if is_valid and name.lower() not in _FRAMING_HEADERS else ""


DEFAULT_HEADERS: Final = StaticHeaders(format_static_headers())
"""The header lines of a listener without custom headers."""
