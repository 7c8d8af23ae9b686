"""A look at the running program."""

import asyncio
import threading

import pytest

from strongroom_node.telemetry import profilers

pytestmark = pytest.mark.integration


def names(profile):
    return {place.function for stack in profile.stacks for place in stack}


async def test_waiting_tasks_and_threads_are_there():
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
        found = profilers.profile_tasks_and_threads()
        threads = profilers.profile_threads()
        for task in tasks:
            task.cancel()
    released.set()
    thread.join()
    waiting = next(stack for stack in found.stacks if any(place.function.endswith("outer") for place in stack))
    assert [place.function.rpartition(".")[2] for place in waiting][-2:] == ["inner", "outer"]
    assert found.stacks[waiting] == (3,)
    assert any(name.endswith("blocked_thread") for name in names(found) & names(threads))


def test_objects_are_counted_by_type():
    class Odd:
        """Only here."""

    kept = [Odd() for _ in range(50_000)]
    found = {stack[0].function: values for stack, values in profilers.profile_heap().stacks.items()}
    count, size = next(values for name, values in found.items() if name.endswith("Odd"))
    assert count == len(kept)
    assert size > count


def test_who_uses_the_processor_is_seen():
    ends = threading.Event()

    def spin():
        while not ends.is_set():
            sum(range(1000))

    thread = threading.Thread(target=spin)
    thread.start()
    profile = profilers.profile_cpu(0.3, threading.Event())
    ends.set()
    thread.join()
    spinning = [values for stack, values in profile.stacks.items() if any(p.function.endswith("spin") for p in stack)]
    assert sum(cpu for _, cpu in spinning) > 0
    assert profile.duration_nanoseconds >= 300_000_000
