"""Constraints on the parameters of a request.

The result is Vault's, except that a value is also compared as its handler parses it. `docs/policies.md` lists the
differences, and `tests/support/suites/parameter_oracle.py` has Vault's rules.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import filterfalse
from typing import Any, Final, NamedTuple

from strongroom_node.policy.rules import ParameterValues
from strongroom_node.sdk.fields import (
    LENGTH_MAX,
    Bool,
    Field,
    FieldInvalid,
    Int,
    KeyValue,
    SignedDuration,
    StringList,
    Text,
)
from strongroom_node.sdk.internal.converted_fields import ConvertedField
from strongroom_node.sdk.internal.field_aliases import find_inherited_patterns

Fields = Mapping[str, Field]

COMPARISONS_MAX: Final = 1_000_000
"""A request is denied if checking its parameters needs more comparisons than this.

A policy can list thousands of patterns and a request 10,000 items, and the check cannot yield to the event loop.
The most expensive values at this limit take about 60 ms of CPU time, and about 100 ms on an overloaded host.
"""

_COMPARISONS_PER_PARAMETER: Final = 500
_COMPARISONS_PER_VALUE: Final = 50
_COMPARISONS_PER_NUMBER: Final = 150
_CHARACTERS_PER_COMPARISON: Final = 10
"""Measured costs, relative to matching a short string with one glob.

They are those of preparing a parameter, of parsing a string or a value of another type, and of searching a string.
"""

_INVALID: Final = object()
"""Sentinel for a value that does not parse as its field's type, so that the request will fail."""

_LIST: Final = StringList()
_MAP: Final = KeyValue()
_BOOLEAN: Final = Bool()
_NUMBERS: Final = (Int(), SignedDuration())

_WORD: Final = re.compile(r"(?!true|false)[A-Za-z*/_-][^,\s]*")
"""A policy value that is no number, boolean or list."""

_IMPLIED_FIELDS: Final[Fields] = {"policies": _LIST, "token_policies": _LIST}
"""The fields that every plugin reads as a list of case-insensitive names, although its paths declare nothing here."""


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
    boolean. An undeclared parameter is denied if any way to parse it is.
    """
    for name in required:
        if name.lower() not in data:
            return Violation("required_parameters", name)
    comparisons = 0
    for constraint, values_by_name in (("denied_parameters", denied), ("allowed_parameters", allowed)):
        is_denial = constraint == "denied_parameters"
        for name, value in data.items() if values_by_name else ():
            patterns = () if is_denial and "*" in denied else values_by_name.get(name.lower())
            if patterns is None:
                patterns = find_inherited_patterns(name, data, fields, values_by_name, is_denial=is_denial)
            if patterns:
                field = fields.get(name) or _IMPLIED_FIELDS.get(name.lower())
                comparisons += _count_comparisons(value, field or _LIST, patterns, COMPARISONS_MAX - comparisons)
                if comparisons > COMPARISONS_MAX:
                    return Violation("comparison_limit", name)
                is_listed = (_is_denied if is_denial else _is_allowed)(value, field, patterns)
            else:
                is_listed = patterns is not None or "*" in values_by_name
            if is_listed == is_denial:
                return Violation(constraint, name)
    return _find_converted_violation(data, allowed, denied, fields, COMPARISONS_MAX - comparisons)


def _find_converted_violation(
    data: Mapping[str, Any], allowed: ParameterValues, denied: ParameterValues, fields: Fields, comparisons_left: int
) -> Violation | None:
    """Check what a handler converts a value to, or uses in place of a missing one, if a constraint names the field."""
    for name, field in fields.items():
        if not ((name in denied or name in allowed) and isinstance(field, ConvertedField)):
            continue
        fallback = field.find_fallback(data)
        parsed = _parse_value(field, fallback or data.get(name))
        if parsed is _INVALID or not (fallback or name in denied):
            continue
        items = parsed if isinstance(parsed, list) else [parsed]
        denied_texts = [pattern for pattern in denied.get(name, ()) if isinstance(pattern, str)]
        allowed_values = allowed.get(name, ()) if fallback else ()
        comparisons_left -= field.estimate_comparisons(items, denied_texts)
        if comparisons_left < 0:
            return Violation("comparison_limit", name)
        spellings = list({text for item in items for text in (item, *field.list_spellings(item, data))})
        canonical_texts = list(map(field.canonicalize, denied_texts))
        if not fallback and set(spellings) == set(items) and canonical_texts == denied_texts:
            continue  # `find_violation` has compared these
        comparisons_left -= _count_comparisons(spellings, field, [*denied_texts, *allowed_values], comparisons_left)
        if comparisons_left < 0:
            return Violation("comparison_limit", name)
        denied_patterns = _Patterns(map(_fold_case, denied_texts + canonical_texts))
        if name in denied and (not denied[name] or any(map(denied_patterns.matches, map(_fold_case, spellings)))):
            return Violation("denied_parameters", name)
        if allowed_values and not any(map(_Patterns(allowed_values).matches, spellings)):
            return Violation("allowed_parameters", name)
    return None


def _count_comparisons(value: Any, field: Field, patterns: Sequence[Any], limit: int) -> int:
    """Estimate the work of comparing a value with policy values. Stop counting once it exceeds `limit`."""
    item_count, characters = _measure_value(value, field, limit // _COMPARISONS_PER_VALUE)
    search_cost = item_count + characters // _CHARACTERS_PER_COMPARISON
    comparisons = _COMPARISONS_PER_PARAMETER + _COMPARISONS_PER_VALUE * item_count + search_cost
    for pattern in patterns:
        if comparisons > limit:
            break
        if isinstance(pattern, str):
            comparisons += _COMPARISONS_PER_VALUE * (1 + field.estimate_splits(pattern))
            comparisons += search_cost if "*" in pattern else 0
            comparisons += len(pattern) // _CHARACTERS_PER_COMPARISON
            comparisons += _COMPARISONS_PER_NUMBER if pattern[:1].isdigit() or isinstance(field, KeyValue) else 0
        else:
            size = _measure_value(pattern, field, limit // _COMPARISONS_PER_VALUE)[0]
            comparisons += _COMPARISONS_PER_NUMBER * size + _COMPARISONS_PER_VALUE * min(size, 5) * item_count
    return comparisons


def _measure_value(value: Any, field: Field, items_max: int) -> tuple[int, int]:
    """Return the number of items and characters in a value, at any depth. Stop counting above `items_max` items."""
    item_count = 1
    characters = 0
    pending = [value]
    while pending and item_count <= items_max:
        item = pending.pop()
        if isinstance(item, str):
            characters += len(item)
            item_count += field.estimate_splits(item) if len(item) <= LENGTH_MAX else item.count(",")
        elif isinstance(item, list | dict):
            item_count += len(item)
            pending += item.values() if isinstance(item, dict) else item
    return item_count, characters


class _Patterns:
    """Policy values, grouped by kind so that one call compares a string with all of a kind.

    A leading or trailing `*` is a wildcard. A lone `*` is literal. Numbers can match here, unlike in Vault, which also
    compares their Go types and therefore never finds a number listed.
    """

    def __init__(self, patterns: Iterable[Any]) -> None:
        self._literals: set[str] = set()
        self._globs: list[str] = []
        self._others: list[Any] = []
        for pattern in patterns:
            if not isinstance(pattern, str):
                self._others.append(pattern)
            elif len(pattern) > 1 and "*" in (pattern[0], pattern[-1]):
                self._globs.append(pattern)
            else:
                self._literals.add(pattern)
        self._prefixes = tuple(glob[:-1] for glob in self._globs if glob[0] != "*")
        self._suffixes = tuple(glob[1:] for glob in self._globs if glob[-1] != "*")
        self._infixes = [glob[1:-1] for glob in self._globs if glob[0] == glob[-1]]

    def matches(self, value: Any) -> bool:
        """Return whether a value matches one of the patterns."""
        if not isinstance(value, str):
            return any(_is_equal(value, pattern) for pattern in self._others)
        return (
            value in self._literals
            or value.startswith(self._prefixes)
            or value.endswith(self._suffixes)
            or any(map(value.__contains__, self._infixes))
        )


def _split_items(value: Any) -> list[Any]:
    """Return the items that Vault compares one by one: those of a list, or of a comma-separated string."""
    if isinstance(value, str):
        return [item.strip() for item in value.split(",")] if value else []
    return value if isinstance(value, list) else [value]


def _is_denied(value: Any, field: Field | None, patterns: Sequence[Any]) -> bool:
    """Return whether a value, or one of its items, matches or may be equivalent to a denied one."""
    denied = _Patterns(patterns)
    if denied.matches(value) or any(map(denied.matches, _split_items(value))):
        return True
    if field is not None and _is_denied_as(field, value, patterns, ignore_case=True):
        return True
    if field is not None and field.schema:
        return _has_denied_item(value, field, patterns)
    # Most patterns are single words, which need no parsing: they can only match an item of a list.
    typed_patterns = [pattern for pattern in patterns if not (isinstance(pattern, str) and _WORD.fullmatch(pattern))]
    if len(typed_patterns) < len(patterns):
        items = _parse_value(_LIST, _LIST.coerce_null() if value is None else value)
        if items is not _INVALID and any(map(denied.matches, items)):
            return True
    patterns_by_field: dict[int, tuple[Field, list[Any]]] = {}
    for pattern in typed_patterns:
        for possible_field in _infer_fields(pattern):
            patterns_by_field.setdefault(id(possible_field), (possible_field, []))[1].append(pattern)
    return any(
        _is_denied_as(possible_field, value, field_patterns, ignore_case=False)
        for possible_field, field_patterns in patterns_by_field.values()
    )


def _has_denied_item(value: Any, field: Field, patterns: Sequence[Any]) -> bool:
    """Return whether an item that the handler splits off is denied, such as one SQL statement or one pair of a map."""
    parsed = _parse_value(field, value)
    items = _split_as(field, value)
    if isinstance(field, KeyValue) and parsed is not _INVALID:
        items += map("=".join, parsed.items())
    if not items or items == parsed:
        return False  # `_is_denied_as` has compared these
    texts = [pattern for pattern in patterns if isinstance(pattern, str)]
    single_items = [parts[0] for text in texts if len(parts := _split_as(field, text)) == 1]
    denied = _Patterns(set(map(_fold_case, texts + single_items)))
    return any(map(denied.matches, map(_fold_case, items)))


def _infer_fields(pattern: Any) -> tuple[Field, ...]:
    """Return the types that an undeclared field may have if a policy lists this value for it."""
    if isinstance(pattern, dict):
        return (_MAP,)
    if isinstance(pattern, bool) or pattern in ("true", "false"):
        return (_BOOLEAN, _LIST)
    if isinstance(pattern, int | float) or (isinstance(pattern, str) and pattern[:1].isdigit()):
        return (*_NUMBERS, _LIST)
    return (_LIST,)


def _is_denied_as(field: Field, value: Any, patterns: Sequence[Any], *, ignore_case: bool) -> bool:
    """Return whether a value is denied once it is parsed as a field, however its items are ordered or repeated."""
    parsed = _parse_value(field, field.coerce_null() if value is None else value)
    if parsed is _INVALID:
        return False
    normalize = _fold_case if ignore_case else str
    is_list = isinstance(parsed, list)
    texts = set(map(normalize, parsed if is_list else () if isinstance(parsed, dict) else (parsed,)))
    denied_texts = _Patterns(normalize(pattern) for pattern in patterns if isinstance(pattern, str))
    if any(map(denied_texts.matches, texts)):
        return True
    parsed_patterns = (_parse_value(field, pattern) for pattern in patterns)
    if not is_list:
        return _Patterns(parsed_patterns).matches(parsed)
    return any(
        isinstance(items, list) and len(items) >= len(texts) and texts == set(map(normalize, items))
        for items in parsed_patterns
    )


def _is_allowed(value: Any, field: Field | None, patterns: Sequence[Any]) -> bool:
    """Return whether a value, or each of its items, matches an allowed one.

    A declared field is stricter than in Vault. An empty value must be listed, because it often selects a default or
    lifts a restriction. For a list, `dev*` allows `dev-a,dev-b` but not `dev-a,root`, which matches as one string.
    """
    allowed = _Patterns(patterns)
    if field is None:
        return allowed.matches(value) or all(map(allowed.matches, _split_items(value)))
    parsed = _parse_value(field, value)
    if parsed is _INVALID:
        return allowed.matches(value)
    items = _split_items(parsed if isinstance(parsed, list) else value)
    is_listed = bool(items) and all(map(allowed.matches, items))
    if is_listed and not _hides_item(value, field, patterns):
        return True
    parsed_patterns = [_parse_value(field, pattern) for pattern in patterns]
    if any(_is_equal(parsed, pattern) for pattern in parsed_patterns):
        return True
    if is_listed:
        return False
    if isinstance(parsed, list) and not isinstance(field, Text):
        allowed = _Patterns(pattern for pattern in patterns if not isinstance(pattern, str) or "," in pattern)
    matches_whole = allowed.matches(value) or _Patterns(parsed_patterns).matches(parsed)
    return matches_whole and not _hides_item(value, field, patterns)


def _hides_item(value: Any, field: Field, patterns: Sequence[Any]) -> bool:
    """Return whether a value that matches has an item that is not allowed, because a wildcard spans a separator.

    A pattern that matches also allows its own items: `a,dev*` allows `a,dev-b`, and `a,*` any items after `a`.
    """
    items = _split_as(field, value)
    unlisted = set(filterfalse(_Patterns(patterns).matches, items)) if len(items) > 1 else set()
    if not unlisted:
        return False
    source = field.coerce(value) if isinstance(field, Text) else value
    texts = source if isinstance(source, list) else [source]
    if len(texts) * len(patterns) * _COMPARISONS_PER_NUMBER > COMPARISONS_MAX:
        return True
    globs: list[str] = []
    for pattern in patterns:
        if isinstance(pattern, str) and pattern != "*" and any(map(_Patterns([pattern]).matches, texts)):
            parts = _split_as(field, pattern)
            unlisted.difference_update(parts)
            globs += parts[:1] if pattern.startswith("*") else ()
            globs += parts[-1:] if pattern.endswith("*") else ()
    return "*" not in globs and not all(map(_Patterns(set(globs)).matches, unlisted))


def _split_as(field: Field, value: Any) -> list[str]:
    """Return the items that a field's handler finds in a value, or none if it would reject the value."""
    try:
        field.check_size(value)
        return field.split_items(value)
    except FieldInvalid:
        return []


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


def _is_equal(value: Any, pattern: Any) -> bool:
    """Compare strictly: `true` does not equal 1, and globs do not apply inside lists and objects."""
    if isinstance(pattern, bool) or isinstance(value, bool):
        return pattern is value
    if isinstance(pattern, list) and isinstance(value, list):
        return len(pattern) == len(value) and all(map(_is_equal, value, pattern, strict=False))
    if isinstance(pattern, dict) and isinstance(value, dict):
        return pattern.keys() == value.keys() and all(_is_equal(value[name], pattern[name]) for name in pattern)
    return bool(pattern == value)
