"""Select events by type, namespace and filter. No I/O."""

from collections.abc import Sequence

from strongroom_node.events.event import Event
from strongroom_node.events.filter import parse_filter
from strongroom_node.sdk.parsing.globs import matches_any


class EventSelector:
    """A consumer's selection of events, regardless of its permissions."""

    def __init__(self, types: Sequence[str], namespaces: Sequence[str], filter_text: str = "") -> None:
        """Compile the selection. Raises BadRequest for an invalid filter.

        In `types` and `namespaces`, `*` matches any characters. A namespace is its full path without the trailing
        slash, and root is "".
        """
        self._types = tuple(types)
        self._namespaces = tuple(namespaces)
        self._filter = parse_filter(filter_text) if filter_text.strip() else None
        self._last_source: tuple[str, str] | None = None
        self._is_last_source_selected = False

    def may_select_tenant(self, tenant: str) -> bool:
        """Return False if no event of a top-level namespace or its descendants, or of root for "", can be selected."""
        if not tenant:
            return matches_any("", self._namespaces)
        for pattern in self._namespaces:
            prefix, wildcard, _ = pattern.partition("*")
            if prefix.partition("/")[0] == tenant or (wildcard and tenant.startswith(prefix)):
                return True
        return False

    def matches(self, event: Event) -> bool:
        """Return whether an event is selected."""
        source = event.type, event.namespace
        if source != self._last_source:  # consecutive events usually have the same type and namespace
            self._last_source = source
            self._is_last_source_selected = matches_any(event.type, self._types) and matches_any(
                event.namespace.rstrip("/"), self._namespaces
            )
        return self._is_last_source_selected and (self._filter is None or self._filter(event))
