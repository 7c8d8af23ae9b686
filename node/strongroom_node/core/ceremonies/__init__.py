"""Init, unseal, rekey, root token generation and rotation: how a cluster's keys are created, used and replaced.

A *ceremony* is an operation that the holders of key shares perform together, such as an unseal or a rekey.
"""

from strongroom_node.core.ceremonies.root_key_store import NodeInfo
from strongroom_node.core.ceremonies.seal_manager import SealManager

__all__ = ["NodeInfo", "SealManager"]
