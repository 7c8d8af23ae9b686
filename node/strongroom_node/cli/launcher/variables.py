"""Convert secrets to the environment of a program. No I/O."""

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from strongroom_client.environment import PREFIXES
from strongroom_client.json_text import is_encodable
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.reserved_names import find_effect
from strongroom_node.cli.secret_files.variable_values import format_variable

_CREDENTIAL_VARIABLES: Final = frozenset(
    prefix + name
    for prefix in PREFIXES
    for name in ("TOKEN", "MFA", "SECONDARY_TOKEN", "AUTH_GITHUB_TOKEN", "DEV_ROOT_TOKEN_ID")
)


class Source(NamedTuple):
    """One `-path`: a secret, or a folder if `path` ends in a slash. `prefix` starts the names of its variables."""

    path: str
    prefix: str = ""


def parse_source(text: str) -> Source:
    """Parse `PATH` or `PREFIX=PATH`. Raises ValueError."""
    prefix, equals, path = text.partition("=")
    if not equals or "/" in prefix:
        prefix, path = "", text
    elif not _is_portable_name(prefix):
        raise ValueError("the prefix must consist of ASCII letters, digits and underscores, and not start with a digit")
    path = path.removeprefix("/")
    if not path.isprintable() or {"", ".", ".."} & set(path.removesuffix("/").split("/")):
        raise ValueError('the path must be printable, and no segment may be empty, "." or ".."')
    return Source(path, prefix)


def _is_portable_name(name: str) -> bool:
    return name.isascii() and name.isidentifier()


class EnvironmentBuilder:
    """Builds a program's environment from the user's and from secrets.

    `allowed_names` may be set although they are reserved or not portable. `token` is passed on unless it is empty.
    No secret sets one of the `excluded_names`.
    """

    def __init__(
        self,
        inherited: Mapping[str, str],
        *,
        allowed_names: Iterable[str],
        token: str,
        ignores_case: bool,
        excluded_names: Iterable[str] = (),
    ) -> None:
        self._normalize = str.upper if ignores_case else str
        self._allowed_names = frozenset(map(self._normalize, allowed_names))
        self._excluded_names = frozenset(map(self._normalize, excluded_names))
        self._inherited = {
            self._normalize(name): value
            for name, value in inherited.items()
            if name.upper() not in _CREDENTIAL_VARIABLES
        }
        if token:
            self._inherited["VAULT_TOKEN"] = token

    def convert(self, source: Source, secrets: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
        """Return the variables for the secrets of one source, which are given by path.

        Raises UsageFailed, which lists every key that cannot be used and contains no value.
        """
        variables: dict[str, str] = {}
        origins: dict[str, str] = {}
        problems = []
        for path, values in secrets.items():
            for key, value in values.items():
                name = self._normalize(source.prefix + key.upper() if source.prefix else key)
                if name in self._excluded_names:
                    continue
                text = format_variable(value)
                origin = f'key "{key}" of {path}'
                problem = self._find_problem(name, text)
                if not problem and variables.setdefault(name, text) != text:
                    problem = f"{origins[name]} gives {name} another value. To let one win, list the paths in order"
                origins.setdefault(name, origin)
                if problem:
                    problems.append(escape_controls(f"Cannot use {origin}: {problem}"))
        if problems:
            raise UsageFailed("\n".join(problems))
        return variables

    def _find_problem(self, name: str, text: str) -> str:
        if not name or "=" in name or not name.isprintable():
            return "it is not a valid variable name"
        if "\0" in text or not is_encodable(text):
            return "its value contains a NUL byte or is not valid Unicode"
        if name in self._allowed_names:
            return ""
        if not _is_portable_name(name):
            return f"shells do not accept it as a variable name. Rename it, omit it with -exclude, or add -allow={name}"
        if effect := find_effect(name):
            return (
                f"{name} {effect}. Omit it with -exclude={name}. "
                f"If you trust everyone who can write the secret, add -allow={name}"
            )
        return ""

    def build(self, layers: Iterable[Mapping[str, str | None]]) -> dict[str, str]:
        """Return the complete environment. A later layer overrides an earlier one, and None removes a variable."""
        environment: dict[str, str | None] = dict(self._inherited)
        for variables in layers:
            environment.update({self._normalize(name): value for name, value in variables.items()})
        return {name: value for name, value in environment.items() if value is not None}
