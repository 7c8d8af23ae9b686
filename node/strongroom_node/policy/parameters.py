"""Constraints on the parameters of a request."""

from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_node.policy.rules import ParameterValues
from strongroom_node.sdk.fields import Field, FieldInvalid

Fields = Mapping[str, Field]

COMPARISONS_MAX: Final = 1_000_000
"""A request is denied if checking its parameters needs more comparisons than this. This many take about 0.2 s.

A policy can list 100,000 patterns and a request 10,000 items, and the check cannot yield to the event loop.
"""

_COMPARISONS_PER_PATTERN: Final = 15
_CHARACTERS_PER_COMPARISON: Final = 100
"""Parsing a pattern takes as long as 15 comparisons, and searching 100 characters as long as one."""

_INVALID: Final = object()
"""Sentinel for a value that does not parse as its field's type, so that the request will fail."""


class Violation(NamedTuple):
    """The policy key of the constraint that denies a request, and the offending parameter if there is one."""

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
    comparisons = 0
    for constraint, values_by_name in (("denied_parameters", denied), ("allowed_parameters", allowed)):
        is_denial = constraint == "denied_parameters"
        for name, value in data.items() if values_by_name else ():
            patterns = () if is_denial and "*" in denied else values_by_name.get(name.lower())
            if patterns:
                parameter = _Parameter(value, fields.get(name), treat_null_as_empty=is_denial)
                comparisons += len(patterns) * parameter.count_comparisons()
                if comparisons > COMPARISONS_MAX:
                    return Violation("comparison_limit", name)
                is_listed = any(map(parameter.is_denied if is_denial else parameter.is_allowed, patterns))
            else:
                is_listed = patterns is not None or "*" in values_by_name
            if is_listed == is_denial:
                return Violation(constraint, name)
    return None


class _Parameter:
    """The value of a request parameter, parsed once so that it can be compared with many policy values."""

    __slots__ = ("_field", "_folded_texts", "_parsed", "_value")

    def __init__(self, value: Any, field: Field | None, *, treat_null_as_empty: bool) -> None:
        self._value = value
        self._field = field
        self._parsed: Any = _INVALID
        if field is not None:
            self._parsed = _parse_value(field, field.coerce_null() if value is None and treat_null_as_empty else value)
        if isinstance(self._parsed, list):
            self._folded_texts = sorted(map(_fold_case, self._parsed))
        else:
            self._folded_texts = (
                [] if self._parsed is _INVALID or isinstance(self._parsed, dict) else [_fold_case(self._parsed)]
            )

    def count_comparisons(self) -> int:
        """Estimate the work of comparing the value with one pattern, in comparisons of short strings."""
        characters = sum(map(len, self._folded_texts)) + (len(self._value) if isinstance(self._value, str) else 0)
        return _COMPARISONS_PER_PATTERN + len(self._folded_texts) + characters // _CHARACTERS_PER_COMPARISON

    def is_denied(self, pattern: Any) -> bool:
        """Return whether the value matches or may be equivalent to a denied one, ignoring case and list order."""
        if _is_match(self._value, pattern):
            return True
        if self._field is None or self._parsed is _INVALID:
            return False
        if isinstance(pattern, str) and any(map(partial(_is_glob_match, _fold_case(pattern)), self._folded_texts)):
            return True
        parsed_pattern = _parse_value(self._field, pattern)
        if not isinstance(self._parsed, list):
            return _is_match(self._parsed, parsed_pattern)
        return isinstance(parsed_pattern, list) and self._folded_texts == sorted(map(_fold_case, parsed_pattern))

    def is_allowed(self, pattern: Any) -> bool:
        """Return whether the value strictly matches an allowed one.

        Every item of a list must match: `dev*` allows `dev-a,dev-b` but not `dev-a,root`, although that would match as
        a single string.
        """
        parsed = self._parsed
        if self._field is not None and parsed is not _INVALID and _is_match(parsed, _parse_value(self._field, pattern)):
            return True
        if isinstance(parsed, list) and isinstance(pattern, str) and "," not in pattern:
            return bool(parsed) and all(isinstance(item, str) and _is_glob_match(pattern, item) for item in parsed)
        return _is_match(self._value, pattern)


def _parse_value(field: Field, value: Any) -> Any:
    """Return the canonical value that the handler would act on (`Field.meaning`), or `_INVALID`."""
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

    Numbers can match here, unlike in Vault. Vault also compares their Go types, which differ, so it denies a number
    even if `allowed_parameters` lists it.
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
    has_leading_star, has_trailing_star = pattern.startswith("*"), pattern.endswith("*")
    if has_leading_star and has_trailing_star:
        return pattern[1:-1] in value
    if has_leading_star:
        return value.endswith(pattern[1:])
    if has_trailing_star:
        return value.startswith(pattern[:-1])
    return pattern == value
