"""A monitor dates each problem, delays the transient ones, and lists a failed check as unknown."""

import threading
from types import SimpleNamespace

from support.harness.polling import wait_until

from strongroom_node.problems import sampler
from strongroom_node.problems.declared import nodes
from strongroom_node.problems.monitor import ProblemMonitor


def test_problem_is_listed_after_its_delay_and_dated_from_its_start():
    state = SimpleNamespace(now=100.0, problems=[nodes.NODE_LAGGING.report()])
    monitor = ProblemMonitor(lambda: state.now, lambda: "n1")
    monitor.checks["x"] = lambda: state.problems
    assert (monitor.evaluate(), monitor.is_known_healthy) == ([], False)
    state.now += nodes.NODE_LAGGING.delay_seconds
    assert [(each.node, each.since) for each in monitor.evaluate()] == [("n1", 100.0)]
    state.problems = []
    assert (monitor.evaluate(), monitor.is_known_healthy) == ([], True)
    state.problems = [nodes.NODE_LAGGING.report()]
    assert monitor.evaluate() == []


def test_failed_check_is_unknown_hides_no_other_and_reveals_no_message():
    def fail():
        raise ValueError("secret")

    monitor = ProblemMonitor(lambda: 1.0)
    monitor.checks |= {"the disks": fail, "other": lambda: [nodes.DISK_FULL.report()]}
    unknown, other = monitor.evaluate()
    assert (unknown.severity, unknown.summary) == ("unknown", "Could not check the disks: ValueError")
    assert other.code == "disk_full"


async def test_hung_measurement_is_stalled_and_starts_no_second_thread(monkeypatch):
    monkeypatch.setattr(sampler, "SAMPLE_TIMEOUT_SECONDS", 0)
    monkeypatch.setattr(sampler, "STALL_SECONDS", -1)
    gate = threading.Event()
    thread_sampler = sampler.ThreadSampler(lambda target: gate.wait() and target)
    for target in (1, 2):
        await thread_sampler.sample({"a": target})
    assert (thread_sampler.is_stalled, thread_sampler.results) == (True, {})
    gate.set()
    await wait_until(lambda: not thread_sampler.is_stalled)
    assert thread_sampler.results == {"a": 1}


async def test_thread_that_cannot_start_is_unknown_and_is_retried(monkeypatch):
    def fail(_thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(sampler, "SAMPLE_TIMEOUT_SECONDS", 120)
    thread_sampler = sampler.ThreadSampler(str)
    monitor = ProblemMonitor(lambda: 1.0)
    monitor.samplers.append(lambda: thread_sampler.sample({"a": 1}))
    assert not monitor.is_known_healthy
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", fail)
        assert [each.code for each in await monitor.refresh()] == ["not_checked"]
    assert (await monitor.refresh(), thread_sampler.results) == ([], {"a": "1"})


async def test_all_samples_use_one_thread(monkeypatch):
    monkeypatch.setattr(sampler, "SAMPLE_TIMEOUT_SECONDS", 120)
    thread_sampler = sampler.ThreadSampler(lambda _target: threading.current_thread())
    threads = set()
    for _ in range(3):
        await thread_sampler.sample({"a": 1})
        threads.add(thread_sampler.results["a"])
    assert len(threads) == 1
