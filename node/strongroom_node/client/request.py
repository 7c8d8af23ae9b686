"""Requests and responses, their encoding, and the curl command for a request."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from strongroom_node.client.errors import ContentInvalid, ReplyInvalid
from strongroom_node.client.json_text import read_json, unfit_name, write_json
from strongroom_node.client.secret import Body, Secret, parse_secret

TOKEN_HEADER = "X-Vault-Token"
WARNING_HEADER = "X-Strongroom-Warning"
MERGE_PATCH = "application/merge-patch+json"
# The characters that Go does not escape in a path, except "$", which a shell would expand in the curl command.
PATH_SAFE = "/:@&=+,;~"


WRAPPED = (
    "The answer was wrapped, as -wrap-ttl or VAULT_WRAP_TTL asks, so this command cannot read it. Run it without: "
    "-wrap-ttl=0"
)


class Request(NamedTuple):
    """A request to the server. `path` is decoded and relative to `/v1/`."""

    method: str
    url: str
    path: str
    headers: dict[str, str]
    body: bytes | None = None

    def __repr__(self) -> str:
        """Omit the headers and the body, which hold secrets."""
        return f"<request {self.method} {self.path}>"


class Reply(NamedTuple):
    """A response from the server."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def __repr__(self) -> str:
        """Omit the body, which holds secrets."""
        return f"<reply {self.status}>"

    def json(self) -> Body:
        """Parse the body as a JSON object; an empty body yields an empty dict. Raises ReplyInvalid."""
        if not self.body.strip():
            return {}
        try:
            value = read_json(self.body)
        except (ValueError, RecursionError) as error:
            raise ReplyInvalid("the server's answer is not JSON") from error
        if not isinstance(value, dict):
            raise ReplyInvalid("the server's answer is not a JSON object")
        return value

    def data(self) -> Body:
        """Return the body's `data`, or the full body if it has none. Raises ReplyInvalid for a wrapped response."""
        body = self.json()
        data = body.get("data")
        if data is None and body.get("wrap_info"):
            raise ReplyInvalid(WRAPPED)
        return data if isinstance(data, dict) else body

    def secret(self) -> Secret | None:
        """Parse the response envelope, or return None for an empty body."""
        return parse_secret(self.json()) if self.body.strip() else None


def clean_path(path: str) -> str:
    """Strip leading slashes and one trailing slash. Spaces are kept, because a name may start or end with one."""
    return path.lstrip("/").removesuffix("/")


def encode_path(path: str) -> str:
    """Percent-encode the characters that a URL path cannot contain."""
    return quote(path, safe=PATH_SAFE, errors="surrogateescape")


def encode_query(query: Mapping[str, str | list[str]]) -> str:
    """Encode a query string with sorted keys. Raises ContentInvalid."""
    try:
        return urlencode({name: query[name] for name in sorted(query)}, doseq=True)
    except UnicodeEncodeError as error:
        raise _build_encoding_error(query) from error


def encode_json(value: Any) -> bytes:
    """Encode JSON like Go: compact UTF-8, with angle brackets and ampersands escaped. Raises ContentInvalid.

    Every JSON body is encoded here, so no value is altered on its way to the server.
    """
    try:
        return escape_markup(write_json(value)).encode()
    except UnicodeEncodeError as error:
        raise _build_encoding_error(value) from error
    except RecursionError as error:
        raise ContentInvalid("The data is nested too deeply. Nothing was sent.") from error


def _build_encoding_error(value: Any) -> ContentInvalid:
    return ContentInvalid(
        f'The value of "{unfit_name(value)}" is not UTF-8 and would be changed, so nothing was sent. '
        "Text has to be UTF-8; other data can be sent as base64.",
    )


def escape_markup(text: str) -> str:
    """Escape the characters that Go's JSON encoder escapes. They can occur only inside JSON strings."""
    for character in "<>&\u2028\u2029":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text


def curl_command(request: Request, program: str) -> str:
    """Format a request as a curl command. The command fetches the token itself, so the token is never printed."""
    parts = ["curl"]
    if request.method != "GET":
        parts.append(f"-X {request.method}")
    for name, value in _select_curl_headers(request.headers):
        shown = f"$({program} print token)" if name == TOKEN_HEADER else _escape_for_shell(value)
        parts.append(f'-H "{name}: {shown}"')
    if request.body:
        data = request.body.decode("utf-8", "replace").replace("'", "'\"'\"'")
        parts.append(f"-d '{data}'")
    parts.append(f'"{request.url}"')
    return " ".join(parts)


def _select_curl_headers(headers: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    shown = {name: value for name, value in headers.items() if value != "application/json"}
    shown.setdefault(TOKEN_HEADER, "")
    return sorted(shown.items())


def _escape_for_shell(value: str) -> str:
    for character in '\\"$`':
        value = value.replace(character, "\\" + character)
    return value
