"""The random bytes and hash endpoints, which need no key."""

from strongroom_node.sdk.crypto.tools import tool_paths

PATHS = tool_paths("")
