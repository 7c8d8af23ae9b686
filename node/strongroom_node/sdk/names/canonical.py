"""Canonical paths, so that a different spelling of a name cannot bypass policies, leases or quotas."""

from collections.abc import Callable
from typing import NamedTuple


def fold_name(text: str) -> str:
    """Lowercase a name for comparison. Folding a prefix of a name gives a prefix of the folded name."""
    return text.lower().replace("\u03c2", "\u03c3")  # `lower` gives the final sigma only at the end of a word


class PathCanonicalizer(NamedTuple):
    """Canonicalizes a name in a path, such as a case-insensitive username.

    The name consists of the path segments from index `first` up to, but not including, `last`.

    `fold` maps each spelling to the canonical one. `has_slash` means that the canonical path ends with a slash, which
    is appended if it is missing. `mount` is the mount path, with which every path to canonicalize starts.
    """

    first: int
    last: int | None = None
    fold: Callable[[str], str] | None = None
    has_slash: bool = False
    mount: str = ""

    def with_mount(self, mount: str) -> PathCanonicalizer:
        """Return a copy that applies to full paths, which start with the mount path."""
        depth = mount.count("/")
        last = None if self.last is None else self.last + depth
        return self._replace(first=self.first + depth, last=last, mount=mount)

    def may_match_rule(self, rule: str) -> bool:
        """Return whether a policy rule's path could match a path under `mount`. Most rules are for other mounts."""
        literal = rule.partition("+")[0].removesuffix("*")
        return literal.startswith(self.mount) or self.mount.startswith(literal)

    def canonicalize(self, path: str) -> str:
        """Return the canonical path. Also accepts the paths of policy rules, with their wildcards.

        Only the name changes, so a rule for `role/App/secret-id` still applies only to that role's `secret-id` path.
        """
        parts = path.split("/")
        if len(parts) <= self.first:
            return path
        if self.fold is not None:
            parts[self.first : self.last] = map(self.fold, parts[self.first : self.last])
        canonical_path = "/".join(parts)
        return canonical_path + "/" if self.has_slash and not canonical_path.endswith(("/", "*")) else canonical_path
