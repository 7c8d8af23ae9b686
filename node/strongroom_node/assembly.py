"""Assembles a node from the core and the `sys/` engine, which has access to all of the core."""

import time
from collections.abc import Callable

from strongroom_cluster.port import NodeStore
from strongroom_node.core.cluster.interface import Alone, ClusterSide
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.core import Core
from strongroom_node.core.host import Host
from strongroom_node.system.paths import declare_system_type
from strongroom_storage.seal.protocol import Seal


def create_core(
    store: NodeStore,
    seal: Seal,
    config: CoreConfig,
    now: Callable[[], float] = time.time,
    old_seal: Seal | None = None,
    host: Host | None = None,
    make_side: Callable[[Core], ClusterSide] = Alone,
) -> Core:
    """Create a core with the `sys/` engine registered, ready to be started."""
    core = Core(store, seal, config, now, old_seal, host, make_side)
    core.parts.plugins.provide(declare_system_type(core.parts, core))
    return core
