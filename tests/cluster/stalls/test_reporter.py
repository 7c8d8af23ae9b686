"""A real reporter process, connected to the cluster port of a peer in this process."""

import asyncio
import ctypes
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until

from strongroom_cluster.forwarding.outcome import reject_request
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.stalls import supervisor
from strongroom_cluster.stalls.notices import NOTICE_STRUCT, PROTOCOL
from strongroom_cluster.stalls.reporter import StallReporter, is_paused
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context

pytestmark = pytest.mark.integration

CA = generate_ca()


def issue(name, ca=CA):
    return issue_node_certificate(ca, name)


class Node:
    def __init__(self, name):
        self.term_for_stall_notices = 7
        self.peer_addresses = []
        self.notices = []
        guard = IdentityGuard(name, dict)
        self.connections = PeerConnections("127.0.0.1", 0, None, reject_request, lambda _node: True, self, guard)
        self.connections.open(issue(name))
        self.address = f"127.0.0.1:{self.connections.port}"

    def on_peer_stalled(self, peer, term):
        self.notices.append((peer, term))

    @property
    def connected(self):
        return self.connections.stall_notice_receiver.connected_peers


@pytest.fixture
async def pair(monkeypatch):
    monkeypatch.setattr(supervisor, "CHECK_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(supervisor, "RESTART_DELAY_SECONDS", 0.01)
    sender, receiver = Node("a"), Node("b")
    yield sender, receiver
    await sender.connections.close(0)
    await receiver.connections.close(0)


async def connect(sender, receiver):
    sender.peer_addresses = [receiver.address]
    await wait_until(lambda: receiver.connected == {"a"})


async def stall():
    """Block the loop with the interpreter lock held, then let it read what has arrived."""
    ctypes.PyDLL(None).usleep(200_000)
    await asyncio.sleep(0.02)


async def test_stall_that_holds_the_interpreter_lock_is_reported(pair):
    sender, receiver = pair
    await connect(sender, receiver)
    async with asyncio.timeout(60):
        while not receiver.notices:
            await stall()
    assert set(receiver.notices) == {("a", 7)}


@pytest.mark.parametrize("reason", ["no role", "silent sender", "silent receiver"])
async def test_no_stall_notice_arrives_if_the_sender_has_no_raft_role_or_either_node_is_isolated(pair, reason):
    sender, receiver = pair
    if reason == "no role":
        sender.term_for_stall_notices = 0
    else:
        (sender if reason == "silent sender" else receiver).connections.set_isolated(is_isolated=True)
    await connect(sender, receiver)
    await stall()
    assert not receiver.notices


async def test_reporter_runs_only_while_there_are_peers(pair):
    sender, receiver = pair
    reporter = sender.connections.stall_reporter
    assert reporter.pid is None
    await connect(sender, receiver)
    process = Path(f"/proc/{reporter.pid}")
    assert b"PRIVATE" not in (process / "cmdline").read_bytes()
    assert sender.connections.stall_reporter._stdin_socket.family == socket.AF_UNIX, (
        "/proc can reopen a pipe, but not a socket"
    )
    assert "Max core file size        0                    0" in (process / "limits").read_text()
    sender.peer_addresses = []
    await wait_until(lambda: not receiver.connected)
    assert not process.exists()


async def test_killed_reporter_is_restarted_with_a_warning(pair):
    sender, receiver = pair
    await connect(sender, receiver)
    reporter = sender.connections.stall_reporter
    first = reporter.pid
    with capture_logs() as logs:
        os.kill(first, signal.SIGKILL)
        await wait_until(lambda: reporter.pid not in {first, None})
    assert [entry["reason"] for entry in logs if "reporter" in entry["event"]] == ["the reporter exited with status -9"]


async def test_reporter_is_started_after_an_unexpected_error(pair, monkeypatch):
    errors = fail_once(monkeypatch, pair[0].connections.stall_reporter, "_start_reporter")
    await connect(*pair)
    assert errors


async def test_connection_authenticated_by_a_retired_ca_stays_closed_until_the_sender_renews_its_certificate(pair):
    sender, receiver = pair
    await connect(sender, receiver)
    new_ca = generate_ca()
    receiver.connections.apply_credentials(issue("b", new_ca))
    await wait_until(lambda: not receiver.connected)
    sender.connections.apply_credentials(issue("a", new_ca))
    await wait_until(lambda: receiver.connected == {"a"})


async def test_stall_notice_split_across_two_reads_is_reassembled(pair):
    _, receiver = pair
    context = create_tls_context(issue("c"), is_server=False, protocols=[PROTOCOL])
    _, writer = await asyncio.open_connection("127.0.0.1", receiver.connections.port, ssl=context)
    data = NOTICE_STRUCT.pack(1) + NOTICE_STRUCT.pack(2)
    writer.write(data[:11])
    await wait_until(lambda: receiver.notices == [("c", 1)])
    writer.write(data[11:])
    await wait_until(lambda: receiver.notices == [("c", 1), ("c", 2)])
    writer.transport.abort()


async def test_no_stall_notice_is_sent_while_the_process_is_stopped_by_sigstop(pair):
    _, receiver = pair

    class StalledSharedHeartbeat:
        seconds_since_heartbeat = 1.0
        term = 7

    with subprocess.Popen([sys.executable, "-S", "-c", "input()"], stdin=subprocess.PIPE) as process:
        status = os.open(f"/proc/{process.pid}/stat", os.O_RDONLY)
        process.send_signal(signal.SIGSTOP)
        await wait_until(lambda: is_paused(status))
        reporter = StallReporter(StalledSharedHeartbeat(), status, issue("c"))

        def report():
            with reporter._connect(receiver.address) as connection:
                reporter._send_notices(connection)

        report_task = asyncio.ensure_future(asyncio.to_thread(report))
        try:
            await wait_until(lambda: receiver.connected == {"c"})
            await asyncio.sleep(0.15)
            assert not receiver.notices
            process.send_signal(signal.SIGCONT)
            await wait_until(lambda: receiver.notices)
        finally:
            receiver.connections.stall_notice_receiver.close()
            await asyncio.gather(report_task, return_exceptions=True)
            process.kill()
            os.close(status)


async def test_stall_after_an_early_heartbeat_is_reported_and_the_timer_keeps_running(pair):
    sender, receiver = pair
    await connect(sender, receiver)
    reporter = sender.connections.stall_reporter
    timer = reporter._heartbeat_handle
    ctypes.PyDLL(None).usleep(30_000)
    sender.connections.report_heartbeat()
    assert timer.cancelled()
    postponed_timer = reporter._heartbeat_handle
    await wait_until(lambda: reporter._heartbeat_handle is not postponed_timer)
    async with asyncio.timeout(60):
        while not receiver.notices:
            await stall()
