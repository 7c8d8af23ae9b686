"""One request and one answer, and how a request looks as a curl command."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from strongroom_node.client.errors import ContentInvalid, ReplyInvalid
from strongroom_node.client.json_text import read_json, unfit_name, write_json
from strongroom_node.client.secret import Body, Secret, parse_secret

TOKEN_HEADER = "X-Vault-Token"
WARNING_HEADER = "X-Strongroom-Warning"
MERGE_PATCH = "application/merge-patch+json"
# Characters Go leaves alone in a path, less "$", which a shell would expand in the printed curl command.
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
        """Without headers and body, which hold secrets."""
        return f"<request {self.method} {self.path}>"


class Reply(NamedTuple):
    """The answer of the server."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def __repr__(self) -> str:
        """Without the body, which holds secrets."""
        return f"<reply {self.status}>"

    def json(self) -> Body:
        """The body as a map; empty for an empty body. Raises ReplyInvalid."""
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
        """The body's `data` map, or the whole body where the server has none. Raises ReplyInvalid for a wrapped one."""
        body = self.json()
        data = body.get("data")
        if data is None and body.get("wrap_info"):
            raise ReplyInvalid(WRAPPED)
        return data if isinstance(data, dict) else body

    def secret(self) -> Secret | None:
        """The envelope; None for an empty body."""
        return parse_secret(self.json()) if self.body.strip() else None


def clean_path(path: str) -> str:
    """Without leading slashes and one trailing slash. Spaces stay: a name may begin or end with one."""
    return path.lstrip("/").removesuffix("/")


def encode_path(path: str) -> str:
    """The path with everything a URL cannot hold percent-encoded."""
    return quote(path, safe=PATH_SAFE, errors="surrogateescape")


def encode_query(query: Mapping[str, str | list[str]]) -> str:
    """The query text with sorted keys; empty for no keys. Raises ContentInvalid."""
    try:
        return urlencode({name: query[name] for name in sorted(query)}, doseq=True)
    except UnicodeEncodeError as error:
        raise _unfit(query) from error


def encode_json(value: Any) -> bytes:
    """JSON as Go writes it: no spaces, UTF-8, angle brackets and ampersands escaped. Raises ContentInvalid.

    Every body goes through here, so nothing is sent, and stored, as anything but what was given.
    """
    try:
        return escape_markup(write_json(value)).encode()
    except UnicodeEncodeError as error:
        raise _unfit(value) from error
    except RecursionError as error:
        raise ContentInvalid("The data is nested too deeply. Nothing was sent.") from error


def _unfit(value: Any) -> ContentInvalid:
    return ContentInvalid(
        f'The value of "{unfit_name(value)}" is not UTF-8 and would be changed, so nothing was sent. '
        "Text has to be UTF-8; other data can be sent as base64.",
    )


def escape_markup(text: str) -> str:
    """Escape what Go's encoder escapes; these characters occur only inside JSON's strings."""
    for character in "<>&\u2028\u2029":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text


def curl_command(request: Request, program: str) -> str:
    """The request as a curl command. The token is fetched by the command, never printed."""
    parts = ["curl"]
    if request.method != "GET":
        parts.append(f"-X {request.method}")
    for name, value in _shown_headers(request.headers):
        shown = f"$({program} print token)" if name == TOKEN_HEADER else _shell_text(value)
        parts.append(f'-H "{name}: {shown}"')
    if request.body:
        data = request.body.decode("utf-8", "replace").replace("'", "'\"'\"'")
        parts.append(f"-d '{data}'")
    parts.append(f'"{request.url}"')
    return " ".join(parts)


def _shown_headers(headers: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    shown = {name: value for name, value in headers.items() if value != "application/json"}
    shown.setdefault(TOKEN_HEADER, "")
    return sorted(shown.items())


def _shell_text(value: str) -> str:
    for character in '\\"$`':
        value = value.replace(character, "\\" + character)
    return value
