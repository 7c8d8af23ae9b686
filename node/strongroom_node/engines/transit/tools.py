"""The random bytes and hash endpoints, which need no key."""

from strongroom_node.sdk.crypto.tools import declare_tool_paths

PATHS = declare_tool_paths("")
