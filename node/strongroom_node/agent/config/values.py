"""Readers for the value types that only the agent's configuration has. See `strongroom_node.config.values`."""

import re
import signal
from collections.abc import Iterable
from typing import Final, Literal

from strongroom_node import hcl
from strongroom_node.config import values
from strongroom_node.hcl import HCLError, ListValue, Value

type AutoAuthTokenMode = Literal["never", "if_missing", "force"]
"""When the proxy adds the auto-auth token to a request."""

_SUBSYSTEMS: Final = {
    "auto-auth": "auto-auth",
    "caching": "proxying",
    "proxying": "proxying",
    "templating": "templating",
}
_PERMISSION_BITS: Final = 0o777
_AMBIGUOUS_MODE: Final = re.compile("[1-7][0-7]{0,2}")


def read_file_mode(name: str, value: Value) -> int:
    """Read a file mode: an octal string, or a number such as `0644` in HCL and `420` in JSON.

    Vault reads `644` as decimal and creates a file with mode 0204. This function reads such a number as octal if
    its decimal value exceeds 511 (0o777), or if only the octal value is a plausible mode, as for `400`. It rejects a
    number such as `500`, whose decimal value would let every user read the file.
    """
    if isinstance(value, hcl.Literal) and value.kind is hcl.Kind.NUMBER:
        number = values.read_integer(name, value)
        if number == _PERMISSION_BITS:  # how JSON writes 0777; 0511 is no mode for a secret
            return number
        if 0 <= number < _PERMISSION_BITS:
            octal = int(value.text, 8) if _AMBIGUOUS_MODE.fullmatch(value.text) else number
            if number != octal and _is_plausible_mode(number) == _is_plausible_mode(octal):
                hint = f'write "{octal:04o}", or "{number:04o}" as Vault reads it'
                raise HCLError(value.position, f"{name} = {value.text} could be octal or decimal", hint)
            return octal if _is_plausible_mode(octal) else number
    mode = values.read_file_mode(name, value)
    if mode > 0o7777:
        raise HCLError(value.position, f"{name} must be an octal file mode")
    return mode


def _is_plausible_mode(mode: int) -> bool:
    """Return whether a mode looks intended.

    The owner can read, the group's permissions are a subset of the owner's, others' are a subset of the group's, and
    write permission comes with read permission.
    """
    owner, group, other = classes = (mode >> 6, mode >> 3 & 7, mode & 7)
    return 4 <= owner <= 7 and not (group & ~owner or other & ~group) and all(bits & 6 != 2 for bits in classes)


def read_fraction(name: str, value: Value) -> float:
    """Read a number greater than 0 and at most 1."""
    try:
        number = float(values.read_string(name, value))
    except ValueError:
        number = 0.0
    if not 0 < number <= 1:
        raise HCLError(value.position, f"{name} must be a number greater than 0 and at most 1")
    return number


def read_arguments(name: str, value: Value) -> tuple[str, ...]:
    """Read a program and its arguments. A single string is treated as a one-element list."""
    words = values.read_strings(name, value) if isinstance(value, ListValue) else (values.read_string(name, value),)
    if any("\0" in word for word in words):
        raise HCLError(value.position, f"{name} must not contain a NUL character")
    return words if any(word.strip() for word in words) else ()


def read_command(name: str, value: Value) -> tuple[str, ...]:
    """Read a template's command. As in Vault, a single string that contains whitespace is run by `sh -c`."""
    words = read_arguments(name, value)
    if len(words) == 1 and len(words[0].split()) > 1:
        return ("sh", "-c", words[0])
    return words


def read_assignments(name: str, value: Value) -> tuple[str, ...]:
    """Read a list of `NAME=value` strings."""
    pairs = read_arguments(name, value)
    if not all(pair.find("=") > 0 for pair in pairs):
        raise HCLError(value.position, f"{name} must be a list of NAME=value strings")
    return pairs


def read_signal_name(name: str, value: Value) -> signal.Signals:
    """Read a signal name such as `SIGTERM`."""
    try:
        return signal.Signals[values.read_string(name, value).upper()]
    except KeyError:
        raise HCLError(value.position, f'{name} must be a signal name such as "SIGTERM"') from None


def read_auto_auth_token_mode(name: str, value: Value) -> AutoAuthTokenMode:
    """Read `use_auto_auth_token`: a boolean or `force`."""
    if isinstance(value, hcl.Literal) and value.text.lower() == "force":
        return "force"
    try:
        return "if_missing" if values.read_boolean(name, value) else "never"
    except HCLError:
        raise HCLError(value.position, f'{name} must be true, false or "force"') from None


def read_subsystems(name: str, value: Value) -> frozenset[str]:
    """Read a list of the agent's subsystems."""
    words = values.read_strings(name, value)
    try:
        return parse_subsystems(words)
    except ValueError as error:
        raise HCLError(value.position, f"{name}: {error}") from None


def parse_subsystems(words: Iterable[str]) -> frozenset[str]:
    """Normalize subsystem names: `caching` is another name for `proxying`. Raises ValueError for an unknown name."""
    names = [word.strip().lower() for word in words if word.strip()]
    for name in names:
        if name not in _SUBSYSTEMS:
            raise ValueError(f"unknown value; use {', '.join(_SUBSYSTEMS)}")
    return frozenset(_SUBSYSTEMS[name] for name in names)
