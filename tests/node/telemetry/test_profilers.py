"""Profilers of the running process."""

import asyncio
import threading

import pytest

from strongroom_node.telemetry import profilers

pytestmark = pytest.mark.integration


def list_functions(profile):
    return {frame.function for stack in profile.stacks for frame in stack}


async def test_profile_includes_waiting_tasks_and_threads():
    released = threading.Event()

    def blocked_thread():
        released.wait()

    async def inner():
        await asyncio.Event().wait()

    async def outer():
        await inner()

    thread = threading.Thread(target=blocked_thread)
    thread.start()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(outer()) for _ in range(3)]
        await asyncio.sleep(0)
        profile = profilers.profile_tasks_and_threads()
        threads = profilers.profile_threads()
        for task in tasks:
            task.cancel()
    released.set()
    thread.join()
    waiting = next(stack for stack in profile.stacks if any(frame.function.endswith("outer") for frame in stack))
    assert [frame.function.rpartition(".")[2] for frame in waiting][-2:] == ["inner", "outer"]
    assert profile.stacks[waiting] == (3,)
    assert any(name.endswith("blocked_thread") for name in list_functions(profile) & list_functions(threads))


def test_heap_profile_counts_objects_by_type():
    class Marker:
        """A type that only this test instantiates."""

    objects = [Marker() for _ in range(50_000)]
    by_type = {stack[0].function: values for stack, values in profilers.profile_heap().stacks.items()}
    count, size = next(values for name, values in by_type.items() if name.endswith("Marker"))
    assert count == len(objects)
    assert size > count


def test_cpu_profile_includes_a_busy_thread():
    stop = threading.Event()

    def spin():
        while not stop.is_set():
            sum(range(1000))

    thread = threading.Thread(target=spin)
    thread.start()
    profile = profilers.profile_cpu(0.3, threading.Event())
    stop.set()
    thread.join()
    spinning = [values for stack, values in profile.stacks.items() if any(p.function.endswith("spin") for p in stack)]
    assert sum(cpu for _, cpu in spinning) > 0
    assert profile.duration_nanoseconds >= 300_000_000
