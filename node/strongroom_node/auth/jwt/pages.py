"""The pages that a browser gets from the server in the `direct` callback mode."""

from collections.abc import Mapping
from html import escape
from typing import Final

from strongroom_node.sdk.internal.sandbox import CSP_HEADER, SANDBOX_WITH_FORMS
from strongroom_node.sdk.response import EncodedResponse, Response

_HEAD: Final = (
    '<!doctype html><html lang="en"><meta charset="utf-8"><meta name="referrer" content="no-referrer">'
    '<meta name="viewport" content="width=device-width"><title>Login</title>'
)
HEADERS: Final = {"X-Frame-Options": "DENY", CSP_HEADER: SANDBOX_WITH_FORMS}
"""Response headers of every page. They forbid framing, to prevent clickjacking of the confirmation button."""


def build_message_page(status: int, text: str) -> Response:
    """Build a page with one paragraph."""
    return _build_page(status, f"<p>{escape(text)}</p>")


def build_confirmation_page(role: str, address: str, method: str, fields: Mapping[str, str]) -> Response:
    """Build the page on which the user confirms a login (RFC 8628, section 5.4). It submits `fields`."""
    inputs = "".join(
        f'<input type="hidden" name="{name}" value="{escape(value)}">' for name, value in fields.items() if value
    )
    return _build_page(
        200,
        f"<p>A client at <b>{escape(address or 'an unknown address')}</b> wants to log in as you, with the role"
        f" <b>{escape(role)}</b>.</p><p>Confirm only if you have just started this login yourself. If you received the"
        " link from another person, close this page: that person would get your access.</p>"
        f'<form method="{method}">{inputs}<button>Confirm login</button></form>',
    )


def _build_page(status: int, body: str) -> Response:
    encoded = f"{_HEAD}{body}\n".encode(errors="replace")
    return Response(raw=EncodedResponse(status, encoded, "text/html; charset=utf-8", HEADERS))
