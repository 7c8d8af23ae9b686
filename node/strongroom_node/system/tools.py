"""`sys/tools`: random bytes and hashes."""

from typing import Final

from strongroom_node.sdk.path import allow_in_namespaces
from strongroom_node.sdk.tools import tool_paths

PATHS: Final = allow_in_namespaces(*tool_paths("tools/"))
