"""HTTP responses and their envelope: `{"request_id": ..., "data": {...}}`."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from strongroom_client.errors import ResponseInvalid
from strongroom_client.json_text import DEPTH_MAX, exceeds_depth, read_json

Body = dict[str, Any]
RESPONSE_HEAD_BYTES_MAX = 1 << 20
"""The limit on all headers of a response. Gateways add cookies and security policies of tens of kilobytes."""

RESPONSE_DEPTH_MAX = DEPTH_MAX + 10
"""A response may have the data of a request, inside its envelope."""

RESPONSE_BYTES_MAX = 128 * 1024 * 1024
REDIRECTS = frozenset({301, 302, 307, 308})
_WRAPPED_RESPONSE_MESSAGE = (
    "The response was wrapped because -wrap-ttl or VAULT_WRAP_TTL is set, so this command cannot read it. "
    "Disable response wrapping with -wrap-ttl=0"
)


class ResponseEnvelope(NamedTuple):
    """A parsed response envelope. Absent and null sections are None."""

    request_id: str
    lease_id: str
    lease_duration: int
    renewable: bool
    data: Body | None
    warnings: list[str] | None
    auth: Body | None
    wrap_info: Body | None
    mount_type: str = ""

    def __repr__(self) -> str:
        """Omit the contents, which are secret."""
        return f"<envelope {self.request_id}>"

    def to_dict(self) -> Body:
        """Return the dict that `-format=json` prints, with keys in Vault's order."""
        body: Body = {
            "request_id": self.request_id,
            "lease_id": self.lease_id,
            "lease_duration": self.lease_duration,
            "renewable": self.renewable,
            "data": sort_keys(self.data),
            "warnings": self.warnings,
        }
        if self.auth is not None:
            body["auth"] = order_keys(self.auth, AUTH_KEYS)
        if self.wrap_info is not None:
            body["wrap_info"] = order_keys(self.wrap_info, WRAP_KEYS)
        if self.mount_type:
            body["mount_type"] = self.mount_type
        return body


class Response(NamedTuple):
    """A response from the server. The async client also sets `header_pairs`, which keeps repeated headers."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    header_pairs: tuple[tuple[str, str], ...] = ()

    def __repr__(self) -> str:
        """Omit the body, which holds secrets."""
        return f"<response {self.status}>"

    def get_header(self, name: str) -> str:
        """Return a header's value, or an empty string. The name is case-insensitive."""
        return next((value for key, value in self.headers.items() if key.lower() == name.lower()), "")

    def json(self) -> Body:
        """Parse the body as a JSON object; an empty body yields an empty dict. Raises ResponseInvalid."""
        if not self.body.strip():
            return {}
        try:
            value = read_json(self.body)
        except (ValueError, RecursionError) as error:
            raise ResponseInvalid("the server's response is not JSON") from error
        if not isinstance(value, dict):
            raise ResponseInvalid("the server's response is not a JSON object")
        bracket_count = self.body.count(b"{") + self.body.count(b"[")  # spares most responses the traversal
        if bracket_count > RESPONSE_DEPTH_MAX and exceeds_depth(value, RESPONSE_DEPTH_MAX):
            raise ResponseInvalid(f"the server's response is nested more than {RESPONSE_DEPTH_MAX} levels deep")
        return value

    def data(self) -> Body:
        """Return the body's `data`, or the full body if it has none. Raises ResponseInvalid for a wrapped response."""
        body = self.json()
        data = body.get("data")
        if data is None and body.get("wrap_info"):
            raise ResponseInvalid(_WRAPPED_RESPONSE_MESSAGE)
        return data if isinstance(data, dict) else body

    def envelope(self) -> ResponseEnvelope | None:
        """Parse the response envelope, or return None for an empty body."""
        return parse_envelope(self.json()) if self.body.strip() else None


ENVELOPE_KEYS = (
    "request_id",
    "lease_id",
    "lease_duration",
    "renewable",
    "data",
    "warnings",
    "auth",
    "wrap_info",
    "mount_type",
)
AUTH_KEYS = (
    "client_token",
    "accessor",
    "policies",
    "token_policies",
    "identity_policies",
    "metadata",
    "orphan",
    "entity_id",
    "lease_duration",
    "renewable",
    "mfa_requirement",
)
WRAP_KEYS = ("token", "accessor", "ttl", "creation_time", "creation_path", "wrapped_accessor")


def order_keys(body: Body, names: tuple[str, ...]) -> Body:
    """Select the named keys in order. An absent key becomes null, except `wrapped_accessor`, which is a string."""
    return {name: sort_keys(body.get(name, "" if name == "wrapped_accessor" else None)) for name in names}


def sort_keys(value: Any) -> Any:
    """Return a copy with the keys of every dict sorted, as Go prints maps."""
    if isinstance(value, dict):
        return {key: sort_keys(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [sort_keys(item) for item in value]
    return value


def parse_envelope(body: Body) -> ResponseEnvelope:
    """Parse a decoded response body. A field of the wrong type counts as absent.

    A body without envelope fields, such as that of `sys/health`, becomes `data`, unless it contains only errors.
    """
    if not any(body.get(name) for name in ENVELOPE_KEYS) and set(body) - set(ENVELOPE_KEYS) - {"errors"}:
        body = {"data": body}
    warnings = body.get("warnings")
    data = body.get("data")
    auth = body.get("auth")
    wrap_info = body.get("wrap_info")
    return ResponseEnvelope(
        request_id=str(body.get("request_id") or ""),
        lease_id=str(body.get("lease_id") or ""),
        lease_duration=_coerce_integer(body.get("lease_duration")),
        renewable=body.get("renewable") is True,
        data=data if isinstance(data, dict) else None,
        warnings=[str(line) for line in warnings] if isinstance(warnings, list) and warnings else None,
        auth=auth if isinstance(auth, dict) else None,
        wrap_info=wrap_info if isinstance(wrap_info, dict) else None,
        mount_type=str(body.get("mount_type") or ""),
    )


def extract_errors(response: Response) -> tuple[list[str], bool]:
    """Return the messages of an error response, and whether they are a raw body rather than Vault's JSON."""
    if response.status in REDIRECTS:
        location = response.get_header("Location")
        return [f"the request was not processed: the redirect to {location} was not followed"], False
    try:
        body = response.json()
        # KV version 2 rejects an invalid path with warnings instead of errors.
        errors = body.get("errors") or body.get("warnings")
        if not errors and ("errors" in body or "request_id" in body):
            errors = []  # Vault sends no message when nothing exists at the path
    except ResponseInvalid:
        errors = None
    if isinstance(errors, list):
        return [str(line) for line in errors], False
    return [response.body.decode("utf-8", "replace")], True


def _coerce_integer(value: Any) -> int:
    return value if isinstance(value, int) else 0
