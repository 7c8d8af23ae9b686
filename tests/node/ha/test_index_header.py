"""The `X-Vault-Index` header: its format and validation."""

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.ha.index_header import (
    INCONSISTENT_HEADER,
    INDEX_HEADER,
    RequiredIndex,
    format_index_header,
    parse_required_index,
)
from strongroom_node.sdk.errors import BadRequest, PreconditionFailed

CLUSTER = "35e65f4e-ccf3-41bf-aefa-1399d30f1425"


@given(st.integers(0, (1 << 62)))
def test_index_header_round_trips_within_its_cluster(index: int) -> None:
    value = format_index_header(CLUSTER, index)
    assert parse_required_index({INDEX_HEADER: value}, lambda: CLUSTER) == RequiredIndex(index)
    assert parse_required_index(
        {INDEX_HEADER: value, INCONSISTENT_HEADER: "forward-active-node"}, lambda: CLUSTER
    ) == RequiredIndex(index, True)
    with pytest.raises(PreconditionFailed):
        parse_required_index({INDEX_HEADER: value}, lambda: "another")


def test_header_has_the_format_that_client_libraries_parse() -> None:
    state, _, check = base64.b64decode(format_index_header(CLUSTER, 42)).decode().rpartition(":")
    assert state == f"v1:{CLUSTER}:42:0"
    bytes.fromhex(check)


def test_no_index_is_required_without_the_header() -> None:
    assert parse_required_index({}, lambda: 1 / 0) == RequiredIndex()


@pytest.mark.integration
@given(st.text(max_size=80) | st.binary(max_size=60).map(lambda data: base64.b64encode(data).decode()))
def test_arbitrary_header_value_is_rejected(value: str) -> None:
    with pytest.raises(BadRequest):
        parse_required_index({INDEX_HEADER: value}, lambda: CLUSTER)


@pytest.mark.integration
@given(st.integers(0, 90), st.integers(1, 255))
def test_modified_header_value_is_rejected(offset: int, mask: int) -> None:
    raw = bytearray(base64.b64decode(format_index_header(CLUSTER, 1234567)))
    raw[offset % len(raw)] ^= mask
    with pytest.raises((BadRequest, PreconditionFailed)):
        parse_required_index({INDEX_HEADER: base64.b64encode(bytes(raw)).decode()}, lambda: CLUSTER)
