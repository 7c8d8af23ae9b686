"""Kubernetes label selectors.

Source: https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/
"""

from collections.abc import Mapping
from typing import Final, Literal

import msgspec

from strongroom_node.sdk.kubernetes.documents import decode_document

SELECTOR_CHARACTERS_MAX: Final = 4096

_SET_OPERATORS: Final = frozenset({"In", "NotIn"})  # codespell:ignore notin


class LabelRequirement(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One element of `matchExpressions`."""

    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]  # codespell:ignore notin
    values: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        """Require values for set operators, and reject them for the other operators."""
        if bool(self.values) != (self.operator in _SET_OPERATORS):
            raise ValueError(f"invalid values for the operator {self.operator}")

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels meet the requirement. A missing label is not in any set of values."""
        value = labels.get(self.key)
        if self.operator in _SET_OPERATORS:
            return (value in self.values) == (self.operator == "In")
        return (value is not None) == (self.operator == "Exists")


class LabelSelector(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A label selector. All its conditions must match, so an empty selector matches everything."""

    match_labels: dict[str, str] = {}
    match_expressions: tuple[LabelRequirement, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether an object with these labels matches the selector."""
        labels_match = all(labels.get(key) == value for key, value in self.match_labels.items())
        return labels_match and all(requirement.matches(labels) for requirement in self.match_expressions)


def parse_selector(text: str) -> LabelSelector:
    """Parse a selector in JSON or YAML. Raise ValueError if it is invalid."""
    return decode_document(text, LabelSelector, SELECTOR_CHARACTERS_MAX)
