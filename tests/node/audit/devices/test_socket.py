"""The socket and syslog audit devices. `test_manager.py` covers unreachable and slow receivers in a node."""

import socket
import threading
from contextlib import suppress

import pytest

from strongroom_node.audit.devices import syslog
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.devices.registry import create_sink
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"address": "host"},
        {"address": "host:0"},
        {"address": "host:99999"},
        {"address": ":1"},
        {"address": "a:1", "socket_type": "raw"},
        {"address": "a:1", "write_timeout": "0"},
        {"address": "a:1", "write_timeout": "soon"},
        {"address": "a:1", "prefix": "a\nb"},
    ],
)
def test_invalid_socket_options_are_rejected(options):
    with pytest.raises(BadRequest):
        create_sink("socket", options, AllowedDirectories())


def test_udp_sends_one_datagram_per_record_and_truncates_an_oversized_record():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("127.0.0.1", 0))
        receiver.settimeout(5)
        options = {"address": f"127.0.0.1:{receiver.getsockname()[1]}", "socket_type": "udp", "prefix": "p "}
        sink = create_sink("socket", options, AllowedDirectories())
        sink.write(b"one\n" + b"x" * 100_000 + b"\n")
        assert receiver.recv(1 << 17) == b"p one"
        assert len(receiver.recv(1 << 17)) == 65_000
        sink.close()


def test_invalid_hostname_fails_the_write():
    with pytest.raises(SinkFailed, match="invalid host name"):
        create_sink("socket", {"address": "a..b:9"}, AllowedDirectories()).write(b"one\n")


def test_syslog_message_has_the_facility_and_tag(tmp_path, monkeypatch):
    monkeypatch.setattr(syslog, "DAEMON_SOCKET", str(tmp_path / "log"))
    sink = create_sink("syslog", {"facility": "local0", "tag": "secrets"}, AllowedDirectories())
    with pytest.raises(OSError, match="No such file"):
        sink.open()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        sink.write(b"one\n")
        message = daemon.recv(1 << 16).decode()
        assert message.startswith("<134>")
        assert "secrets[" in message
        assert message.endswith("]: one")
    sink.close()
    for options in ({"facility": "nosuch"}, {"tag": "a b"}):
        with pytest.raises(BadRequest):
            create_sink("syslog", options, AllowedDirectories())


def test_syslog_switches_between_stream_and_datagram_sockets(tmp_path, monkeypatch):
    """The first daemon behaves like syslog-ng's `unix-stream`. Its replacement reads datagrams."""
    monkeypatch.setattr(syslog, "DAEMON_SOCKET", str(tmp_path / "log"))
    sink = create_sink("syslog", {"prefix": "p "}, AllowedDirectories())
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "log"))
        listener.listen()
        sink.open()
        daemon, _ = listener.accept()
        with daemon, daemon.makefile("rb") as lines:
            writer = threading.Thread(target=sink.write, args=(b"one\ntwo\n",))
            writer.start()
            assert [lines.readline().rpartition(b"]: ")[2] for _ in range(2)] == [b"p one\n", b"p two\n"]
            writer.join()
    (tmp_path / "log").unlink()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        with pytest.raises(SinkFailed):
            sink.write(b"three\n")
        sink.write(b"three\n")
        assert daemon.recv(1 << 16).endswith(b"p three")
    sink.close()


@pytest.mark.integration
def test_slow_syslog_daemon_gets_no_duplicates(tmp_path, monkeypatch):
    monkeypatch.setattr(syslog, "DAEMON_SOCKET", str(tmp_path / "log"))
    monkeypatch.setattr(syslog, "WRITE_TIMEOUT_SECONDS", 0.01)
    sink = create_sink("syslog", {}, AllowedDirectories())
    lines = [b"%d" % number for number in range(500)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        daemon.settimeout(0)
        received = []
        while len(received) < len(lines):
            with suppress(SinkFailed):
                sink.write(b"\n".join(lines) + b"\n")
            try:
                while True:
                    received.append(daemon.recv(100).rpartition(b" ")[2])
            except BlockingIOError:
                continue
        assert received == lines
    sink.close()
