"""Encode the changes of metrics in the statsd and DogStatsD line formats, under Vault's names. No I/O."""

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import cycle
from typing import Final

from strongroom_node.telemetry.exposition import MetricFamily, MetricPoint
from strongroom_node.telemetry.series import Labels
from strongroom_node.telemetry.settings import SinkSettings

DATAGRAM_BYTES_MAX: Final = 1400
"""Vault's limit, which avoids fragmentation on Ethernet."""

_DELIMITERS: Final = re.compile(r"[:|,#\s\x00-\x1f]")
"""Replaced in names and labels. Otherwise, the name of a mount or a webhook could forge a tag or another metric."""
_TAG_LIST_DELIMITERS: Final = re.compile(r"[|\x00-\x1f]")

_LABEL_ORDER: Final = {
    "core.mount_table.num_entries": ("type", "local", "cluster"),
    "core.replication.dr.primary": ("cluster",),
    "core.replication.dr.secondary": ("cluster",),
    "expire.leases.by_expiration": ("expiring", "cluster"),
    "identity.entity.alias.count": ("namespace", "auth_method", "mount_point", "cluster"),
    "quota.rate_limit.violation": ("name", "cluster"),
    "raft_storage.stats.applied_index": ("peer_id", "cluster"),
    "raft_storage.stats.commit_index": ("peer_id", "cluster"),
    "raft_storage.stats.fsm_pending": ("peer_id", "cluster"),
    "secret.kv.count": ("namespace", "mount_point", "cluster"),
    "token.count": ("namespace", "cluster"),
    "token.count.by_auth": ("namespace", "auth_method", "cluster"),
    "token.count.by_policy": ("namespace", "policy", "cluster"),
    "token.count.by_ttl": ("namespace", "creation_ttl", "cluster"),
    "token.creation": ("namespace", "auth_method", "mount_point", "creation_ttl", "token_type", "cluster"),
}
"""Vault's labels, where ours differ or are in another order. In statsd, their values are part of the name."""

_ZERO_WHEN_ABSENT: Final = frozenset({"problems"})
"""Gauges whose series exist only during a fault. A collector retains a gauge's last value, so it must get a 0."""


class StatsdEncoder:
    """Converts successive collections of the same metrics into the lines that report what has changed."""

    def __init__(self, sink: SinkSettings, *, counters_start_at_zero: bool) -> None:
        """Without `counters_start_at_zero`, a counter's first value is only a baseline: it may predate the process."""
        self._sink = sink
        self._counters_start_at_zero = counters_start_at_zero
        self._previous_totals: dict[tuple[str, Labels], float] = {}
        self._default_labels = {"namespace": "root"}

    def update_default_labels(self, labels: Mapping[str, str]) -> None:
        """Set the values of labels that a series lacks."""
        self._default_labels |= labels

    def encode(self, families: Iterable[MetricFamily], *, includes_idle_counters: bool = True) -> Iterator[str]:
        """Yield gauges, and the increases and observations since the last call. `families` have no prefix yet."""
        totals = {}
        for family in families:
            if not self._sink.metrics.is_exported(family):
                continue
            for point in family.points:
                key = (family.name, point.labels)
                # A counter continues when the first unseal changes its cluster label.
                series = (family.name, tuple(label for label in point.labels if label[0] != "cluster"))
                totals[series] = point.count if family.kind == "summary" else point.value
                increase = self._compute_increase(series, totals[series])
                if family.kind == "gauge":
                    yield from self._format_lines(key, _format_gauge(point.value), is_gauge=True)
                elif family.kind == "counter" and (increase or includes_idle_counters):
                    yield from self._format_lines(key, [f"{_format_number(increase)}|c"], is_gauge=False)
                elif increase:
                    yield from self._format_lines(key, _format_timings(point, int(increase)), is_gauge=False)
        for key in self._previous_totals.keys() - totals.keys():
            if key[0] in _ZERO_WHEN_ABSENT:
                yield from self._format_lines(key, _format_gauge(0), is_gauge=True)
        self._previous_totals = totals

    def _compute_increase(self, key: tuple[str, Labels], total: float) -> float:
        previous_total = self._previous_totals.get(key)
        if previous_total is None or total < previous_total:  # the series is new, or was recreated
            return total if self._counters_start_at_zero else 0
        return total - previous_total

    def _complete_labels(self, name: str, labels: Labels) -> Iterator[tuple[str, str]]:
        values = dict(labels)
        for label in _LABEL_ORDER.get(name, values):
            yield label, values.get(label) or self._default_labels.get(label, "")

    def _format_lines(self, key: tuple[str, Labels], values: Iterable[str], *, is_gauge: bool) -> list[str]:
        name = self._sink.metrics.qualify_name(key[0], is_gauge=is_gauge)
        labels = (*self._complete_labels(*key), *self._sink.metrics.host_labels)
        tags = []
        if self._sink.tags is None:
            name = ".".join((name, *(value for _, value in labels)))
        else:
            tags += [_TAG_LIST_DELIMITERS.sub("_", tag) for tag in self._sink.tags]
            tags += [f"{label}:{_DELIMITERS.sub('_', value)}" if value else label for label, value in labels]
        name = _DELIMITERS.sub("_", name)
        suffix = f"|#{','.join(tags)}" if tags else ""
        return [f"{name}:{value}{suffix}\n" for value in values]


def pack_datagrams(lines: Iterable[str]) -> Iterator[bytes]:
    """Join whole lines into datagrams. A line above the limit gets its own."""
    datagram = b""
    for line in lines:
        encoded_line = line.encode(errors="replace")
        if datagram and len(datagram) + len(encoded_line) > DATAGRAM_BYTES_MAX:
            yield datagram
            datagram = b""
        datagram += encoded_line
    if datagram:
        yield datagram


def _format_gauge(value: float) -> Sequence[str]:
    if not math.isfinite(value):
        return ()
    text = f"{_format_number(value)}|g"
    return ("0|g", text) if text.startswith("-") else (text,)  # a sign means a change of the current value


def _format_timings(point: MetricPoint, count: int) -> Iterator[str]:
    """Yield the latest `count` observations. If fewer are retained, their sample rates make up for the others.

    Each rate is a power of two, because collectors truncate `1 / rate` to an integer.
    """
    observations = point.get_latest(count)
    for index, observation in enumerate(cycle(observations)):
        if not count:
            break
        weight = 1 << ((count // max(len(observations) - index, 1)).bit_length() - 1)
        count -= weight
        yield f"{observation:f}|ms" if weight == 1 else f"{observation:f}|ms|@{1 / weight}"


def _format_number(value: float) -> str:
    return f"{value:f}".removesuffix(".000000")
