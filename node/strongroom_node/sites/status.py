"""The replication status and metrics of a site."""

import math
from collections.abc import Iterator
from typing import Any, Final

from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.receiver import DIVERGED_MESSAGE
from strongroom_node.sites.state import Link, Phase
from strongroom_node.telemetry.metrics import MetricReading

CONTACT_TIMEOUT_SECONDS: Final = 5.0
"""A site that has sent nothing for this long is disconnected. A secondary pulls at least twice per second."""

_REVOCATION_SUFFIXES: Final = ("or was revoked", "this secondary was revoked")
"""Suffixes of the error messages with which the primary rejects a revoked replication link.

They are the same in every release. See `link_server.py` and `sender.py`.
"""


def build_status(context: SiteContext) -> dict[str, Any]:
    """Return the data of `sys/replication/dr/status`."""
    state = context.store.state
    if state.phase is Phase.DISABLED:
        return {"mode": "disabled"}
    applied_index = context.node_store.applied_index
    status: dict[str, Any] = {
        "mode": state.mode,
        "state": state.phase.value,
        "cluster_id": state.cluster_id,
        "timeline": state.timelines[-1].number if state.timelines else 0,
        "copies": state.full_copy_count,
        "keep_log_bytes": state.keep_log_bytes,
        "last_wal": applied_index,
    }
    if not state.is_secondary:
        return status | {
            "last_dr_wal": applied_index,
            "known_secondaries": sorted(state.links),
            "secondaries": [_describe_link(context, state.links[name]) for name in sorted(state.links)],
        }
    upstream = state.links.get(state.upstream)
    lag = context.lag_seconds
    if upstream is not None and _is_revoked(context, upstream):
        status["state"] = "revoked"
    return status | {
        "last_remote_wal": context.store.read_progress().position.index,
        "secondary_id": "" if upstream is None else upstream.id_at_peer,
        "primaries": [] if upstream is None else [_describe_link(context, upstream)],
        "lag_seconds": round(lag, 3) if math.isfinite(lag) else None,
        "last_error": DIVERGED_MESSAGE if state.phase is Phase.DIVERGED else context.last_error,
    }


def _is_revoked(context: SiteContext, upstream: Link) -> bool:
    """Return whether the primary rejected the latest replication request because it no longer has the link.

    Without the link's keys, the primary cannot sign the rejection. The revocation is therefore only reported and does
    not change the stored replication state, so that a forged rejection cannot stop replication.
    """
    is_following = context.store.state.phase in {Phase.STREAMING, Phase.COPYING}
    return is_following and context.get_link_status(upstream.id).error.endswith(_REVOCATION_SUFFIXES)


def _describe_link(context: SiteContext, link: Link) -> dict[str, Any]:
    link_status = context.get_link_status(link.id)
    is_connected = bool(link_status.time) and context.now() - link_status.time < CONTACT_TIMEOUT_SECONDS
    description: dict[str, Any] = {
        "node_id": link.id,
        "api_address": link_status.address or next(iter(link.addresses), ""),
        "connection_status": "connected" if is_connected else "disconnected",
        "last_heartbeat": format_rfc3339(link_status.time) if link_status.time else "",
        "last_error": link_status.error,
    }
    return description if context.store.state.is_secondary else description | {"last_remote_wal": link_status.index}


def collect_metrics(context: SiteContext) -> Iterator[MetricReading]:
    """Yield the readings of an unsealed node with replication."""
    state = context.store.state
    if context.barrier.is_sealed or context.barrier.keys.is_root_key_stale or state.phase is Phase.DISABLED:
        return
    yield MetricReading("core.replication.dr.primary", float(not state.is_secondary))
    yield MetricReading("core.replication.dr.secondary", float(state.is_secondary))
    if not state.is_secondary:
        yield MetricReading("replication.wal.last_dr_wal", context.node_store.applied_index)
        return
    progress = context.store.read_progress()
    lag = context.lag_seconds
    yield MetricReading("replication.fsm.last_remote_wal", progress.position.index)
    # After a restart during an outage, the lag is unknown because no pull has completed. An alert must still fire, so
    # estimate the lag from the timestamp of the stored progress, or else from this node's start time.
    reference_time = progress.time or context.unseal_time
    yield MetricReading("replication.lag_seconds", lag if math.isfinite(lag) else context.now() - reference_time)
