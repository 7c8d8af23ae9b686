"""`sys/tools`: random bytes and hashes."""

from typing import Final

from strongroom_node.sdk.crypto.tools import declare_tool_paths
from strongroom_node.sdk.path import allow_in_namespaces

PATHS: Final = allow_in_namespaces(*declare_tool_paths("tools/"))
