"""Recognize the start of a request before aiohttp parses it. No I/O.

aiohttp's parser, llhttp, rejects Vault's methods LIST, SCAN and HELP. It gets `GET` in their place, for which it has no
special cases. That is safe only where a request certainly starts, because a body may look like a request.
"""

import re
from typing import Final

from strongroom_node.http.errors import HTTPLayerError

MALFORMED: Final = "malformed HTTP request"

_VAULT_METHODS: Final = frozenset({"LIST", "SCAN", "HELP"})
_METHODS: Final = {
    method.encode(): method for method in ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS", *_VAULT_METHODS)
}
_METHOD_START: Final = re.compile(rb"[A-Z]{1,23} |[A-Z]{0,23}\Z")
"""Matches a complete or partly received method. The longest registered one has 17 letters."""

_TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a ClientHello's record (RFC 8446, section 5.1)."""


def translate_method(head: bytes) -> tuple[str, bytes]:
    """Return the method of a request head, and the head as llhttp accepts it. Raises HTTPLayerError."""
    method = _METHODS.get(head[: head.find(b" ")])
    if method is None:
        _require_method_syntax(head)
        raise HTTPLayerError(405, verbs=sorted(_METHODS.values()))
    return method, b"GET" + head[len(method) :] if method in _VAULT_METHODS else head


def check_incomplete_head(data: bytes) -> None:
    """Raise HTTPLayerError if `data` cannot become a request head.

    A client that speaks another protocol, or ends its lines with a bare LF, never completes a head. It would otherwise
    get no response until the timeout.
    """
    _require_method_syntax(data)
    line_end = data.find(b"\n")
    if line_end < 0:
        return
    translate_method(data)
    if data.count(b"\n") != data.count(b"\r\n"):
        raise HTTPLayerError(400, f"{MALFORMED}: lines must end in CRLF")
    if data.find(b" HTTP/", 0, line_end) < 0:
        raise HTTPLayerError(400, MALFORMED)


def _require_method_syntax(data: bytes) -> None:
    if data.startswith(_TLS_HANDSHAKE):
        raise HTTPLayerError(400, "this listener serves HTTP without TLS; use an http:// address")
    if _METHOD_START.match(data) is None:
        raise HTTPLayerError(400, MALFORMED)
