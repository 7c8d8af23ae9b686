"""Render claims from templates: JSON with placeholders such as `{{identity.entity.…}}` and `{{time.now}}` as values."""

import json
import re
from base64 import b64decode
from typing import Any, Final

import msgspec

from strongroom_node.policy.template import IdentityContext, render_template
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

TEMPLATE_CHARACTERS_MAX: Final = 16 << 10

RESERVED_CLAIMS: Final = (
    *("iat", "aud", "exp", "iss", "sub", "namespace"),
    *("nonce", "auth_time", "at_hash", "c_hash"),
)
"""Standard claims, such as the issuer, audience and subject, which a template must not set."""

_PLACEHOLDER: Final = re.compile(r"\{\{([^{}]*)\}\}")
_STRING_SELECTOR: Final = re.compile(
    r"identity\.entity\.(?:id|name|metadata\.\S+|aliases\.\w+\.(?:id|name|(?:custom_)?metadata\.\S+))"
)
_ALIAS_METADATA_SELECTOR: Final = re.compile(r"identity\.entity\.aliases\.(\w+)\.((?:custom_)?metadata)")
_TIME_SELECTOR: Final = re.compile(r"time\.now(?:\.(plus|minus)\.(\w+))?")
_EMPTY_IDENTITY: Final = IdentityContext(id="", name="")


def decode_template(template: str) -> str:
    """Return the template, decoding it first if the caller sent it in base64."""
    if "{" in template or not template:
        return template
    try:
        return b64decode(template, validate=True).decode()
    except ValueError:
        return template


def validate_template(template: str) -> tuple[str, ...]:
    """Validate a template and return the names of its claims. Raise BadRequest if it is invalid."""
    if len(template) > TEMPLATE_CHARACTERS_MAX:
        raise BadRequest(f"a template must have at most {TEMPLATE_CHARACTERS_MAX} characters")
    claims = render_claims(template, _EMPTY_IDENTITY, 0)
    for name in claims:
        if name in RESERVED_CLAIMS:
            raise BadRequest(f'top level key "{name}" not allowed. Restricted keys: {", ".join(RESERVED_CLAIMS)}')
    return tuple(claims)


def render_claims(template: str, identity: IdentityContext, now: int) -> dict[str, Any]:
    """Render a template's claims for one caller. Raise BadRequest if the template itself is invalid.

    Values are inserted as JSON, so that a name cannot close a string and inject another claim.
    """
    if not template:
        return {}
    text = _PLACEHOLDER.sub(
        lambda placeholder_match: json.dumps(_resolve_placeholder(placeholder_match[1].strip(), identity, now)),
        template,
    )
    try:
        return msgspec.json.decode(text, type=dict[str, Any])
    except JSON_ERRORS:
        raise BadRequest("error parsing template JSON: the rendered template is not a JSON object") from None


def _resolve_placeholder(selector: str, identity: IdentityContext, now: int) -> Any:
    """Return the value of a placeholder, or an empty value if the caller has none."""
    if selector == "identity.entity.metadata":
        return dict(identity.metadata)
    if selector in {"identity.entity.groups.ids", "identity.entity.groups.names"}:
        return [group.id if selector.endswith("ids") else group.name for group in identity.groups]
    if selector_match := _ALIAS_METADATA_SELECTOR.fullmatch(selector):
        alias = next((alias for alias in identity.aliases if alias.mount_accessor == selector_match[1]), None)
        return {} if alias is None else dict(getattr(alias, selector_match[2]))
    if _STRING_SELECTOR.fullmatch(selector):
        return render_template(f"{{{{{selector}}}}}", identity) or ""
    if selector_match := _TIME_SELECTOR.fullmatch(selector):
        try:
            offset_seconds = int(parse_duration(selector_match[2] or 0))
        except DurationInvalid as error:
            raise BadRequest(f"error parsing template: {error}") from None
        return now - offset_seconds if selector_match[1] == "minus" else now + offset_seconds
    raise BadRequest("error parsing template: no value could be found for one of the template directives")
