"""Render a role's username and LDIF templates.

A value may appear in a DN, an attribute value or a filter, each with its own escaping, and a template does not say
which. Values are therefore restricted to characters that need no escaping in any of the three.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from strongroom_node.engines.ldap.records import Role
from strongroom_node.gotemplate import BUILTINS, EvaluationBudget, Evaluator, MissingKey, TemplateError, Tree, parse
from strongroom_node.gotemplate.values import from_bytes, to_bytes
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap.ldif import ChangeRecord, LDIFInvalid, parse_ldif
from strongroom_node.sdk.memo import memoize
from strongroom_node.sdk.names.username_functions import FUNCTION_NAMES, FunctionInputs, bind_functions
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_storage.crypto.entropy import random_base62

USERNAME_TEMPLATE: Final = "v_{{.DisplayName}}_{{.RoleName}}_{{random 10}}_{{unix_time}}"
USERNAME_CHARACTERS_MAX: Final = 512

LDIF_CHARACTERS_MAX: Final = 64 << 10
RECORDS_MAX: Final = 100
"""Limits of one LDIF, before and after rendering. An account with its group memberships needs under 2 KiB."""

_FUNCTION_CALLS_MAX: Final = 500
_EVALUATION_STEPS_MAX: Final = 50_000

_UNSAFE_CHARACTER: Final = re.compile(r"[^\w@.-]")
_SPECIAL_IN_USERNAMES: Final = re.compile(r'[,+"\\<>;=*()]|^[ #:]| $')
_PRINTF_VERB: Final = re.compile("%[%q]")


class RenderedLDIF(NamedTuple):
    """A rendered LDIF, and its records."""

    text: str
    records: list[ChangeRecord]


class AccountPlan(NamedTuple):
    """The changes that create and delete one account. Without `rollback_ldif`, `rollback` is empty."""

    creation: RenderedLDIF
    deletion: RenderedLDIF
    rollback: RenderedLDIF


def sanitize_display_name(display_name: str) -> str:
    """Replace characters that are special in LDIF, a DN or a filter, because callers can choose their display name."""
    return _UNSAFE_CHARACTER.sub("_", display_name)


def generate_username(role: Role, role_name: str, display_name: str, now: float) -> str:
    """Generate a username from the role's template. Raises BadRequest."""
    values = {"DisplayName": sanitize_display_name(display_name), "RoleName": role_name}
    try:
        username = UsernameTemplate(role.username_template or USERNAME_TEMPLATE, values).fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"invalid username_template: {error}") from None
    if not 0 < len(username) <= USERNAME_CHARACTERS_MAX:
        raise BadRequest(f"username_template must generate 1 to {USERNAME_CHARACTERS_MAX} characters")
    if not username.isprintable() or _SPECIAL_IN_USERNAMES.search(username):
        raise BadRequest(f"username_template generates {username!r}, which would need escaping in a DN or a filter")
    return username


def build_template_values(
    username: str, password: str, role_name: str, display_name: str, times: tuple[float, float]
) -> dict[str, Any]:
    """Return the values that LDIF templates can use. `times` are the lease's issue and expiry times in Unix seconds."""
    values: dict[str, Any] = {"Username": username, "Password": password, "RoleName": role_name}
    for name, unix_time in zip(("IssueTime", "ExpirationTime"), map(int, times), strict=True):
        values[name] = datetime.fromtimestamp(unix_time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        values[f"{name}Seconds"] = unix_time
    return values | {"DisplayName": sanitize_display_name(display_name)}


def render_account_ldifs(role: Role, values: dict[str, Any]) -> AccountPlan:
    """Render and parse a role's LDIF templates. Raises BadRequest.

    Call this on a thread, because the largest templates take 50 ms.
    """
    return AccountPlan(
        render_ldif("creation_ldif", role.creation_ldif, values),
        render_ldif("deletion_ldif", role.deletion_ldif, values),
        render_ldif("rollback_ldif", role.rollback_ldif, values) if role.rollback_ldif else RenderedLDIF("", []),
    )


def render_ldif(field: str, template: str, values: dict[str, Any]) -> RenderedLDIF:
    """Render and parse one template. Raises BadRequest, which names `field`."""
    functions = (
        bind_functions(FunctionInputs(values["IssueTimeSeconds"], random_base62), _FUNCTION_CALLS_MAX) | _FUNCTIONS
    )
    try:
        evaluator = Evaluator(
            _parse_template(template), functions, EvaluationBudget(_EVALUATION_STEPS_MAX, 1 << 20), MissingKey.ERROR
        )
        text = evaluator.render(values).encode().decode()
        if len(text) > LDIF_CHARACTERS_MAX:
            raise BadRequest(f"invalid {field}: the result exceeds {LDIF_CHARACTERS_MAX} characters")
        records = parse_ldif(text)
    except TemplateError as error:
        raise BadRequest(f"invalid {field}: line {error.line}: {error.message}") from None
    except (TemplateInvalid, LDIFInvalid) as error:
        raise BadRequest(f"invalid {field}: {str(error).replace('username template', 'template')}") from None
    except UnicodeError:
        raise BadRequest(f"invalid {field}: binary values must be base64-encoded") from None
    if not 0 < len(records) <= RECORDS_MAX:
        raise BadRequest(f"invalid {field}: it must have 1 to {RECORDS_MAX} records")
    return RenderedLDIF(text, records)


@memoize
def _parse_template(template: str) -> Tree:
    return parse(template, {*FUNCTION_NAMES, *_FUNCTIONS})


def _printf(format_string: str, *arguments: Any) -> Any:
    """Format like Go, except that `%q` escapes nothing: Active Directory takes a quoted password literally."""
    return BUILTINS["printf"](
        _PRINTF_VERB.sub(lambda verb: '"%v"' if verb[0] == "%q" else verb[0], format_string), *arguments
    )


def _encode_utf16le(text: str) -> str:
    return from_bytes(text.encode("utf-16-le", "replace"))


def _encode_base64(text: str) -> str:
    return encode_base64(to_bytes(text))


_FUNCTIONS: Final[dict[str, Callable[..., Any]]] = {
    "printf": _printf,
    "utf16le": _encode_utf16le,
    "base64": _encode_base64,
}
