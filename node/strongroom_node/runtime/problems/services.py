"""The problems of the setup, the load balancer, webhooks and replication, on the active node."""

import time
from collections.abc import Iterator
from typing import Final

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.problems.declared import backups, external, nodes, security
from strongroom_node.problems.problem import Problem, format_period
from strongroom_node.problems.trends import RecentGrowth
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.sites.status import build_status
from strongroom_node.webhooks.store import WEBHOOK_STATES

_LOST_EVENTS_WINDOW_SECONDS: Final = 1800.0


def check_setup(core: Core) -> Iterator[Problem]:
    """Report what an administrator has yet to do. A development server needs none of it."""
    if core.components.takeover_hold.is_on_hold():
        yield external.ON_HOLD.report()
    if core.seal_manager.rekey_recovery.lacks_recovery_keys:
        yield security.NO_RECOVERY_KEYS.report()
    if not core.audit_manager.table.all() and core.config.storage_type != "inmem":
        yield security.NO_AUDIT_DEVICE.report()
    if not core.store.barrier.cluster_supports_format(LATEST_FORMAT):
        yield nodes.UPGRADE_NOT_FINALIZED.report(number=LATEST_FORMAT)


def check_balancer(member: ClusterMember) -> Iterator[Problem]:
    """Report the healthy members that the load balancer has stopped using."""
    for node_id, silence_seconds in member.balanced_nodes.find_lost().items():
        yield nodes.NODE_NOT_BALANCED.report(node=node_id, period=format_period(silence_seconds))


def check_replication(core: Core) -> Iterator[Problem]:
    """Report a secondary site that is behind, on that site and on its primary."""
    status = build_status(core.replication.context)
    lag_type = backups.REPLICATION_LAG
    for link in status.get("secondaries", ()):
        if link["connection_status"] != "connected":
            yield lag_type.report("the secondary is not connected", subject=link["node_id"])
    if status["mode"] != "secondary":
        return
    lag_seconds = status["lag_seconds"]
    is_connected = any(link["connection_status"] == "connected" for link in status["primaries"])
    if lag_seconds is None or lag_seconds > lag_type.threshold or not is_connected:
        lag = f"its state is {status['state']}" if lag_seconds is None else f"it is {format_period(lag_seconds)} behind"
        yield lag_type.report(status["last_error"] or lag, subject="the primary")


class WebhookChecks:
    """Reports the webhooks that fail, or have recently lost events."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._losses: dict[str, RecentGrowth] = {}

    def check(self) -> Iterator[Problem]:
        """Read the state of each webhook."""
        if self._core.replication.store.state.is_secondary:
            return
        store = self._core.webhooks.store
        ids = store.list_ids()
        self._losses = {name: self._losses.get(name) or RecentGrowth(_LOST_EVENTS_WINDOW_SECONDS) for name in ids}
        for name, webhook_id in ids.items():
            state = WEBHOOK_STATES.get(store.view, webhook_id)
            if state is not None and (state.is_disabled or (state.failures and state.queued)):
                yield external.WEBHOOK_FAILING.report(state.last_error, subject=name)
            self._losses[name].observe(
                self._core.host.metrics.read_total("webhooks.lost", webhook=name), time.monotonic()
            )
            if self._losses[name].growth:
                yield external.WEBHOOK_LOST_EVENTS.report(subject=name)
