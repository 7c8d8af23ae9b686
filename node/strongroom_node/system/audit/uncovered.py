"""The periods that an audit search does not cover, beyond the gaps that a node sees in its own files. No I/O."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from strongroom_node.audit.anchors import Anchor
from strongroom_node.audit.files.coverage import (
    RecordStamp,
    UncoveredPeriod,
    build_period,
    build_start_period,
    clip_periods,
)
from strongroom_node.audit.search import LogOrigin, SearchQuery, SearchResult
from strongroom_node.ha.departures import DEPARTURE_MARGIN_SECONDS
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.system.audit.patterns import SearchPatterns

UNANCHORED_SECONDS: Final = 10.0
"""How long after its last anchor a busy node may have served requests: two anchor intervals."""

_TIME_ROUNDING_SECONDS: Final = 0.001

NodePeriod = tuple[str, UncoveredPeriod]
"""A period and the ID of its node, which is empty if the period concerns all nodes."""

_FORMER_MEMBER: Final = "the node is not a member of this cluster, so its files were not searched"
_MISSING_CHAIN: Final = "the node wrote records that its files lack; its machine or the device may have been replaced"
_REJOINED: Final = "the node left the cluster and rejoined, and its files have no records from before"
_MOVED_SECRET: Final = "a secret was moved, copied, imported or restored then; search its previous path or server too"
_DEPARTED_SECRET: Final = "a secret was moved away then; search its new path too"


def list_node_periods(query: SearchQuery, results: Mapping[str, SearchResult]) -> list[NodePeriod]:
    """Return the periods that each node reported, or the whole query's if its search failed.

    In a file that nodes share, one node's chain seems to end where another's starts. It has not, if it is still in use.
    """
    current_chains = {result.origin.current_chain for result in results.values() if result.origin is not None}
    periods: list[NodePeriod] = []
    for node_id, result in results.items():
        uncovered = result.uncovered
        if uncovered is None:
            uncovered = clip_periods([UncoveredPeriod(None, None, result.error)], query.start_time, query.end_time)
        covered = {period for chain, period in result.interruptions if chain in current_chains}
        periods += [(node_id, period) for period in uncovered if period not in covered]
    return periods


def list_cluster_periods(
    query: SearchQuery,
    results: Mapping[str, SearchResult],
    anchors: Mapping[str, Anchor],
    departures: Mapping[str, float],
    patterns: SearchPatterns,
    unused_until: float = 0.0,
) -> list[NodePeriod]:
    """Compare all members' first pages with each chain's latest anchor, and with the age of what is searched for.

    `departures` has the Unix time by which each former or replaced member had left.
    A log that starts by the Unix time `unused_until` has the cluster's whole history.
    """
    # A node that joined later, or was idle, misses nothing. Only the time before every log is uncovered.
    stamps = [result.origin.first for result in results.values() if result.origin is not None]
    first = min(stamps, key=lambda stamp: stamp.time or math.inf, default=RecordStamp())
    log_start = first.time if first.number <= 1 else 0.0  # otherwise, the scan reports the missing files
    # A restore discards the later anchors, and a disabled device has none, so these periods last until the log starts.
    ends = {node_id: (max(end, log_start), why) for node_id, end, why in _iter_missing_chains(query, results, anchors)}
    for node_id, departure_time, reason in _iter_lost_machines(results, departures):
        if node_id in ends or departure_time >= log_start:  # the time before every log is handled below
            end, chain_reason = ends.get(node_id, (0.0, reason))
            ends[node_id] = max(end, departure_time + DEPARTURE_MARGIN_SECONDS), chain_reason
    periods = [(node_id, build_period(0, end, reason)) for node_id, (end, reason) in ends.items()]
    secret = patterns.secret
    arrival_time = 0.0 if secret is None else secret.at_path_since / MICROSECONDS
    if arrival_time:
        periods.append(("", build_period(0, arrival_time, _MOVED_SECRET)))
    if ends or not stamps or first.number > 1:
        return periods
    created = patterns.mount_created if secret is None else secret.created / MICROSECONDS
    is_explained = arrival_time >= log_start or any(
        not each.origin or each.origin.first.number > 1 for each in results.values()
    )
    is_target_older = created + _TIME_ROUNDING_SECONDS < log_start
    if (query.start_time and not 0 < log_start <= unused_until) or (is_target_older and not is_explained):
        periods.append(("", build_start_period(log_start)))
    return periods


def list_move_periods(entries: Sequence[Mapping[str, Any]], patterns: SearchPatterns) -> list[NodePeriod]:
    """Return the periods in which, according to a page's entries, a mount or a secret was outside the searched path."""
    stem = patterns.current[0].removesuffix("*")
    moves = {
        (former, entry["current_path"].removesuffix(entry["path"].removeprefix(former)))
        for entry in entries
        if (former := entry["mount_point"]) and entry["current_path"] and entry["path"].startswith(former)
    }
    periods = [
        build_period(0, 0, f"the mount {former} has moved; search below {current} for later requests")
        for former, current in sorted(moves)
        if not stem.startswith(current) and not current.startswith(stem)
    ]
    return [("", period) for period in (*periods, *_iter_secret_moves(entries, patterns))] if stem else []


def _iter_secret_moves(entries: Sequence[Mapping[str, Any]], patterns: SearchPatterns) -> Iterator[UncoveredPeriod]:
    """Report the requests to `sys/move` of which only the sources or only the targets match.

    Their entries have numbered request IDs: a `delete` of each source's metadata, and then a `create` of its target.
    """
    by_request: dict[str, list[Mapping[str, Any]]] = {}
    for entry in entries:
        request_id, _, number = entry["request_id"].partition(".")
        if number.isdecimal() and not entry["error"]:
            by_request.setdefault(request_id, []).append({**entry, "is_even": not int(number) % 2})
    departures = []
    arrivals = []
    for group in by_request.values():
        if all(
            each["operation"] == "delete" and each["path"].startswith(f"{each['mount_point']}metadata/")
            for each in group
        ):
            departures.append(group[-1]["time"])
        elif all(each["operation"] == "create" and each["is_even"] for each in group):
            arrivals.append(group[0]["time"])
    if departures:
        yield UncoveredPeriod(min(departures), None, _DEPARTED_SECRET)
    if arrivals and not (patterns.secret and patterns.secret.at_path_since):  # `list_cluster_periods` reports that
        yield UncoveredPeriod(None, max(arrivals), _MOVED_SECRET)


def _iter_lost_machines(
    results: Mapping[str, SearchResult], departures: Mapping[str, float]
) -> Iterator[tuple[str, float, str]]:
    """Yield the node, the time and the reason for each departure, unless the node has returned with its files."""
    for node_id, time in departures.items():
        if node_id not in results:
            yield node_id, time, _FORMER_MEMBER
        elif (origin := results[node_id].origin) and origin.first.number <= 1 and not 0 < origin.first.time < time:
            yield node_id, time, _REJOINED


def _iter_missing_chains(
    query: SearchQuery, results: Mapping[str, SearchResult], anchors: Mapping[str, Anchor]
) -> Iterator[tuple[str, float, str]]:
    """Yield the node, the end and the reason for each chain that no searched file has, oldest first."""
    for chain, anchor in sorted(anchors.items(), key=lambda item: item[1].time):
        if anchor.node not in results:
            yield anchor.node, anchor.time + UNANCHORED_SECONDS, _FORMER_MEMBER
        elif (origin := results[anchor.node].origin) and _precedes_log(chain, query.device, origin, anchors):
            # The chain's last records may have no anchor, but they are older than the next process and the next chain.
            ends = [time for time in (origin.process_start_time, origin.first.time) if time > anchor.time]
            yield anchor.node, min(ends, default=anchor.time + UNANCHORED_SECONDS), _MISSING_CHAIN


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
