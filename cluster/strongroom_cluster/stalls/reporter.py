"""The stall reporter: a process that sends notices to a node's peers while the node's event loop is blocked.

A notice tells a peer that the node is still alive, so that the peer waits for it.

It is a process because a thread could not run while a long call into C holds the interpreter lock. Its arguments are
two inherited file descriptors: the node's `SharedHeartbeat` and `/proc/self/stat`. It reads one line of settings from
standard input, and exits when that is closed. A node may start a reporter of a newer version after a package upgrade,
so this interface must stay compatible.

Keep imports to a minimum: their memory cost applies to every node, because each runs this process.
"""

import json
import os
import select
import signal
import socket
import ssl
import sys
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from strongroom_cluster.stalls.heartbeat import SharedHeartbeat
from strongroom_cluster.stalls.notices import NOTICE_STRUCT, PROTOCOL, compute_check_delay, is_tolerated_stall
from strongroom_cluster.tls.credentials import NodeCredentials, create_tls_context
from strongroom_storage import process_memory
from strongroom_storage.crypto.secret import SecretBytes

SOCKET_TIMEOUT_SECONDS: Final = 2.0
RECONNECT_DELAY_SECONDS: Final = 0.5
_UNACKNOWLEDGED_MILLISECONDS_MAX: Final = 5000


def encode_settings(credentials: NodeCredentials, addresses: Collection[str]) -> bytes:
    """Encode the line that a reporter reads. It contains the node's key."""
    settings = {
        "certificate": credentials.certificate.decode(),
        "key": credentials.key.reveal().decode(),
        "trusted": credentials.trusted_cas.decode(),
        "addresses": list(addresses),
    }
    return json.dumps(settings).encode() + b"\n"


def is_paused(stat_descriptor: int) -> bool:
    """Return whether a signal or a debugger has stopped the process with this open `/proc/<pid>/stat` file."""
    # The command name before the state may contain anything.
    state = os.pread(stat_descriptor, 512, 0).rpartition(b") ")[2][:1]
    return state in {b"T", b"t"}


class StallReporter:
    """Sends notices to peers, on one thread for each, so that an unreachable peer delays no other."""

    def __init__(self, heartbeat: SharedHeartbeat, stat_descriptor: int, credentials: NodeCredentials) -> None:
        self._heartbeat = heartbeat
        self._stat_descriptor = stat_descriptor
        self._context = create_tls_context(credentials, is_server=False, protocols=(PROTOCOL,))

    def report_to(self, address: str) -> None:
        """Stay connected to the peer at `address` (host:port), and send it notices. Never returns."""
        while True:
            # The node's own connections to this peer log why it is unreachable.
            with suppress(OSError, ValueError), self._connect(address) as connection:
                self._send_notices(connection)
            time.sleep(RECONNECT_DELAY_SECONDS)

    def _connect(self, address: str) -> ssl.SSLSocket:
        """Connect to a node of this cluster. Which one it is does not matter, because a notice is not secret."""
        host, _, port = address.rpartition(":")
        with socket.create_connection((host.strip("[]"), int(port)), SOCKET_TIMEOUT_SECONDS) as tcp_socket:
            tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # The connection is idle between stalls, so only keepalives show in time that it is broken.
            tcp_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
            tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _UNACKNOWLEDGED_MILLISECONDS_MAX)
            return self._context.wrap_socket(tcp_socket, server_hostname="strongroom")

    def _send_notices(self, connection: ssl.SSLSocket) -> None:
        """Send notices whenever they are due, until the peer closes the connection."""
        close_poller = select.poll()
        close_poller.register(connection, select.POLLIN)
        while True:
            seconds_since_heartbeat = self._heartbeat.seconds_since_heartbeat
            term = self._heartbeat.term
            if term and is_tolerated_stall(seconds_since_heartbeat) and not is_paused(self._stat_descriptor):
                connection.sendall(NOTICE_STRUCT.pack(term))
            if close_poller.poll(compute_check_delay(seconds_since_heartbeat) * 1000):
                return


def main(heartbeat_descriptor: int, stat_descriptor: int) -> None:
    """Run a reporter until its node closes standard input or exits."""
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(signal_number, signal.SIG_IGN)  # signals often reach all processes of a service at once
    process_memory.disable_core_dumps()
    with suppress(process_memory.MemoryLockFailed):  # if this fails, the node cannot lock its memory either
        process_memory.lock_memory()
    settings = json.loads(sys.stdin.buffer.readline())
    key = SecretBytes(settings["key"].encode())
    credentials = NodeCredentials(settings["certificate"].encode(), key, settings["trusted"].encode())
    reporter = StallReporter(SharedHeartbeat(heartbeat_descriptor), stat_descriptor, credentials)
    for address in settings["addresses"]:
        threading.Thread(target=reporter.report_to, args=(address,), daemon=True).start()
    sys.stdin.buffer.read()
    os._exit(0)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
