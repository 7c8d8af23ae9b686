"""Find the parameters of an `initialize` request that would not have the intended effect. No I/O.

`operator diagnose` predicts with this what the server rejects. A plugin's unknown parameters are known only from its
response, so the initialization also checks each request afterwards: it runs once, and no operator sees its warnings.
"""

from collections.abc import Collection, Iterator, Mapping
from difflib import get_close_matches
from typing import Any, Final, NamedTuple

from strongroom_node.config.initialize.stanza import SelfInitRequest
from strongroom_node.sdk.internal.misspelled_fields import iter_misspelled_restrictions
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS

_PLUGIN_FIELDS: Final = (*TOKEN_FIELDS, *DEPRECATED_TOKEN_FIELDS)
"""The fields that a plugin is assumed to have, because its paths declare none."""


class ParameterProblem(NamedTuple):
    """A problem with one parameter. `text` has its location and never its value."""

    text: str
    is_fatal: bool


def find_parameter_problems(
    request: SelfInitRequest, fields: Mapping[str, Any], declaration: Path, unrecognized_names: Collection[str]
) -> Iterator[ParameterProblem]:
    """Yield the problems of a request's evaluated `fields`. None is fatal if the request has `allow_failure`."""
    is_required = not fields.get("allow_failure")
    data = fields.get("data") or {}
    plugin_names = _PLUGIN_FIELDS if declaration.accepts_any_fields else ()
    restrictions = dict(iter_misspelled_restrictions(data, {*declaration.fields, *plugin_names}))
    for name in unrecognized_names:
        matches = [restrictions[name]] if name in restrictions else get_close_matches(name, declaration.fields, n=1)
        hint = f"did you mean {matches[0]}?" if matches else "remove it"
        text = f"{request.locate_parameter(name)}: unknown parameter {name}; {hint}"
        yield ParameterProblem(text, is_required and name in restrictions)
    for name, value in data.items():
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


def _is_line_with_line_break(value: object) -> bool:
    """Return whether a value is one line and a line break. Text of several lines, such as PEM, normally ends in one."""
    return isinstance(value, str) and value.endswith(("\n", "\r")) and "\n" not in value.rstrip("\r\n")
