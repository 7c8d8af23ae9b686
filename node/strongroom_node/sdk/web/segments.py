"""Put a name into the path of a URL."""

from urllib.parse import quote

from strongroom_node.sdk.web.response import WebRequestFailed


def quote_segment(name: str) -> str:
    """Percent-encode a name as one segment. Raises WebRequestFailed for a name that would select another route.

    Clients and servers resolve dot segments even if they are percent-encoded (RFC 3986, section 6.2.2).
    """
    if name in {".", ".."}:
        raise WebRequestFailed('"." and ".." cannot be a name in a URL')
    return quote(name, safe="")
