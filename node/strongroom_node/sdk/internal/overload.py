"""The error of a request that was rejected because of overload."""

from strongroom_node.sdk.errors import Unavailable


class Overloaded(Unavailable):
    """A queue rejected a request that has had no effect."""
