"""A secret's `custom_metadata`: a small map of strings that the caller defines."""

from typing import Any, Final

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import FieldInvalid, Text

KEYS_MAX: Final = 64
KEY_BYTES_MAX: Final = 128
VALUE_BYTES_MAX: Final = 512

_ERROR_PREFIX: Final = "custom_metadata validation failed"
_TEXT = Text()


def stringify_values(values: dict[str, Any]) -> dict[str, str]:
    """Convert the map's scalar values to strings. Raises BadRequest if a value is a map or a list."""
    try:
        return {name: "" if value is None else str(_TEXT.coerce(value)) for name, value in values.items()}
    except FieldInvalid as error:
        raise BadRequest(f"{_ERROR_PREFIX}: {error}") from error


def validate(custom: dict[str, str]) -> dict[str, str]:
    """Return the map unchanged, or raise BadRequest with every limit that it violates."""
    if len(custom) > KEYS_MAX:
        raise BadRequest(_format_errors(f"payload must contain at most {KEYS_MAX} keys, provided {len(custom)}"))
    violations = [violation for name, value in custom.items() for violation in _list_violations(name, value)]
    if violations:
        raise BadRequest(_format_errors(*violations))
    return custom


def apply_patch(before: dict[str, str] | None, patch: dict[str, Any]) -> dict[str, str]:
    """Apply a merge patch to the map; null removes a key."""
    unchanged_items = {name: value for name, value in (before or {}).items() if name not in patch}
    return {**unchanged_items, **stringify_values({name: value for name, value in patch.items() if value is not None})}


def _list_violations(name: str, value: str) -> list[str]:
    violations = []
    if not 0 < (size := len(name.encode())) <= KEY_BYTES_MAX:
        violations.append(f'length of key "{name}" is {size} but must be 0 < len(key) <= {KEY_BYTES_MAX}')
    if not 0 < (size := len(value.encode())) <= VALUE_BYTES_MAX:
        violations.append(f'length of value for key "{name}" is {size} but must be 0 < len(value) <= {VALUE_BYTES_MAX}')
    if not name.isprintable():
        violations.append(f'key "{name!r}" contains unprintable characters')
    if not value.isprintable():
        violations.append(f'value for key "{name}" contains unprintable characters')
    return violations


def _format_errors(*violations: str) -> str:
    count = len(violations)
    lines = "".join(f"\t* {_ERROR_PREFIX}: {violation}\n" for violation in violations)
    return f"{count} error{'s' if count > 1 else ''} occurred:\n{lines}\n"
