"""Sinks with collectors that work, are down, move or do not read."""

import asyncio
import socket
from contextlib import closing

import pytest
from structlog.testing import capture_logs
from support.harness.clocks import ManualClock
from support.harness.polling import TIMEOUT_SECONDS, wait_until

from strongroom_node.telemetry import sinks
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.telemetry.settings import MetricsSettings, SinkSettings


def bind_socket(kind=socket.SOCK_DGRAM, address=("127.0.0.1", 0)):
    collector = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET, kind)
    collector.settimeout(TIMEOUT_SECONDS)
    collector.bind(address)
    return collector


def create_sink(collector, metrics, clock):
    is_stream = collector.type == socket.SOCK_STREAM
    return sinks.MetricSink(SinkSettings("test", collector.getsockname(), MetricsSettings(), is_stream), metrics, clock)


@pytest.fixture
def metrics():
    metrics = Metrics()
    metrics.gauge("raft.peers", 3)
    return metrics


async def test_gauges_are_sent_less_often_than_counters_and_everything_at_shutdown(metrics, monkeypatch):
    monkeypatch.setattr(sinks, "FINAL_PUSH_TIMEOUT_SECONDS", TIMEOUT_SECONDS)
    clock = ManualClock()
    with bind_socket() as collector:
        task = asyncio.create_task(create_sink(collector, metrics, clock).run())
        await clock.skip(sinks.PUSH_INTERVAL_SECONDS)
        metrics.counter("seal.encrypt").add()
        await wait_until(lambda: clock.delays)
        metrics.counter("seal.encrypt").add(2)
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()
        assert [collector.recv(2000) for _ in range(3)] == [
            b"vault.raft.peers:3|g\n",
            b"vault.seal.encrypt:1|c\n",
            b"vault.seal.encrypt:2|c\nvault.raft.peers:3|g\n",
        ]


async def test_collector_that_is_down_is_logged_once_and_gets_no_backlog(metrics):
    with bind_socket(socket.SOCK_STREAM) as collector, closing(create_sink(collector, metrics, ManualClock())) as sink:
        with capture_logs() as logs:
            for _ in range(3):
                metrics.counter("seal.encrypt").add()
                assert not await sink.push()
        assert [entry["event"] for entry in logs] == ["cannot send metrics"]
        collector.listen()
        metrics.counter("seal.encrypt").add()
        assert await sink.push()
        with collector.accept()[0] as connection:
            assert connection.recv(2000) == b"vault.seal.encrypt:1|c\n"


async def test_collector_that_does_not_read_times_out_and_its_successor_is_used(metrics, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    clock = ManualClock()
    with bind_socket(address="socket") as collector, closing(create_sink(collector, metrics, clock)) as sink:
        with monkeypatch.context() as patch:
            patch.setattr(sinks, "TIMEOUT_SECONDS", 0.01)
            while await sink.push():
                metrics.counter("seal.encrypt").add()
        (tmp_path / "socket").unlink()
        with bind_socket(address="socket") as successor:
            clock.advance(sinks.GAUGE_INTERVAL_SECONDS)
            assert await sink.push()
            assert b"vault.raft.peers:3|g\n" in successor.recv(2000)


async def test_address_is_resolved_again_without_an_error(metrics, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    clock = ManualClock()
    with bind_socket(address="socket") as collector, closing(create_sink(collector, metrics, clock)) as sink:
        assert await sink.push()
        (tmp_path / "socket").unlink()
        with bind_socket(address="socket") as successor:
            clock.advance(sinks.RESOLVE_INTERVAL_SECONDS)
            assert await sink.push()
            assert successor.recv(2000) == b"vault.raft.peers:3|g\n"


async def test_counter_continues_when_the_cluster_label_changes():
    labels = {"cluster": "c", "peer_id": "n1"}
    metrics = Metrics(get_cluster_name=lambda: labels["cluster"])
    metrics.record_token_created("token", "t", 60, "batch")
    metrics.gauge("raft_storage.stats.commit_index", 7)
    clock = ManualClock()
    with bind_socket() as collector:
        settings = SinkSettings("test", collector.getsockname(), MetricsSettings())
        with closing(sinks.MetricSink(settings, metrics, clock, read_node_labels=labels.copy)) as sink:
            for cluster_name, value in (("unknown", 1), ("c", 0)):
                labels["cluster"] = cluster_name
                metrics.gauge("core.unsealed", value)
                clock.advance(sinks.GAUGE_INTERVAL_SECONDS)
                assert await sink.push()
                assert collector.recv(2000).decode().split() == [
                    f"vault.token.creation.root.token.t.1m.batch.{cluster_name}:{value}|c",
                    f"vault.raft_storage.stats.commit_index.n1.{cluster_name}:7|g",
                    f"vault.core.unsealed.{cluster_name}:{value}|g",
                ]
