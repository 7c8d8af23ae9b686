"""Flag declarations and parsing. Parsing follows Go's flag package, but also accepts flags after arguments."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

from strongroom_client.common.durations import parse_duration
from strongroom_client.environment import FALSE_WORDS, TRUE_WORDS, get_variable
from strongroom_node.cli.errors import UsageFailed

Kind = Literal["string", "bool", "*bool", "int", "uint", "duration", "strings", "key=value"]
"""The type of a flag. `*bool` is an optional boolean, as in Vault's help; `strings` and `key=value` are repeatable."""
Completion = Literal[
    "", "files", "paths", "policies", "namespaces", "engines", "engine-types", "auth-methods", "auth-paths",
    "auth-types", "audit-devices", "audit-types", "plugins", "plugin-types", "entities",
]  # fmt: skip
"""What the shell completes for an argument or a flag's value. `auth-paths` are auth methods with the prefix `auth/`."""
BOOLEAN_KINDS: Final = frozenset({"bool", "*bool"})
COMMAND_OPTIONS: Final = "Command Options"
_TYPOGRAPHIC_DASHES: Final = "\u2010\u2011\u2012\u2013\u2014\u2015\u2212\ufe58\ufe63\uff0d"
"""Word processors and web pages replace the dashes of a flag with these."""


class Flag(NamedTuple):
    """A flag. `variable` names the environment variable that provides its default, without the `VAULT_` prefix.

    `compatibility` marks a Vault flag that has no effect here, and `help` explains why. A value for an "ignored" flag
    causes a warning; a value for an "unsupported" flag aborts the command, because the result would be wrong.
    """

    name: str
    help: str
    kind: Kind = "string"
    default: str = ""
    aliases: tuple[str, ...] = ()
    variable: str = ""
    choices: tuple[str, ...] = ()
    section: str = COMMAND_OPTIONS
    is_hidden: bool = False
    compatibility: Literal["", "ignored", "unsupported"] = ""
    completion: Completion = ""


OUTPUT_OPTIONS: Final = "Output Options"
FORMATS: Final = ("table", "json", "yaml", "pretty", "raw")
FIELD: Final = Flag(
    "field",
    "Print only this field's value, without a trailing newline. Takes precedence over -format.",
    section=OUTPUT_OPTIONS,
)
FORMAT: Final = Flag(
    "format",
    'Output format: "table", "json" or "yaml". Also "raw" for the read command, and "pretty" for autopilot state.',
    default="table",
    variable="FORMAT",
    choices=FORMATS,
    section=OUTPUT_OPTIONS,
)
OUTPUT: Final = (FIELD, FORMAT)


class Flags:
    """The values of a command's flags. Reading an undeclared flag is a programming error."""

    def __init__(self, values: Mapping[str, Any], explicit_flags: frozenset[str]) -> None:
        self._values = values
        self._explicit_flags = explicit_flags

    def __repr__(self) -> str:
        """Omit the values, some of which are secret."""
        return f"<flags {sorted(self._explicit_flags)}>"

    def override(self, name: str, value: str) -> Flags:
        """Return a copy with a string flag set to `value`, as if it were on the command line."""
        return Flags({**self._values, name: value}, self._explicit_flags | {name})

    def is_provided(self, name: str) -> bool:
        """Return whether the flag appeared on the command line."""
        return name in self._explicit_flags

    def is_declared(self, name: str) -> bool:
        """Return whether the command declares the flag."""
        return name in self._values

    def takes_string(self, name: str) -> bool:
        """Return whether the command declares the flag with a string value."""
        return isinstance(self._values.get(name), str)

    def is_set(self, name: str) -> bool:
        """Check whether the command line gave the flag a value other than empty, zero or false."""
        return name in self._explicit_flags and bool(self._values[name])

    def is_given(self, name: str) -> bool:
        """Check whether the command line has the flag, with any value."""
        return name in self._explicit_flags

    def get_string(self, name: str) -> str:
        """Return the value of a string flag."""
        return str(self._values[name])

    def get_bool(self, name: str) -> bool:
        """Return the value of a boolean flag."""
        return bool(self._values[name])

    def get_int(self, name: str) -> int:
        """Return the value of an integer flag, or of a duration flag in nanoseconds."""
        return int(self._values[name])

    def get_list(self, name: str) -> list[str]:
        """Return all values of a repeatable flag."""
        return list(self._values[name])

    def get_pairs(self, name: str) -> dict[str, str]:
        """Return the key=value pairs of a repeatable flag."""
        return dict(self._values[name])


class ParsedArguments(NamedTuple):
    """Flags and positional arguments."""

    flags: Flags
    arguments: list[str]


def parse_flags(
    declared_flags: Sequence[Flag],
    words: Sequence[str],
    environment: Mapping[str, str],
    *,
    forwards_arguments: bool = False,
) -> ParsedArguments:
    """Split words into flags and arguments. Raises UsageFailed with Go's wording.

    A flag is recognized anywhere before `--`, and an unknown one is an error. With `forwards_arguments`, each word
    after the first argument is an argument too.
    """
    flags_by_name = {name: flag for flag in declared_flags for name in (flag.name, *flag.aliases)}
    values = {flag.name: _resolve_default(flag, environment) for flag in declared_flags}
    provided_names: set[str] = set()
    arguments: list[str] = []
    position = 0
    while position < len(words):
        word = words[position]
        position += 1
        if word == "--":
            arguments.extend(words[position:])
            break
        if forwards_arguments and arguments:
            arguments.extend(words[position - 1 :])
            break
        if word and word[0] in _TYPOGRAPHIC_DASHES:
            raise UsageFailed(_describe_typographic_dash(word.partition("=")[0]))
        if not word.startswith("-") or word == "-":
            arguments.append(word)
            continue
        name, equals, text = word[2 if word.startswith("--") else 1 :].partition("=")
        flag = flags_by_name.get(name)
        if flag is None:
            hint = _suggest_flag(name, list(flags_by_name)) if arguments else ""
            raise UsageFailed(_describe_unknown_flag(word, name) + hint)
        if not equals and flag.kind in BOOLEAN_KINDS:
            text = "true"
        elif not equals:
            if position == len(words):
                raise UsageFailed(f"flag needs an argument: -{name}")
            text = words[position]
            position += 1
        _set_value(values, flag, name, text, is_first=flag.name not in provided_names)
        provided_names.add(flag.name)
    return ParsedArguments(Flags(values, frozenset(provided_names)), arguments)


def separate_arguments(declared_flags: Sequence[Flag], words: Sequence[str]) -> list[str]:
    """Insert `--` before the first argument, unless one precedes it."""
    names_with_value = {
        name for flag in declared_flags if flag.kind not in BOOLEAN_KINDS for name in (flag.name, *flag.aliases)
    }
    position = 0
    while position < len(words) and words[position] != "--":
        if not words[position].startswith("-"):
            return [*words[:position], "--", *words[position:]]
        position += 2 if words[position].lstrip("-") in names_with_value else 1
    return list(words)


def _describe_unknown_flag(word: str, name: str) -> str:
    if not name or name.startswith("-"):
        return f"bad flag syntax: {word}"
    return f"flag provided but not defined: -{name}"


def _describe_typographic_dash(text: str) -> str:
    name = text.translate(dict.fromkeys(map(ord, _TYPOGRAPHIC_DASHES), "-")).lstrip("-")
    return f'bad flag syntax: {text} starts with a typographic dash. Write -{name}, or put "--" before an argument'


def _suggest_flag(name: str, flag_names: Sequence[str]) -> str:
    from strongroom_node.spelling import find_intended_name  # a valid command line does not need it

    intended_name = find_intended_name(name, flag_names)
    suggestion = f"Did you mean -{intended_name}? " if intended_name else ""
    return f'\n{suggestion}To pass an argument that starts with a dash, put "--" before it.'


def _resolve_default(flag: Flag, environment: Mapping[str, str]) -> Any:
    text = (get_variable(environment, flag.variable) if flag.variable else "") or flag.default
    if flag.kind == "strings":
        return [text] if text else []
    if flag.kind == "key=value":
        return {}
    return _convert_value(flag, flag.name, text) if text else {"string": "", "bool": False}.get(flag.kind, 0)


def _set_value(values: dict[str, Any], flag: Flag, name: str, text: str, *, is_first: bool) -> None:
    if flag.kind == "strings":
        values[flag.name] = [text] if is_first else [*values[flag.name], text]
    elif flag.kind == "key=value":
        key, equals, value = text.partition("=")
        if not equals:
            raise UsageFailed(f'invalid value "{text}" for flag -{name}: missing = in KV pair: {text}')
        if values[flag.name].setdefault(key, value) != value:
            raise UsageFailed(f'-{name} has two values for the key "{key}". Remove one of them')
    else:
        values[flag.name] = _convert_value(flag, name, text)


def _convert_value(flag: Flag, name: str, text: str) -> Any:
    match flag.kind:
        case "bool" | "*bool":
            if text in TRUE_WORDS or text in FALSE_WORDS:
                return text in TRUE_WORDS
            raise UsageFailed(
                f'invalid boolean value "{text}" for -{name}: strconv.ParseBool: parsing "{text}": invalid syntax',
            )
        case "int" | "uint":
            return _parse_integer(flag, name, text)
        case "duration":
            try:
                return parse_duration(text)
            except ValueError as error:
                raise UsageFailed(f'invalid value "{text}" for flag -{name}: {error}') from error
        case _:
            return text


def _parse_integer(flag: Flag, name: str, text: str) -> int:
    function = "ParseInt" if flag.kind == "int" else "ParseUint"
    digits = text[1:] if flag.kind == "int" and text[:1] in {"-", "+"} else text
    if not digits.isascii() or not digits.isdigit():
        reason = "invalid syntax"
    elif len(digits) > 19 or abs(int(text)) >= 1 << 63:
        reason = "value out of range"
    else:
        return int(text)
    raise UsageFailed(f'invalid value "{text}" for flag -{name}: strconv.{function}: parsing "{text}": {reason}')


LOG_FLAGS: Final = (
    Flag("log-file", "A file to log to, in addition to standard error.", completion="files"),
    Flag("log-format", 'Log format: "standard" or "json".', variable="LOG_FORMAT", choices=("standard", "json")),
    Flag(
        "log-level",
        "Minimum log level.",
        variable="LOG_LEVEL",
        choices=("trace", "debug", "info", "warn", "error"),
    ),
    Flag("log-rotate-bytes", "Rotate the log file after this many bytes.", kind="int"),
    Flag("log-rotate-duration", "Rotate the log file after this duration.", kind="duration"),
    Flag("log-rotate-max-files", "Number of rotated log files to retain.", kind="int"),
)
"""The logging flags of the server, the agent and the proxy."""
