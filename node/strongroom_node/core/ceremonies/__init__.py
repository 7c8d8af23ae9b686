"""Init, unseal, rekey, root token generation and rotation: how a cluster's keys are created, used and replaced."""

from strongroom_node.core.ceremonies.custody import NodeFacts
from strongroom_node.core.ceremonies.keeper import Keeper

__all__ = ["Keeper", "NodeFacts"]
