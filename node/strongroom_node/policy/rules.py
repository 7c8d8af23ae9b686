"""A policy and its path rules, as values."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

ParameterValues: TypeAlias = Mapping[str, Sequence[Any]]
"""Allowed or denied values by lowercase parameter name. An empty list means any value."""


ResolvedRule: TypeAlias = tuple[str, str, "PathRule"]
"""The policy name, the path with its templates rendered, and the rule."""


@dataclass(frozen=True, slots=True)
class PathRule:
    """One `path "..." { }` block. Durations are in seconds, and 0 if not set."""

    path: str
    """The path as written, without a leading slash. It may contain templates."""
    capabilities: int
    allowed: ParameterValues = field(default_factory=dict)
    denied: ParameterValues = field(default_factory=dict)
    required: tuple[str, ...] = ()
    min_wrapping_ttl: float = 0.0
    max_wrapping_ttl: float = 0.0
    page_limit: int = 0
    expires: float = 0.0
    """Unix time at which the rule expires; 0 for never."""
    line: int = field(default=0, compare=False)
    """The line of the policy on which the block starts."""
    unenforced: str = ""
    """The key of an unsupported restriction, such as `control_group`, that has turned the block into a deny rule."""

    @property
    def is_templated(self) -> bool:
        """Return whether the path depends on the caller's identity."""
        return "{{" in self.path


@dataclass(frozen=True, slots=True)
class Policy:
    """A named policy. `text` is what the operator wrote."""

    name: str
    rules: tuple[PathRule, ...]
    text: str = field(default="", repr=False)
    warnings: tuple[str, ...] = ()
    """Warnings for the policy's author about rules that do not mean what they do in Vault."""
