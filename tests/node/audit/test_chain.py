"""Whatever is done to a log, its chain and the links that the cluster knows show it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.audit import chain
from strongroom_node.audit.chain import ChainLink

ID = "ab" * 8
PREFIX = b"p: "


def make(count, last=ChainLink(), salt=""):
    """So many lines of a log, and their links by number."""
    lines, links = [], {}
    for number in range(count):
        [line], last = chain.extend_chain(ID, last, [b'{"time":"%d","type":"%b"}' % (number, salt.encode())])
        lines.append(PREFIX + line + b"\n")
        links[last.number] = last.hash
    return lines, links


LOG, LINKS = make(12)
KNOWN = {4: LINKS[4], 12: LINKS[12]}


def faults(lines, known=KNOWN, **options):
    return chain.verify_lines(lines, lambda name: known if name == ID else {}, PREFIX, **options).faults


def split(data):
    return data.splitlines(keepends=True)


def test_a_whole_log_has_no_fault():
    report = chain.verify_lines(LOG, lambda _: KNOWN, PREFIX)
    assert not report.faults
    assert report.records == 12
    assert report.runs[ID].first == 1
    assert report.runs[ID].last == ChainLink(12, LINKS[12])
    assert report.runs[ID].proved == 12


def test_one_missing_record_is_called_one():
    assert faults([*LOG[:2], *LOG[3:]])[0].what == "record 3 is missing"
    assert faults([*LOG[:2], *LOG[4:]])[0].what == "records 3 to 4 are missing"


def test_a_log_may_begin_anywhere_and_an_archive_may_end_early():
    assert not faults(LOG[6:])
    assert "missing at the end" in faults(LOG[:6])[0].what
    assert not faults(LOG[:6], is_archive=True)


@given(st.integers(0, sum(map(len, LOG)) - 1), st.integers(1, 255))
def test_every_changed_byte_shows(at, change):
    data = bytearray(b"".join(LOG))
    data[at] ^= change
    assert faults(split(bytes(data)))


@given(st.integers(0, sum(map(len, LOG)) - 1), st.integers(1, 3000))
def test_every_cut_shows(at, size):
    data = b"".join(LOG)
    left = data[:at] + data[at + size :]
    beginning_only = not at and data[:size].endswith(b"\n") and left
    assert bool(faults(split(left))) is not bool(beginning_only)


@given(st.integers(0, 11), st.integers(0, 11))
def test_every_swap_and_every_replay_shows(one, other):
    swapped = list(LOG)
    swapped[one], swapped[other] = swapped[other], swapped[one]
    assert bool(faults(swapped)) is (one != other)
    assert faults([*LOG[: other + 1], LOG[one], *LOG[other + 1 :]])


@pytest.mark.integration
@given(st.integers(0, 11))
def test_who_makes_the_rest_anew_is_found_by_what_the_cluster_knows(at):
    last = ChainLink(at, LINKS[at]) if at else ChainLink()
    forged, _ = make(12 - at, last, "forged")
    assert any("than the cluster knows" in fault.what for fault in faults([*LOG[:at], *forged]))


def test_a_log_that_the_cluster_never_heard_of():
    assert "no anchor for chain" in faults(LOG, {})[0].what
    assert "no record" in faults([])[0].what


@pytest.mark.parametrize(
    "line", [b"", b"\n", b"{}\n", b"\xff" * 300 + b"\n", LOG[0][:-1], LOG[0].replace(PREFIX, b"q: ")]
)
def test_what_is_no_record(line):
    assert any("no audit record" in fault.what for fault in faults([line, *LOG]))


def test_a_garbled_file_is_given_up():
    assert len(faults([b"x\n"] * 10_000)) == chain.FAULTS_MAX
