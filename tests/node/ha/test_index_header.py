"""The index that a write was told: what a client may do with it, and what it may send instead."""

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.ha.index_header import HEADER, INCONSISTENT, Wanted, wanted_index, write_index
from strongroom_node.sdk.errors import BadRequest, PreconditionFailed

CLUSTER = "35e65f4e-ccf3-41bf-aefa-1399d30f1425"


@given(st.integers(0, (1 << 62)))
def test_what_was_told_can_be_asked_for(index: int) -> None:
    value = write_index(CLUSTER, index)
    assert wanted_index({HEADER: value}, lambda: CLUSTER) == Wanted(index)
    assert wanted_index({HEADER: value, INCONSISTENT: "forward-active-node"}, lambda: CLUSTER) == Wanted(index, True)
    with pytest.raises(PreconditionFailed):
        wanted_index({HEADER: value}, lambda: "another")


def test_client_libraries_can_take_it_apart() -> None:
    state, _, check = base64.b64decode(write_index(CLUSTER, 42)).decode().rpartition(":")
    assert state == f"v1:{CLUSTER}:42:0"
    bytes.fromhex(check)


def test_nothing_is_asked_for_without_the_header() -> None:
    assert wanted_index({}, lambda: 1 / 0) == Wanted()


@given(st.text(max_size=80) | st.binary(max_size=60).map(lambda data: base64.b64encode(data).decode()))
def test_anything_else_is_refused(value: str) -> None:
    with pytest.raises(BadRequest):
        wanted_index({HEADER: value}, lambda: CLUSTER)


@given(st.integers(0, 90), st.integers(1, 255))
def test_a_changed_value_is_refused(at: int, flip: int) -> None:
    raw = bytearray(base64.b64decode(write_index(CLUSTER, 1234567)))
    raw[at % len(raw)] ^= flip
    with pytest.raises((BadRequest, PreconditionFailed)):
        wanted_index({HEADER: base64.b64encode(bytes(raw)).decode()}, lambda: CLUSTER)
