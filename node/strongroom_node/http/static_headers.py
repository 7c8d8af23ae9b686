"""The headers on every response of a listener: the built-in ones and the operator's custom headers."""

import re
from functools import lru_cache
from http.client import responses
from typing import Final, NamedTuple

from multidict import CIMultiDict

from strongroom_node.http.settings import ListenerSettings

_BUILTIN_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Strict-Transport-Security": "max-age=31536000; includeSubDomains",
}
_FRAMING_HEADERS: Final = frozenset({"connection", "content-length", "content-type", "date", "transfer-encoding"})
"""Headers that only the listener may set, because they frame the message."""

_HEADER_NAME: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_HEADER_VALUE: Final = re.compile(r"[^\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]*")


class StaticHeaders(NamedTuple):
    """The status line and headers of all responses with one status.

    `custom_names` are the lowercase names of the configured headers, which override a response's own headers.
    """

    status_line: str
    fields: CIMultiDict[str]
    custom_names: frozenset[str]


class StaticHeaderCache(dict[int, StaticHeaders]):
    """A cache of headers by status, filled on first use."""

    def __init__(self, settings: ListenerSettings) -> None:
        super().__init__()
        self._custom = settings.custom_headers
        node_headers = {"X-Vault-Hostname": settings.hostname, "X-Vault-Raft-Node-ID": settings.raft_node_id}
        self._node_headers = {name: value for name, value in node_headers.items() if value}

    def __missing__(self, status: int) -> StaticHeaders:
        """Build and cache the headers for `status`."""
        custom = self._custom
        layers = (
            custom.get("default", {}),
            custom.get(f"{status // 100}xx", {}),
            custom.get(str(status), {}),
            self._node_headers,
        )
        fields = CIMultiDict(_BUILTIN_HEADERS)
        for layer in layers:
            for name, value in layer.items():
                fields[name] = value
        headers = self[status] = StaticHeaders(
            f"HTTP/1.1 {status} {responses.get(status, 'Status')}",
            CIMultiDict(field for field in fields.items() if is_header_allowed(*field)),
            frozenset(name.lower() for layer in layers for name in layer),
        )
        return headers


def is_header_allowed(name: str, value: str) -> bool:
    """Return whether a header is valid and does not frame the message."""
    text = str(value)
    return _is_name_allowed(name) and (text.isprintable() or _HEADER_VALUE.fullmatch(text) is not None)


@lru_cache(maxsize=32)  # the response to every write, and every response in a namespace, has a header to check
def _is_name_allowed(name: str) -> bool:
    return _HEADER_NAME.fullmatch(name) is not None and name.lower() not in _FRAMING_HEADERS
