"""Username generation for dynamic credentials."""

from functools import lru_cache
from typing import Final, NamedTuple

from strongroom_node.engines.database.plugins.port import DatabasePlugin
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate

TEMPLATE_VARIABLES: Final = ("DisplayName", "RoleName")

_UNSAFE_CHARACTER_REPLACEMENTS: Final = str.maketrans(dict.fromkeys("\"'`\\$;", "_"))
"""Replaces the characters that could end a quoted string or a statement.

Escaping is not enough: callers control display names, and a database parses an `EXECUTE` string twice.
"""


def sanitize_display_name(display_name: str) -> str:
    """Replace the characters with which a caller's name could escape from a statement."""
    return display_name.translate(_UNSAFE_CHARACTER_REPLACEMENTS)


@lru_cache(maxsize=64)
def _compile_template(text: str) -> UsernameTemplate:
    return UsernameTemplate(text, TEMPLATE_VARIABLES)


class GeneratedUsername(NamedTuple):
    """A generated username, and whether it has a random part that makes it unique."""

    name: str
    is_random: bool


def generate_username(
    template: str, plugin: DatabasePlugin, display_name: str, role: str, now: float
) -> GeneratedUsername:
    """Generate a username from a template, or from the plugin's default if it is empty. Raises BadRequest."""
    values = dict(zip(TEMPLATE_VARIABLES, (sanitize_display_name(display_name), role), strict=True))
    try:
        compiled_template = _compile_template(template or plugin.username_template)
        name, second_name = compiled_template.fill(values, now), compiled_template.fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"unable to initialize username template: {error}") from None
    if not name or len(name.encode()) > plugin.username_max:
        raise BadRequest(
            f"the username template generates a name of {len(name.encode())} bytes, but the database accepts "
            f"1 to {plugin.username_max}: shorten it with truncate, leaving the random part intact if possible"
        )
    return GeneratedUsername(name, name != second_name)
