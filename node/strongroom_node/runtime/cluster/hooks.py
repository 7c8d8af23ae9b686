"""Build the node information and the callbacks that the cluster layer needs, because it cannot import `Core`."""

from functools import partial
from typing import TYPE_CHECKING

from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.ha.components import ClusterNodeInfo, CoreHooks
from strongroom_node.ha.forwarder import ForwarderHooks
from strongroom_node.runtime import status

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core


def build_node_info(node_id: str, core: "Core") -> ClusterNodeInfo:
    """Return the identity that a node advertises."""
    config = core.config
    return ClusterNodeInfo(node_id, config.api_addr, config.cluster_addr, PRODUCT_VERSION, config.snapshot_dirs)


def build_hooks(core: "Core", forwarder_hooks: ForwarderHooks) -> CoreHooks:
    """Return the callbacks through which the cluster layer calls `core`."""
    components = core.components
    return CoreHooks(
        forwarder=forwarder_hooks,
        seal_info=core.seal_manager.key_store,
        get_snapshot_source=partial(status.build_snapshot_source, components, core.seal_manager),
        get_snapshot_observer=lambda: components.metrics,
        get_hold_state=components.takeover_hold.get_state,
        now=core.now,
        is_time_trusted=lambda: core.clock_monitor.is_trusted,
    )
