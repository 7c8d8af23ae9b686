"""The error that ends a handback. Converters raise the takeover's `Omitted` and `Obsolete`."""

from strongroom_node.takeover.errors import TakeoverFailed


class HandbackFailed(TakeoverFailed):
    """The handback cannot continue, and its directory is empty. The message contains no stored value."""
