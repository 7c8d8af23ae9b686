"""Ports that are read, and texts that are none."""

import pytest

from strongroom_cluster.network.tcp_ports import parse_port


@pytest.mark.parametrize(
    ("text", "port"),
    [("0", 0), ("80", 80), ("00080", 80), ("65535", 65535), ("65536", None), ("000080", None), ("9" * 5000, None)]
    + [(text, None) for text in ("", "-1", " 1", "1_0", "٣", "²", "http")],
)
def test_a_port(text: str, port: int | None) -> None:
    assert parse_port(text) == port
