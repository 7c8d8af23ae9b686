"""The body and the signature of a webhook request, as the Standard Webhooks specification defines them. No I/O."""

import hmac
import re
import shlex
from base64 import b64decode, b64encode
from collections.abc import Sequence
from typing import Final

import msgspec

from strongroom_node.events.event import Event
from strongroom_node.events.formats import encode_json
from strongroom_node.events.log import LoggedEvent
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import format_rfc3339

FORMATS: Final = ("standard", "text")

KEY_BYTES: Final = 32
_KEY_BYTES_ALLOWED: Final = range(24, 65)
_SECRET_PREFIX: Final = "whsec_"

TEXT_CHARACTERS_MAX: Final = 2000
"""Maximum length of a chat message. This is Discord's limit, the lowest of the common chat systems."""
_LINE_CHARACTERS_MAX: Final = 300
_REDUNDANT_FIELDS: Final = frozenset({"modified", "operation"})
"""Metadata that the event's type already implies."""
_PLAIN_KEY: Final = re.compile(r"[a-z0-9_]+")
_ELLIPSIS: Final = "\N{HORIZONTAL ELLIPSIS}"
_MARKUP_REPLACEMENTS: Final = str.maketrans(
    "`<>", "'\N{SINGLE LEFT-POINTING ANGLE QUOTATION MARK}\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}"
)


def encode_secret(key: bytes) -> str:
    """Encode a signing key in the form that receivers' libraries take."""
    return _SECRET_PREFIX + b64encode(key).decode()


def parse_secret(secret: str) -> bytes:
    """Return the key of an encoded secret. Raises BadRequest."""
    text = secret.removeprefix(_SECRET_PREFIX)
    try:
        key = b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        key = b""
    if len(key) not in _KEY_BYTES_ALLOWED:
        raise BadRequest(f"secret must be {_SECRET_PREFIX} followed by 24 to 64 random bytes in base64")
    return key


def build_headers(message_id: str, timestamp: int, body: bytes, keys: Sequence[bytes]) -> dict[str, str]:
    """Return the headers of one delivery attempt, with a signature for each key."""
    signed_content = f"{message_id}.{timestamp}.".encode() + body
    return {
        "Content-Type": "application/json",
        "webhook-id": message_id,
        "webhook-timestamp": str(timestamp),
        "webhook-signature": " ".join(
            f"v1,{b64encode(hmac.digest(key, signed_content, 'sha256')).decode()}" for key in keys
        ),
    }


def encode_body(logged: LoggedEvent, body_format: str, cluster_name: str, cluster_id: str) -> bytes:
    """Encode an event in one of `FORMATS`.

    In the `text` format, the body has only the field `text`, because some chat systems reject unknown fields.
    """
    event = logged.event
    if body_format == "text":
        return msgspec.json.encode({"text": format_text(event, cluster_name)})
    cloud_event = msgspec.Raw(encode_json(logged, cluster_id))
    return msgspec.json.encode({"type": event.type, "timestamp": format_rfc3339(event.time), "data": cloud_event})


def format_text(event: Event, cluster_name: str) -> str:
    """Describe an event for a chat: a headline, its namespace, and a line for each item of its metadata."""
    text = f"{_format_code(event.type)} on {_format_code(cluster_name)}"
    text += "\n" + _format_code(f"namespace: {event.namespace or '(root)'}")
    omitted_fields = _REDUNDANT_FIELDS
    if event.type.startswith("control-group/") and "entity_display_name" in event.metadata:
        omitted_fields |= {"entity_name"}  # the display name contains it
    commands = _format_approval_commands(event)
    for key, value in {"path": "", **event.metadata}.items():
        if not value or key in omitted_fields:
            continue
        # A plugin chooses its keys, and must not be able to add a line that reads like the namespace or the path.
        name = key if _PLAIN_KEY.fullmatch(key) and key != "namespace" else f"metadata.{key}"
        line = "\n" + _format_code(
            f"{name}: {value if isinstance(value, str) else msgspec.json.encode(value).decode()}"
        )
        if len(text) + len(line) + len(commands) >= TEXT_CHARACTERS_MAX:
            return text + _ELLIPSIS + commands
        text += line
    return text + commands


def _format_approval_commands(event: Event) -> str:
    """Return the lines that tell an approver how to review and approve a request, or "" if it needs no approval."""
    is_waiting = event.type in {"control-group/request", "control-group/authorize"}
    if not is_waiting or event.metadata.get("approved") != "false":
        return ""
    options = [f"-namespace={event.namespace}"] if event.namespace else []
    arguments = shlex.join([*options, event.metadata["accessor"]])
    return "".join(
        f"\n{label}: {_format_code(f'strongroom approval {command} {arguments}')}"
        for label, command in (("Review", "show"), ("Approve", "approve"))
    )


def _format_code(text: str) -> str:
    """Format a text as inline code on a single line.

    Tenants control event metadata such as names and reasons. They must not be able to inject an @-mention or a line.
    Slack interprets `<!channel>` and `<url|label>` even inside code, so angle brackets are replaced too.
    """
    shortened = text if len(text) <= _LINE_CHARACTERS_MAX else text[:_LINE_CHARACTERS_MAX] + _ELLIPSIS
    return (
        "`" + "".join(char if char.isprintable() else " " for char in shortened).translate(_MARKUP_REPLACEMENTS) + "`"
    )
