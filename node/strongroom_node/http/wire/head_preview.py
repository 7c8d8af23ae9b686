"""Read the few parts of a request head that decide a rejection on arrival, before aiohttp parses it. No I/O.

A rejection removes the request from the connection's input. If it disagreed with aiohttp about the request's end, a
body could become a request. So only a head with plain framing has a preview, and any other takes the usual path.
"""

import re
from typing import Final, NamedTuple

HEAD_BYTES_MAX: Final = 8 << 10
"""A longer head has no preview. A batch token with many policies takes about 2 KiB."""

BODY_BYTES_MAX: Final = 64 << 10
"""A request with a longer body has no preview, because its connection would have to buffer all of it."""

_HEAD: Final = re.compile(
    rb"(GET|PUT|POST|PATCH|DELETE|LIST) /v1/([!->@-~]*+)[!-~]*+ HTTP/1\.1\r\n(?:[\w-]++:[\t -~]*+\r\n)*+\r\n"
)
_FIELD: Final = re.compile(
    rb"\n(authorization|connection|content-length|expect|origin|transfer-encoding|upgrade"
    rb"|x-forwarded-for|x-vault-namespace|x-vault-token): *([^\r]*)",
    re.IGNORECASE,
)
_NEEDS_USUAL_PATH: Final = frozenset({b"expect", b"origin", b"transfer-encoding", b"upgrade"})
"""A browser could not read a prepared response, which has no CORS headers."""

_LENGTH_DIGITS_MAX: Final = 9


class HeadPreview(NamedTuple):
    """The route and the caller of a request. `path` is relative to `/v1/`, and is not percent-decoded."""

    method: bytes
    path: str
    namespace: str
    caller_hash: int
    """A hash of the address, the token and `X-Forwarded-For`, which retains no secret."""
    body_bytes: int


def preview_head(head: bytes, address: str) -> HeadPreview | None:
    """Return the preview of a complete head from a client address, or None if only aiohttp may respond to it.

    A request without a token has none, because unrelated clients at one address would be one caller.
    """
    if len(head) > HEAD_BYTES_MAX or (request_line := _HEAD.fullmatch(head)) is None:
        return None
    pairs = _FIELD.findall(head)
    fields = {name.lower(): value for name, value in pairs}
    length = fields.get(b"content-length", b"0")
    is_plain = (
        len(fields) == len(pairs)
        and _NEEDS_USUAL_PATH.isdisjoint(fields)
        and fields.get(b"connection", b"keep-alive").lower() == b"keep-alive"
        and length.isdigit()
        and len(length) <= _LENGTH_DIGITS_MAX
        and int(length) <= BODY_BYTES_MAX
    )
    token = fields.get(b"x-vault-token") or fields.get(b"authorization")
    if not is_plain or not token:
        return None
    return HeadPreview(
        request_line[1],
        request_line[2].decode(),
        fields.get(b"x-vault-namespace", b"").decode(),
        hash((address, token, fields.get(b"x-forwarded-for"))),
        int(length),
    )
