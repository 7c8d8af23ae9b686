"""The values of `Path.reaches`: which objects a route accesses besides those that its own path names.

See docs/design/access.md#authorization.
"""

from enum import Enum
from typing import NamedTuple

from strongroom_node.sdk.request import Operation


class Reach(Enum):
    """The declaration of a route that has no fixed list of equivalent requests."""

    OWN_OBJECTS = "own"
    """No other path leads to the route's objects."""
    CHECKED_BY_HANDLER = "handler"
    """The handler finds the objects at run time, and passes each one's ordinary requests to the authorizer.

    It may also stand beside a route's fixed equivalents."""
    OVERRIDES_BROADER_DENY = "exception"
    """Beside equivalents: a rule that grants the route is an exception to a `deny` that covers the route and them.

    This is only for a route whose handler admits no caller that an administrator has not appointed."""


class Equivalent(NamedTuple):
    """An ordinary request that has the effect of one operation of a route, so that its restrictions apply there too.

    `path` is relative to the mount. A `{name}` in it stands for the URL capture or request field of that name.
    `operation` is the ordinary request's, and `applies_to` the route's if it differs. UPDATE includes CREATE.
    """

    operation: Operation
    path: str
    applies_to: Operation | None = None

    def restricts(self, operation: Operation) -> bool:
        """Return whether this request is the equivalent of an operation of the route."""
        return (self.applies_to or self.operation) is (Operation.UPDATE if operation is Operation.CREATE else operation)


def declare_alias(path: str, *operations: Operation) -> tuple[Equivalent, ...]:
    """Declare that each of these operations of a route equals the same operation on another path of the mount."""
    return tuple(Equivalent(operation, path) for operation in operations)
