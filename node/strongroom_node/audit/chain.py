"""Hash chains over a device's records, which reveal removed, edited, reordered and duplicated records. No I/O.

A line ends with `"chain":{"id":ID,"number":N,"previous":HASH,"hash":HASH}}`. `hash` is the SHA-256 of the line up to
`,"hash"`, and `previous` is the hash of the preceding record. A file alone cannot prove that it was not truncated or
rewritten entirely. The number and hash of each chain's latest record are therefore written to the replicated log every
few seconds. Such a stored pair is an *anchor* (see `anchors`), and files are verified against the anchors.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

INITIAL_HASH: Final = "0" * 64
"""The previous hash of the first record of a chain."""

FAULTS_MAX: Final = 100
"""Verification stops after this many faults."""

_CHAIN_FIELDS_PATTERN: Final = re.compile(
    rb',"chain":\{"id":"([0-9a-f]{16})","number":([1-9][0-9]{0,18}),"previous":"([0-9a-f]{64})","hash":"([0-9a-f]{64})"\}\}'
)
_create_sha256: Final = hashlib.sha256().copy
"""Creates a SHA-256 object faster than `hashlib.sha256`, which looks up the algorithm on every call."""

_CHAIN_FIELDS_BYTES_MAX: Final = 250
_HASH_SUFFIX_BYTES: Final = len(b',"hash":"') + 64 + len(b'"}}')


class ChainLink(NamedTuple):
    """A record's sequence number in its chain, and its hash, which depends on all preceding records."""

    number: int = 0
    hash: str = INITIAL_HASH


class ChainedRecord(NamedTuple):
    """The chain ID, link and previous hash as parsed from a line, not verified."""

    chain: str
    link: ChainLink
    previous: str


def extend_chain(chain: str, last: ChainLink, bodies: Iterable[bytes]) -> tuple[list[bytes], ChainLink]:
    """Chain `bodies` (non-empty JSON objects). Return their lines, without newlines, and the latest link."""
    number, previous = last
    lines = []
    for body in bodies:
        number += 1
        line = body[:-1] + f',"chain":{{"id":"{chain}","number":{number},"previous":"{previous}"'.encode()
        digest = _create_sha256()
        digest.update(line)
        previous = digest.hexdigest()
        lines.append(line + f',"hash":"{previous}"}}}}'.encode())
    return lines, ChainLink(number, previous)


def parse_chain_fields(line: bytes) -> ChainedRecord | None:
    """Parse the chain fields of a line without verifying them. Return None if it has none."""
    match = _CHAIN_FIELDS_PATTERN.fullmatch(line, max(line.rfind(b',"chain":{"id":"', -_CHAIN_FIELDS_BYTES_MAX), 0))
    if match is None:
        return None
    chain, number, previous, digest = match.groups()
    return ChainedRecord(chain.decode(), ChainLink(int(number), digest.decode()), previous.decode())


def is_hash_valid(line: bytes, record: ChainedRecord) -> bool:
    """Return whether the record's hash matches the line."""
    return hashlib.sha256(memoryview(line)[:-_HASH_SUFFIX_BYTES]).hexdigest() == record.link.hash


class ChainFault(NamedTuple):
    """A verification failure and its line number, counted from 1 across all files; 0 for the end of the input."""

    line: int
    description: str


class ChainRange(NamedTuple):
    """The records of a chain that were read, from `first` to `last`. Anchors cover those up to `last_anchored`."""

    first: int
    last: ChainLink
    last_anchored: int = 0


class VerificationReport(NamedTuple):
    """The result of a verification. `ranges` maps each chain ID to the range of its records that was read."""

    records: int
    ranges: dict[str, ChainRange]
    faults: list[ChainFault]
    warnings: list[ChainFault]


def verify_lines(
    lines: Iterable[bytes],
    get_anchors: Callable[[str], Mapping[int, str]],
    prefix: bytes = b"",
    *,
    is_archive: bool = False,
    get_optional_file: Callable[[], str] = str,
    may_have_gaps: Callable[[str], bool] = lambda _chain: True,
) -> VerificationReport:
    """Verify lines, which must include their newlines.

    `get_anchors` returns a chain's anchored hashes by record number, or nothing if the cluster does not know the chain.
    It is called at the chain's first record. `prefix` is the device's `prefix` option. A chain may start at any number,
    as it does after log rotation. Unless `is_archive` is set, each chain must reach its latest anchor.

    `get_optional_file` returns the current line's file if that file is optional. A break in the chain after such a
    file, and its foreign lines and chains, are only warnings: `copytruncate` or an earlier server causes them too.
    The break remains a fault in a chain for which `may_have_gaps` returns False.
    """
    ranges: dict[str, ChainRange] = {}
    anchored: dict[str, Mapping[int, str]] = {}
    faults: list[ChainFault] = []
    warnings: list[ChainFault] = []
    optional_files: dict[str, str] = {}  # by chain, for its last record
    count = 0
    for line_number, line in enumerate(lines, 1):
        text = line[len(prefix) : -1]
        record = parse_chain_fields(text) if line.startswith(prefix) and line.endswith(b"\n") else None
        optional_file = get_optional_file()
        if record is None:
            (warnings if optional_file else faults).append(ChainFault(line_number, "not a valid audit record"))
            del warnings[FAULTS_MAX:]
        else:
            count += 1
            number = record.link.number
            if record.chain not in anchored:
                anchored[record.chain] = get_anchors(record.chain)
            chain_range = ranges.get(record.chain)
            first, last, last_anchored = chain_range or ChainRange(number, ChainLink())
            follows_optional_file = optional_files.get(record.chain, "") not in {"", optional_file}
            if number != last.number + 1 and follows_optional_file and may_have_gaps(record.chain):
                warnings.append(ChainFault(line_number, f"record {number} follows record {last.number}"))
                chain_range = None
            anchored_hash = anchored[record.chain].get(number)
            faults += [ChainFault(line_number, each) for each in _find_faults(text, record, chain_range, anchored_hash)]
            ranges[record.chain] = ChainRange(first, record.link, last_anchored if anchored_hash is None else number)
            optional_files[record.chain] = optional_file
        if len(faults) >= FAULTS_MAX:
            return VerificationReport(count, ranges, faults, warnings)
    for chain, chain_range in ranges.items():
        is_optional = optional_files[chain] and not all(optional_files.values())  # one chain must prove the log's end
        end_faults = _find_end_faults(chain, chain_range.last.number, anchored[chain], is_archive=is_archive)
        (warnings if is_optional else faults).extend(end_faults)
    if not count:
        faults.append(ChainFault(0, "the log contains no records"))
    return VerificationReport(count, ranges, faults, warnings)


def _find_end_faults(chain: str, last: int, anchors: Mapping[int, str], *, is_archive: bool) -> Iterator[ChainFault]:
    latest = max(anchors, default=0)
    if not latest:
        yield ChainFault(
            0, f"the cluster has no anchor for chain {chain}; this is normal only in its first few seconds"
        )
    elif last < latest and not is_archive:
        missing = _describe_gap(last + 1, latest, f" of chain {chain}")
        yield ChainFault(0, f"{missing} at the end: the log is truncated, or the device is lagging")


def _find_faults(
    line: bytes, record: ChainedRecord, chain_range: ChainRange | None, anchored_hash: str | None
) -> Iterator[str]:
    number = record.link.number
    if not is_hash_valid(line, record):
        yield f"record {number} was changed"
    if anchored_hash is not None and anchored_hash != record.link.hash:
        yield f"record {number} does not match the hash anchored in the cluster"
    if chain_range is None and number != 1:
        return  # the preceding record is in an earlier file
    previous_link = ChainLink() if chain_range is None else chain_range.last
    if number <= previous_link.number:
        yield f"record {number} is repeated after {previous_link.number}"
    elif number > previous_link.number + 1:
        yield _describe_gap(previous_link.number + 1, number - 1)
    elif record.previous != previous_link.hash:
        yield f"record {number} does not link to the hash of the previous record"


def _describe_gap(first: int, last: int, chain_suffix: str = "") -> str:
    return (
        f"record {first}{chain_suffix} is missing"
        if first == last
        else f"records {first} to {last}{chain_suffix} are missing"
    )
