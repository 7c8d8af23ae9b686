"""The periods for which an audit log's files have no records, found from the records' sequence numbers. No I/O."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node.audit.chain import parse_chain_fields
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

EARLIER_FILES_MISSING: Final = "earlier files were deleted or moved"
_TIME_PREFIX: Final = b'{"time":"'
_SELF_INIT_END: Final = b'"path":"auth/token/revoke-self","remote_address":"127.0.0.1","remote_port":0,"namespace":'
"""Part of the last request of a self-initialization, which has no connection and so no port."""


class UncoveredPeriod(msgspec.Struct, frozen=True):
    """A period whose records may be missing from a result. The times are RFC 3339, or None for an open end."""

    start: str | None = msgspec.field(name="from")
    end: str | None = msgspec.field(name="to")
    reason: str

    def describe(self) -> str:
        """Return the period and the reason, to follow the words "does not cover"."""
        if self.start and self.end:
            return f"{self.start[:19]}Z to {self.end[:19]}Z: {self.reason}"
        if self.start:
            return f"the time since {self.start[:19]}Z: {self.reason}"
        return f"the time before {self.end[:19]}Z: {self.reason}" if self.end else f"the whole period: {self.reason}"


class RecordStamp(NamedTuple):
    """A record's Unix time, chain ID and sequence number. Each is 0 or empty if the line lacks it."""

    time: float = 0.0
    chain: str = ""
    number: int = 0


class _TimedRecord(msgspec.Struct):
    time: datetime


def parse_stamp(line: bytes) -> RecordStamp:
    """Parse a line, which may have the device's prefix and a newline."""
    record = parse_chain_fields(line.removesuffix(b"\n"))
    time = _parse_time(line)
    return RecordStamp(time) if record is None else RecordStamp(time, record.chain, record.link.number)


def _parse_time(line: bytes) -> float:
    start = max(line.find(b'{"'), 0)
    if line.startswith(_TIME_PREFIX, start):  # unlike Vault's records, ours need not be decoded whole
        line = line[: line.find(b'"', start + len(_TIME_PREFIX))] + b'"}'
    try:
        return msgspec.json.decode(line[start:], type=_TimedRecord).time.astimezone(UTC).timestamp()
    except (*JSON_ERRORS, OverflowError, ValueError):
        return 0.0


def find_last_stamp(block: bytes, chain: str) -> RecordStamp | None:
    """Return the last complete record of a chain in a block of lines, if there is one."""
    needle = b',"chain":{"id":"%b"' % chain.encode()
    end = block.rfind(b"\n") + 1
    while (index := block.rfind(needle, 0, end)) >= 0:
        end = block.rfind(b"\n", 0, index) + 1
        stamp = parse_stamp(block[end : block.index(b"\n", index)])
        if stamp.chain == chain:  # a request's data can contain the needle too
            return stamp
    return None


def find_gap(earlier: RecordStamp, later: RecordStamp) -> UncoveredPeriod | None:
    """Return the period between two records of a chain, unless they are consecutive. `earlier` may be empty."""
    if later.number <= earlier.number + 1:
        return None
    reason = f"records {earlier.number + 1} to {later.number - 1} are missing"
    return build_period(earlier.time, later.time, reason if earlier.number else EARLIER_FILES_MISSING)


def iter_chain_starts(block: bytes, offset: int) -> Iterator[tuple[int, RecordStamp]]:
    """Yield the offset and stamp of each chain's first record, in a block's complete lines from `offset` on."""
    end = block.rfind(b"\n") + 1
    while (index := block.rfind(b'","number":1,"previous":"', offset, end)) >= 0:
        end = block.rfind(b"\n", 0, index) + 1
        if (stamp := parse_stamp(block[end : block.index(b"\n", index)])).number == 1:
            yield end, stamp


def find_interruption(last_line: bytes, first: RecordStamp) -> UncoveredPeriod | None:
    """Return the period between a chain's last line and the first of a new chain, which no sequence number covers."""
    last = parse_stamp(last_line)
    if not last.chain or last.time >= first.time:  # another server's log, or concatenated logs
        return None
    if _SELF_INIT_END in last_line and b'"token_policies":["root"]' in last_line:
        return None  # up to release 0.6.0, a self-initialization had a chain of its own
    reason = "a new hash chain starts, so the device may have been disabled, or the node's storage replaced"
    return build_period(last.time, first.time, reason)


def build_start_period(first_time: float) -> UncoveredPeriod:
    """Return the period before a log's first record. `first_time` is 0 if the log is empty."""
    return build_period(0, first_time, "it has no earlier records" if first_time else "it has no records")


def build_period(start: float, end: float, reason: str) -> UncoveredPeriod:
    """Build a period from Unix times, where 0 is an open end."""
    if 0 < end < start:  # the clock was set back
        start, end = end, start
    return UncoveredPeriod(format_time(start) or None, format_time(end) or None, reason)


def format_time(time: float) -> str:
    """Format a Unix time with a fixed width, so that the strings sort chronologically. Return "" for 0."""
    latest = datetime(9999, 1, 1, tzinfo=UTC).timestamp()  # a later time can overflow in the conversion to UTC
    return f"{datetime.fromtimestamp(min(time, latest), UTC):%Y-%m-%dT%H:%M:%S.%f}Z" if time > 0 else ""


def clip_periods(periods: Iterable[UncoveredPeriod], start_time: float, end_time: float) -> tuple[UncoveredPeriod, ...]:
    """Return the parts of the periods that lie between two Unix times, where 0 is no limit."""
    clipped = []
    for period in periods:
        start = max(period.start or "", format_time(start_time)) or None
        end = min(filter(None, (period.end, format_time(end_time))), default=None)
        if start is None or end is None or start <= end:
            clipped.append(UncoveredPeriod(start, end, period.reason))
    return tuple(clipped)


def describe_uncovered(row: Mapping[str, Any]) -> str:
    """Return the warning for a row of the `uncovered` field of a response."""
    owner = f" of {row['node_id']}" if row.get("node_id") else ""
    period = UncoveredPeriod(row["from"], row["to"], row["reason"])
    return f"The audit log{owner} does not cover {period.describe()}."
