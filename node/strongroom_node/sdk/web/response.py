"""Responses of external HTTP servers, and the SSRF check that a URL in such a response has a public IP address."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv6Address, IPv6Network, ip_address
from typing import Any, Final

import msgspec

from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS


class WebRequestFailed(Exception):
    """The request got no usable response. The message omits the URL and the request, which may be secret."""


class WebDisconnected(WebRequestFailed):
    """The server closed the connection without a response. It may have received the request."""


class WebResponseTooLarge(WebRequestFailed):
    """The response exceeds the caller's limit."""


@dataclass(frozen=True, slots=True)
class WebResponse:
    """An HTTP response: status, headers (with lowercase names) and body."""

    status: int
    headers: Mapping[str, str]
    body: bytes = field(repr=False)

    def json(self) -> Any:
        """Decode the body as JSON. Raises WebRequestFailed."""
        try:
            return msgspec.json.decode(self.body)
        except JSON_ERRORS:
            raise WebRequestFailed("the response is not JSON") from None


INTERNAL_ADDRESS_MESSAGE: Final = (
    "a fetched document refers to a private address, which only the operator may configure"
)
"""The WebRequestFailed message for a URL in a document that points into the internal network."""

_TRANSLATED_NETWORKS: Final = tuple(
    IPv6Network(text) for text in ("64:ff9b::/96", "64:ff9b:1::/48", "2001::/32", "2002::/16")
)
"""Networks whose addresses are translated to IPv4 ones, which may be private (NAT64, Teredo, 6to4)."""


def is_public(address: str) -> bool:
    """Return whether an address belongs to the public Internet."""
    parsed_address = ip_address(address.partition("%")[0])
    if isinstance(parsed_address, IPv6Address):
        if parsed_address.ipv4_mapped is not None:
            parsed_address = parsed_address.ipv4_mapped
        elif any(parsed_address in network for network in _TRANSLATED_NETWORKS):
            return False
    return parsed_address.is_global and not parsed_address.is_multicast
