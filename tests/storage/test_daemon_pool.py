"""A daemon pool reuses its threads, and no call waits for another."""

import threading

import pytest

from strongroom_storage.daemon_pool import IDLE_THREADS_MAX, DaemonPool

TIMEOUT_SECONDS = 60


def test_thread_is_reused_and_ends_with_its_pool():
    pool = DaemonPool("test")
    thread = pool.submit(threading.current_thread).result(TIMEOUT_SECONDS)
    assert pool.submit(threading.current_thread).result(TIMEOUT_SECONDS) is thread
    assert thread.daemon
    del pool
    thread.join(TIMEOUT_SECONDS)
    assert not thread.is_alive()


def test_error_reaches_the_caller_and_the_thread_is_reused():
    pool = DaemonPool("test")
    thread = pool.submit(threading.current_thread).result(TIMEOUT_SECONDS)
    with pytest.raises(ValueError, match="invalid literal"):
        pool.submit(lambda: int("x")).result(TIMEOUT_SECONDS)
    assert pool.submit(threading.current_thread).result(TIMEOUT_SECONDS) is thread


def test_blocked_calls_delay_no_other_and_surplus_threads_end():
    def block(gate):
        gate.wait(TIMEOUT_SECONDS)
        return threading.current_thread()

    pool = DaemonPool("test")
    gates = [threading.Event() for _ in range(IDLE_THREADS_MAX + 1)]
    futures = [pool.submit(lambda gate=gate: block(gate)) for gate in gates]
    assert not futures[0].cancel()
    threads = []
    for gate in reversed(gates):
        gate.set()
        threads.append(futures.pop().result(TIMEOUT_SECONDS))
    threads[-1].join(TIMEOUT_SECONDS)
    assert [thread.is_alive() for thread in threads] == [True] * IDLE_THREADS_MAX + [False]
