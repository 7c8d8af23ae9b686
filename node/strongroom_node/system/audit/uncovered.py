"""The periods that an audit search does not cover, beyond the gaps that a node sees in its own files. No I/O."""

import math
from collections.abc import Iterator, Mapping
from typing import Final

from strongroom_node.audit.anchors import Anchor
from strongroom_node.audit.files.coverage import UncoveredPeriod, build_period, build_start_period
from strongroom_node.audit.search import LogOrigin, SearchQuery, SearchResult
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

UNANCHORED_SECONDS: Final = 10.0
"""How long after its last anchor a node may have served requests: two anchor intervals."""

NodePeriod = tuple[str, UncoveredPeriod]
"""A period and the ID of its node, which is empty if the period concerns all nodes."""

_FORMER_MEMBER: Final = "the node is not a member of this cluster, so its files were not searched"
_MISSING_CHAIN: Final = "the node wrote records that its files lack; its machine or the device may have been replaced"
_OLDER_NODE: Final = "the node runs an older version, which overlooks moved mounts and replaced machines"
_MOVED_SECRET: Final = "the secret was moved, copied, imported or restored then; search its previous path too"


def list_cluster_periods(
    query: SearchQuery,
    results: Mapping[str, SearchResult],
    anchors: Mapping[str, Anchor],
    secret: SecretMetadata | None,
) -> list[NodePeriod]:
    """Compare all members' first pages with each chain's latest anchor, and with the secret that is searched for."""
    origins = {node_id: result.origin for node_id, result in results.items() if result.origin is not None}
    periods = list(dict(_iter_missing_chains(query.device, results, anchors)).items())  # each node's latest
    periods += [
        (node_id, build_period(0, 0, _OLDER_NODE))
        for node_id, result in results.items()
        if result.origin is None and result.uncovered is not None
    ]
    if secret is not None and secret.at_path_since:
        periods.append(("", build_period(0, secret.at_path_since / MICROSECONDS, _MOVED_SECRET)))
    if origins:
        # A node that joined later, or was idle, misses nothing. Only the time before every log is uncovered.
        first = min((origin.first for origin in origins.values()), key=lambda stamp: stamp.time or math.inf)
        is_secret_older = secret is not None and secret.created // MICROSECONDS < int(first.time)
        is_explained = bool(periods) or any(
            not each.origin or each.origin.first.number > 1 for each in results.values()
        )
        if first.number <= 1 and (query.start_time or (is_secret_older and not is_explained)):
            periods.append(("", build_start_period(first.time)))
    return periods


def _iter_missing_chains(
    device: str, results: Mapping[str, SearchResult], anchors: Mapping[str, Anchor]
) -> Iterator[NodePeriod]:
    for chain, anchor in sorted(anchors.items(), key=lambda item: item[1].time):
        if anchor.node not in results:
            yield anchor.node, build_period(0, anchor.time + UNANCHORED_SECONDS, _FORMER_MEMBER)
        elif (origin := results[anchor.node].origin) is not None and _precedes_log(chain, device, origin, anchors):
            # The chain's last records may have no anchor, but they are older than the next process and the next chain.
            ends = [time for time in (origin.process_start_time, origin.first.time) if time > anchor.time]
            end = min(ends, default=anchor.time + UNANCHORED_SECONDS)
            yield anchor.node, build_period(0, end, _MISSING_CHAIN)


def _precedes_log(chain: str, device: str, origin: LogOrigin, anchors: Mapping[str, Anchor]) -> bool:
    """Return whether a node's chain is older than its files. The scan reports a later one as an interruption."""
    if chain in {origin.first.chain, origin.current_chain} or origin.first.number > 1:  # the scan reports the latter
        return False
    anchor = anchors[chain]
    if anchor.device != device:
        return anchor.time < origin.first.time or not (origin.first.time or origin.current_chain)
    if not origin.first.time or origin.current_chain in {"", origin.first.chain}:
        return True
    # Another anchor is the better reference, because a new machine's clock may have been wrong.
    first_anchor = anchors.get(origin.first.chain)
    return anchor.time < (first_anchor.time if first_anchor and first_anchor.node == anchor.node else origin.first.time)
