"""Match names against patterns in which `*` matches any characters and nothing else is special."""

from collections import Counter
from collections.abc import Iterable, Sequence


def matches_any(name: str, globs: Iterable[str]) -> bool:
    """Return whether a name matches one of the patterns."""
    return any(_matches(name, glob.split("*")) for glob in globs)


def _matches(name: str, literals: Sequence[str]) -> bool:
    """Match the literal parts of one pattern from left to right, which never needs backtracking."""
    if len(literals) == 1:
        return name == literals[0]
    start, stop = len(literals[0]), len(name) - len(literals[-1])
    if start > stop or not name.startswith(literals[0]) or not name.endswith(literals[-1]):
        return False
    for literal in literals[1:-1]:
        start = name.find(literal, start, stop)
        if start < 0:
            return False
        start += len(literal)
    return True


class GlobIndex:
    """Many patterns, indexed by their rarest literal part so that a name is compared with only a few of them."""

    def __init__(self, globs: Iterable[str]) -> None:
        patterns = [glob.split("*") for glob in globs]
        counts = Counter(literal for literals in patterns for literal in literals)
        self._patterns: dict[str, list[list[str]]] = {}
        for literals in patterns:
            rarest = min(filter(None, literals), key=counts.__getitem__, default="")
            self._patterns.setdefault(rarest, []).append(literals)

    def find(self, name: str) -> str | None:
        """Return a pattern that matches the name, or None."""
        for key in filter(name.__contains__, self._patterns):
            for literals in self._patterns[key]:
                if _matches(name, literals):
                    return "*".join(literals)
        return None
