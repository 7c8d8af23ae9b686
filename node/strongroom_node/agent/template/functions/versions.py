"""Sprig's semantic versions and constraints: https://masterminds.github.io/sprig/semver.html."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.values import UINT_MAX, Struct, Unsigned

_LENGTH_MAX: Final = 512
"""The length limit of a version or constraint. It is far above any real one, and bounds regex backtracking."""

_DOTTED_IDENTIFIERS: Final = r"[0-9A-Za-z-]++(?:\.[0-9A-Za-z-]++)*+"
_VERSION: Final = re.compile(
    rf"v?([0-9]+(?:\.[0-9]+){{0,2}})(?:-({_DOTTED_IDENTIFIERS}))?(?:\+({_DOTTED_IDENTIFIERS}))?"
)
_BOUND: Final = rf"v?([0-9xX*]++(?:\.[0-9xX*]++){{0,2}})(-{_DOTTED_IDENTIFIERS})?(?:\+{_DOTTED_IDENTIFIERS})?"
_COMPARISON: Final = re.compile(rf"(!=|>=|=>|<=|=<|~>|[=><~^]|)\s*+{_BOUND}")
_CONJUNCTION: Final = re.compile(rf"\s*+{_COMPARISON.pattern}(?:(?:\s*+,|\s)\s*+{_COMPARISON.pattern})*\s*")
_RANGE: Final = re.compile(rf"(?P<low>{_BOUND})\s++-\s++(?P<high>{_BOUND})")


class _Version(Struct):
    def __init__(self, text: str) -> None:
        super().__init__("*semver.Version", {})
        if len(text) > _LENGTH_MAX or (match := _VERSION.fullmatch(text)) is None:
            raise FunctionError("invalid semantic version")
        self.numbers = tuple(map(int, [*match[1].split("."), "0", "0"][:3]))
        self.prerelease, self._metadata, self._original = match[2] or "", match[3] or "", text
        identifiers = self.prerelease.split(".")
        if max(self.numbers) > UINT_MAX or any(re.fullmatch("0[0-9]+", identifier) for identifier in identifiers):
            raise FunctionError("invalid semantic version")
        identifier_sort_keys = [
            (0, int(identifier), "") if identifier.isdecimal() else (1, 0, identifier) for identifier in identifiers
        ]
        self.sort_key = (self.numbers, not self.prerelease, identifier_sort_keys)

    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        return {
            "Major": lambda: Unsigned(self.numbers[0]),
            "Minor": lambda: Unsigned(self.numbers[1]),
            "Patch": lambda: Unsigned(self.numbers[2]),
            "Prerelease": lambda: self.prerelease,
            "Metadata": lambda: self._metadata,
            "Original": lambda: self._original,
            "String": self._to_string,
            "Compare": self.compare,
            "Equal": lambda other: self.compare(other) == 0,
            "GreaterThan": lambda other: self.compare(other) > 0,
            "LessThan": lambda other: self.compare(other) < 0,
            "IncMajor": lambda: _Version(f"{self.numbers[0] + 1}"),
            "IncMinor": lambda: _Version(f"{self.numbers[0]}.{self.numbers[1] + 1}"),
            "IncPatch": lambda: _Version(
                f"{self.numbers[0]}.{self.numbers[1]}.{self.numbers[2] + (not self.prerelease)}"
            ),
        }

    def compare(self, other: Any) -> int:
        if not isinstance(other, _Version):
            raise FunctionError("wrong type for value; expected *semver.Version")
        return (self.sort_key > other.sort_key) - (self.sort_key < other.sort_key)

    def _to_string(self) -> str:
        suffix = (self.prerelease and f"-{self.prerelease}") + (self._metadata and f"+{self._metadata}")
        return ".".join(map(str, self.numbers)) + suffix


def _parse_version(text: str) -> Struct:
    return _Version(text)


def _satisfies(version: _Version, operator: str, pattern: str, prerelease: str) -> bool:
    """Check one comparison. A wildcard or missing part of the pattern, and every later part, matches anything."""
    parts = re.split(r"(?:^|\.)[xX*](?:\.|$)", pattern)[0]
    part_count = len(parts.split(".")) if parts else 0
    bound = _Version((parts or "0") + prerelease)
    order = version.compare(bound)

    def has_prefix(length: int) -> bool:
        return version.numbers[:length] == bound.numbers[:length]

    is_match = order == 0 if part_count == 3 else has_prefix(part_count)
    first_nonzero = next((index for index, number in enumerate(bound.numbers, 1) if number), 3)
    return {
        "=": is_match and order >= 0,
        "!=": not is_match or (part_count == 2 and version.prerelease != bound.prerelease)
        if part_count
        else order != 0,
        ">": order > 0 and not (is_match and part_count),
        "<": order < 0,
        ">=": order >= 0,
        "<=": order <= 0 or (is_match if part_count else has_prefix(2)),
        "~": order >= 0 and has_prefix(0 if part_count == 3 and not any(bound.numbers) else min(part_count, 2)),
        "^": order >= 0 and has_prefix(min(first_nonzero, part_count or 3)),
    }[{"": "=", "=>": ">=", "=<": "<=", "~>": "~"}.get(operator, operator)]


def _meets_constraint(constraint: str, text: str) -> bool:
    """Return whether a version meets a constraint.

    A prerelease version can match a `||` alternative only if that alternative also contains a prerelease version.
    """
    alternatives = _RANGE.sub(r">=\g<low>, <=\g<high>", constraint[:_LENGTH_MAX]).split("||")
    if len(constraint) > _LENGTH_MAX or not all(map(_CONJUNCTION.fullmatch, alternatives)):
        raise FunctionError("improper constraint: {}", constraint)
    version = _Version(text)
    return any(
        (not version.prerelease or any(prerelease for _, _, prerelease in comparisons))
        and all(_satisfies(version, *comparison) for comparison in comparisons)
        for comparisons in map(_COMPARISON.findall, alternatives)
    )


VERSION_FUNCTIONS: Final[dict[str, Function]] = {
    "sprig_semver": _parse_version,
    "sprig_semverCompare": _meets_constraint,
}
