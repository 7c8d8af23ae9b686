"""Constraints on the parameters of a request."""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from strongroom_node.policy.rules import ParameterValues
from strongroom_node.sdk.fields import Field, FieldInvalid

Fields = Mapping[str, Field]

_INVALID: Final = object()
"""Sentinel for a value that does not parse as its field's type, so that the request will fail."""


class Violation(NamedTuple):
    """The constraint that denies a request, by its key in the policy, and the offending parameter if there is one."""

    constraint: str
    parameter: str = ""


def find_violation(
    data: Mapping[str, Any],
    allowed: ParameterValues,
    denied: ParameterValues,
    required: Collection[str],
    fields: Fields,
) -> Violation | None:
    """Return the first constraint that the parameters violate, or None if they are permitted.

    Required parameters must be present. Denied parameters (`*` denies all) take precedence over allowed ones (`*`
    allows the rest). Names are case-insensitive. A request without parameters passes if none is required.

    Values are compared as the handler parses them, using the path's `fields`: `true`, `"true"` and 1 are the same
    boolean. An undeclared parameter has no type and is compared as sent.
    """
    for name in required:
        if name.lower() not in data:
            return Violation("required_parameters", name)
    if denied and (parameter := _find_denied(data, denied, fields)) is not None:
        return Violation("denied_parameters", parameter)
    if allowed and (parameter := _find_not_allowed(data, allowed, fields)) is not None:
        return Violation("allowed_parameters", parameter)
    return None


def _find_denied(data: Mapping[str, Any], denied: ParameterValues, fields: Fields) -> str | None:
    for name, value in data.items():
        values = () if "*" in denied else denied.get(name.lower())
        if values is not None and (not values or any(_is_denied(value, one, fields.get(name)) for one in values)):
            return name
    return None


def _find_not_allowed(data: Mapping[str, Any], allowed: ParameterValues, fields: Fields) -> str | None:
    allows_others = "*" in allowed
    for name, value in data.items():
        values = allowed.get(name.lower())
        if values is None:
            if not allows_others:
                return name
        elif values and not any(_is_allowed(value, one, fields.get(name)) for one in values):
            return name
    return None


def _is_denied(value: Any, pattern: Any, field: Field | None) -> bool:
    """Return whether a value matches or may be equivalent to a denied one, ignoring case and list order."""
    if _is_match(value, pattern):
        return True
    if value is None and field is not None:
        value = field.coerce_null()
    parsed = _INVALID if field is None else _parse_value(field, value)
    if field is None or parsed is _INVALID:
        return False
    parsed_pattern = _parse_value(field, pattern)
    if isinstance(parsed, list):
        texts = [_fold_case(item) for item in parsed]
        if isinstance(pattern, str) and any(_is_glob_match(_fold_case(pattern), text) for text in texts):
            return True
        return (
            isinstance(parsed_pattern, list)
            and bool(texts)
            and sorted(texts) == sorted(map(_fold_case, parsed_pattern))
        )
    if (
        isinstance(pattern, str)
        and not isinstance(parsed, dict)
        and _is_glob_match(_fold_case(pattern), _fold_case(parsed))
    ):
        return True
    return _is_match(parsed, parsed_pattern)


def _is_allowed(value: Any, pattern: Any, field: Field | None) -> bool:
    """Return whether a value strictly matches an allowed one.

    Every item of a list must match: `dev*` allows `dev-a,dev-b` but not `dev-a,root`, although that would match as a
    single string.
    """
    if field is None:
        return _is_match(value, pattern)
    parsed = _parse_value(field, value)
    if parsed is not _INVALID and _is_match(parsed, _parse_value(field, pattern)):
        return True
    if isinstance(parsed, list) and isinstance(pattern, str) and "," not in pattern:
        return bool(parsed) and all(isinstance(item, str) and _is_glob_match(pattern, item) for item in parsed)
    return _is_match(value, pattern)


def _parse_value(field: Field, value: Any) -> Any:
    try:
        field.check_size(value)
        return _INVALID if value is None else field.meaning(value)
    except FieldInvalid:
        return _INVALID


def _fold_case(value: Any) -> str:
    """Convert a value to a case-folded string without surrounding whitespace."""
    return (value if isinstance(value, str) else str(value)).strip().casefold()


def _is_match(value: Any, pattern: Any) -> bool:
    """Return whether a value matches a policy value, which may be a glob.

    Vault also compares Go types, so numbers never match there and an allowed number is always denied.
    """
    if isinstance(pattern, str) and isinstance(value, str):
        return _is_glob_match(pattern, value)
    return _is_equal(value, pattern)


def _is_equal(value: Any, pattern: Any) -> bool:
    """Compare strictly: `true` does not equal 1, and globs do not apply inside lists and objects."""
    if isinstance(pattern, bool) or isinstance(value, bool):
        return pattern is value
    if isinstance(pattern, list) and isinstance(value, list):
        return len(pattern) == len(value) and all(map(_is_equal, value, pattern))
    if isinstance(pattern, dict) and isinstance(value, dict):
        return pattern.keys() == value.keys() and all(_is_equal(value[name], pattern[name]) for name in pattern)
    return bool(pattern == value)


def _is_glob_match(pattern: str, value: str) -> bool:
    """Match a pattern in which a leading or trailing `*` is a wildcard. A lone `*` is literal."""
    if len(pattern) < 2:
        return pattern == value
    starts, ends = pattern.startswith("*"), pattern.endswith("*")
    if starts and ends:
        return pattern[1:-1] in value
    if starts:
        return value.endswith(pattern[1:])
    if ends:
        return value.startswith(pattern[:-1])
    return pattern == value
