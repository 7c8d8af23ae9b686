"""Parsing of TCP port numbers."""

import pytest

from strongroom_cluster.network.tcp_ports import parse_port


@pytest.mark.parametrize(
    ("text", "port"),
    [("0", 0), ("80", 80), ("00080", 80), ("65535", 65535), ("65536", None), ("000080", None), ("9" * 5000, None)]
    + [(text, None) for text in ("", "-1", " 1", "1_0", "٣", "²", "http")],
)
def test_only_decimal_ports_in_range_are_parsed(text: str, port: int | None) -> None:
    assert parse_port(text) == port
