"""Keeps the auto-auth token out of the responses to clients. No I/O."""

import posixpath
import re
from collections.abc import Collection
from typing import Final

from strongroom_client.errors import ClientError
from strongroom_client.request import encode_json
from strongroom_client.response import Response
from strongroom_node.agent.proxy.messages import ProxyRequest, build_response

_TOKEN_CHARACTERS_MIN: Final = 16
"""The length of the shortest token that is replaced anywhere in a response.

A shorter token, such as a dev server's `root`, would also match ordinary text. It is removed only from JSON fields.
"""

_PLACEHOLDER: Final = "redacted"
_TOKEN_LOOKUP_OR_RENEW_PATH: Final = re.compile(r"/auth/token/(lookup|renew)(-self|-accessor)?(/|$)", re.IGNORECASE)


def echoes_token(request: ProxyRequest) -> bool:
    """Return whether the response to a request may describe the token that sent it.

    A server with namespaces routes by the namespace header and the path together, so the match may span both.
    """
    return (
        _TOKEN_LOOKUP_OR_RENEW_PATH.search(posixpath.normpath(f"/{request.namespace}/{request.api_path}")) is not None
    )


def redact_tokens(request: ProxyRequest, response: Response, tokens: Collection[str]) -> Response:
    """Remove tokens from a response: the fields that Vault's proxy removes, then any other occurrence."""
    body, headers = response.body, response.header_pairs
    if echoes_token(request):
        body = _remove_fields(response, tokens, is_self=request.path.endswith("-self") and request.token in tokens)
    for token in tokens:
        if len(token) >= _TOKEN_CHARACTERS_MIN:
            body = body.replace(token.encode(), _PLACEHOLDER.encode())
            headers = tuple((name, value.replace(token, _PLACEHOLDER)) for name, value in headers)
    return build_response(response.status, headers, body)


def _remove_fields(response: Response, tokens: Collection[str], *, is_self: bool) -> bytes:
    """Remove the token ID and accessor from a lookup or renewal response that describes one of `tokens`.

    With `is_self`, the ID is not compared, because Vault may return the caller's own token in another encoding.
    """
    try:
        body = response.json()
        data, auth = body.get("data"), body.get("auth")
        if isinstance(data, dict) and (is_self or str(data.get("id")) in tokens):
            body["data"] = {name: value for name, value in data.items() if name not in ("id", "accessor")}
        elif isinstance(auth, dict) and (is_self or str(auth.get("client_token")) in tokens):
            body["auth"] = auth | {"client_token": "", "accessor": ""}
        else:
            return response.body
        return encode_json(body)
    except ClientError:
        return response.body
