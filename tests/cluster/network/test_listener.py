"""What the cluster port logs about a client that completes no handshake."""

import asyncio
from contextlib import closing

import pytest
from structlog.testing import capture_logs
from support.harness.polling import wait_until

from strongroom_cluster.network.listener import ClusterListener
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.rejections import RejectionLog


@pytest.mark.parametrize(
    ("data", "is_closing", "reasons"),
    [
        pytest.param(b"", True, [], id="TCP probe"),
        pytest.param(b"\x16\x03", True, ["TLS handshake failed: the connection was closed"], id="closed"),
        pytest.param(b"", False, ["TLS handshake failed: timeout"], id="silent"),
        pytest.param(b"\x16\x03", False, ["TLS handshake failed: timeout"], id="stalled"),
    ],
)
async def test_incomplete_handshake_is_logged_with_its_cause_unless_it_is_a_probe(data, is_closing, reasons):
    credentials = issue_node_certificate(generate_ca(), "n1")
    rejection_log = RejectionLog()
    protocols = {"test": asyncio.Protocol}
    listener = ClusterListener("127.0.0.1", 0, protocols, credentials, rejection_log, 60 if is_closing else 0.02)
    listener.start()
    with capture_logs() as logs:
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
        with closing(writer):
            writer.write(data)
            if is_closing:
                writer.write_eof()
            await asyncio.gather(reader.read(), return_exceptions=True)
        await wait_until(lambda: not listener._handshakes)
    await listener.close()
    assert ([line["reason"] for line in logs], rejection_log.count) == (reasons, len(reasons))
