"""The hash chain and the cluster's anchors reveal any tampering with a log."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.audit import chain
from strongroom_node.audit.chain import ChainLink

ID = "ab" * 8
PREFIX = b"p: "


def build_log(count, last=ChainLink(), salt=""):
    """Return `count` log lines, and their hashes by sequence number."""
    lines, links = [], {}
    for number in range(count):
        [line], last = chain.extend_chain(ID, last, [b'{"time":"%d","type":"%b"}' % (number, salt.encode())])
        lines.append(PREFIX + line + b"\n")
        links[last.number] = last.hash
    return lines, links


LOG, LINKS = build_log(12)
ANCHORS = {4: LINKS[4], 12: LINKS[12]}


def find_faults(lines, anchors=ANCHORS, **options):
    return chain.verify_lines(lines, lambda name: anchors if name == ID else {}, PREFIX, **options).faults


def split_lines(data):
    return data.splitlines(keepends=True)


def test_intact_log_passes_verification():
    report = chain.verify_lines(LOG, lambda _: ANCHORS, PREFIX)
    assert not report.faults
    assert report.records == 12
    assert report.ranges[ID].first == 1
    assert report.ranges[ID].last == ChainLink(12, LINKS[12])
    assert report.ranges[ID].last_anchored == 12


def test_missing_records_are_reported_by_number():
    assert find_faults([*LOG[:2], *LOG[3:]])[0].description == "record 3 is missing"
    assert find_faults([*LOG[:2], *LOG[4:]])[0].description == "records 3 to 4 are missing"


def test_verification_allows_a_missing_head_in_any_log_and_a_missing_tail_only_in_an_archived_log():
    assert not find_faults(LOG[6:])
    assert "missing at the end" in find_faults(LOG[:6])[0].description
    assert not find_faults(LOG[:6], is_archive=True)


@pytest.mark.guarantee(label="G19")
@given(st.integers(0, sum(map(len, LOG)) - 1), st.integers(1, 255))
def test_any_changed_byte_is_detected(at, change):
    data = bytearray(b"".join(LOG))
    data[at] ^= change
    assert find_faults(split_lines(bytes(data)))


@pytest.mark.guarantee(label="G19")
@given(st.integers(0, sum(map(len, LOG)) - 1), st.integers(1, 3000))
def test_any_deleted_range_is_detected(at, size):
    data = b"".join(LOG)
    remaining = data[:at] + data[at + size :]
    beginning_only = not at and data[:size].endswith(b"\n") and remaining
    assert bool(find_faults(split_lines(remaining))) is not bool(beginning_only)


@pytest.mark.guarantee(label="G19")
@given(st.integers(0, 11), st.integers(0, 11))
def test_swapped_and_replayed_records_are_detected(first, second):
    swapped = list(LOG)
    swapped[first], swapped[second] = swapped[second], swapped[first]
    assert bool(find_faults(swapped)) is (first != second)
    assert find_faults([*LOG[: second + 1], LOG[first], *LOG[second + 1 :]])


@pytest.mark.guarantee(label="G19")
@pytest.mark.integration
@given(st.integers(0, 11))
def test_rewritten_log_tail_is_detected_by_the_hashes_stored_in_the_cluster(at):
    last = ChainLink(at, LINKS[at]) if at else ChainLink()
    forged, _ = build_log(12 - at, last, "forged")
    assert any(
        "does not match the hash anchored in the cluster" in fault.description
        for fault in find_faults([*LOG[:at], *forged])
    )


def test_verification_fails_for_an_empty_log_or_without_hashes_stored_in_the_cluster():
    assert "no anchor for chain" in find_faults(LOG, {})[0].description
    assert "no record" in find_faults([])[0].description


@pytest.mark.parametrize(
    "line", [b"", b"\n", b"{}\n", b"\xff" * 300 + b"\n", LOG[0][:-1], LOG[0].replace(PREFIX, b"q: ")]
)
def test_line_that_is_not_a_record_fails_verification(line):
    assert any("not a valid audit record" in fault.description for fault in find_faults([line, *LOG]))


def test_verification_stops_after_the_maximum_number_of_errors():
    assert len(find_faults([b"x\n"] * 10_000)) == chain.FAULTS_MAX


def test_log_that_lacks_only_the_last_record_whose_hash_the_cluster_stored_fails_verification():
    assert "record 12 of chain" in find_faults(LOG[:11])[0].description


def test_forged_record_between_anchors_breaks_the_hash_chain_at_the_next_record():
    forged, _ = build_log(1, ChainLink(6, LINKS[6]), "forged")
    faults = find_faults([*LOG[:6], *forged, *LOG[7:]])
    assert [fault.description for fault in faults] == ["record 8 does not link to the hash of the previous record"]


def test_first_record_of_a_chain_must_follow_the_initial_hash():
    lines, links = build_log(2, ChainLink(0, "1" * 64))
    assert [fault.description for fault in find_faults(lines, links)] == [
        "record 1 does not link to the hash of the previous record"
    ]


def test_records_after_the_last_anchor_are_not_reported_as_verified():
    assert chain.verify_lines(LOG, lambda _: {4: LINKS[4]}, PREFIX).ranges[ID].last_anchored == 4
