"""Find the parameters of an `initialize` request that would not have the intended effect. No I/O.

The requests run once and no operator sees their responses, so a mistake that would lose a restriction or a login stops
the initialization. Any other is a warning: OpenBao ignores unknown parameters, and working configurations have some.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from difflib import get_close_matches
from typing import Any, Final, NamedTuple

from strongroom_node.config.initialize.stanza import SelfInitRequest
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS

_RESTRICTING_FIELD: Final = re.compile(
    r"polic|bound|bind_|allow|deny|denied|disable|enforce|exclude|permitted|require|verif|validat|cidr|filter|audience"
    r"|ttl|period|expir|not_after|num_uses|max_|min_|renewable|token_type|lockout|mfa|tls|ocsp|ca_cert|ca_pem|issuer"
    r"|^certificate|^identity_|^auth_method_|^assignments|^member_|groups|_flag$|key_usage|critical_options|server_id"
)
"""Matches the names of the fields that decide who gets access, to what, or for how long."""

_PLUGIN_FIELDS: Final = (*TOKEN_FIELDS, *DEPRECATED_TOKEN_FIELDS)
"""The fields that a plugin is assumed to have, because its paths declare none."""

_EDITS_MAX: Final = 2


class ParameterProblem(NamedTuple):
    """A problem with one parameter. `text` has its location and never its value."""

    text: str
    is_fatal: bool


def find_parameter_problems(
    request: SelfInitRequest, fields: Mapping[str, Any], declaration: Path, unrecognized_names: Collection[str]
) -> Iterator[ParameterProblem]:
    """Yield the problems of a request's evaluated `fields`. None is fatal if the request has `allow_failure`."""
    is_required = not fields.get("allow_failure")
    for name in unrecognized_names:
        restrictions = _list_similar_restrictions(name, declaration)
        matches = get_close_matches(name, restrictions or declaration.fields, n=1) or restrictions
        hint = f"did you mean {matches[0]}?" if matches else "remove it"
        text = f"{request.locate_parameter(name)}: unknown parameter {name}; {hint}"
        yield ParameterProblem(text, is_required and bool(restrictions))
    for name, value in (fields.get("data") or {}).items():
        field = declaration.fields.get(name)
        is_token = name == "id" and "auth/token/create" in fields["path"]
        if field is not None and (field.secret or is_token) and _is_line_with_line_break(value):
            # Other secrets often come from a file that their users read in the same way. But a password is typed, and
            # a token is sent in a header.
            prevents_login = is_token or (name == "password" and "auth" in fields["path"].split("/"))
            yield ParameterProblem(
                f"{request.locate_parameter(name)}: {name} ends in a line break, which becomes part of the secret;"
                " write it without one, as with printf %s",
                is_required and prevents_login,
            )


def _list_similar_restrictions(name: str, declaration: Path) -> list[str]:
    """List the fields that restrict access, and of which an unknown name may be a misspelling."""
    names = sorted(declaration.effective_fields.union(_PLUGIN_FIELDS if declaration.accepts_any_fields else ()))
    return [
        field
        for field in filter(_RESTRICTING_FIELD.search, names)
        # At least half of a short name must remain, or `url` would count as `ttl`.
        if _is_within_edits(name.lower().replace("-", "_"), field, min(_EDITS_MAX, len(field) // 2))
    ]


def _is_within_edits(first: str, second: str, edits: int) -> bool:
    """Return whether that many insertions, deletions, replacements or swaps of letters make two names equal."""
    while first and first[0] == second[:1]:
        first = first[1:]
        second = second[1:]
    if first == second or not edits:
        return first == second
    edited = (second[:1] + first, first[1:], second[:1] + first[1:], first[1:2] + first[:1] + first[2:])
    return any(_is_within_edits(each, second, edits - 1) for each in edited)


def _is_line_with_line_break(value: object) -> bool:
    """Return whether a value is one line and a line break. Text of several lines, such as PEM, normally ends in one."""
    return isinstance(value, str) and value.endswith(("\n", "\r")) and "\n" not in value.rstrip("\r\n")
