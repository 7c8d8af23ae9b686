"""The patterns of `subscribe_event_types`, which every subscription matches against every event."""

import re
from typing import Final

from strongroom_node.sdk.parsing.globs import matches_any

_REPEATED_WILDCARD: Final = re.compile(r"\*{2,}")


class EventTypes(tuple[str, ...]):  # noqa: SLOT001 -- a tuple with slots cannot hold the cached result
    """Patterns with the result for the latest event type, so that subscriptions with one rule match an event once."""

    _latest: tuple[str | None, bool] = (None, False)

    def matches(self, event_type: str) -> bool:
        """Return whether a pattern matches an event type."""
        latest = self._latest
        if latest[0] != event_type:
            # Skipping the patterns that are too long bounds the cost by the length of the type.
            length_max = 2 * len(event_type) + 1
            patterns = (pattern for pattern in self if len(pattern) <= length_max)
            latest = self._latest = event_type, "*" in self or matches_any(event_type, patterns)
        return latest[1]


NO_EVENT_TYPES: Final = EventTypes()


def normalize_event_pattern(pattern: str) -> str:
    """Return an equivalent pattern without consecutive wildcards."""
    return _REPEATED_WILDCARD.sub("*", pattern)
