"""Calls to a thread pool that count as a client's request, and pools whose threads are all busy."""

import asyncio
import contextvars
import threading
from contextlib import asynccontextmanager

from strongroom_cluster.write_tracker import CURRENT_WRITES, RequestWrites
from strongroom_node.sdk.request import Operation, Request


def create_tracker(**state):
    return RequestWrites(**{"origin": Request(Operation.UPDATE, "path"), **state})


def start_request(coroutine, tracker=None):
    """Start a task in the context of a request."""
    context = contextvars.Context()
    context.run(CURRENT_WRITES.set, tracker or create_tracker())
    return asyncio.create_task(coroutine, context=context)


@asynccontextmanager
async def occupy_threads(pool, threads):
    """Keep threads busy, and yield a semaphore that frees one of them."""
    gate = threading.Semaphore(0)
    calls = [asyncio.create_task(pool.run(gate.acquire)) for _ in range(threads)]
    try:
        await asyncio.sleep(0)
        yield gate
    finally:
        gate.release(threads)
        await asyncio.gather(*calls)


async def wait_until_pending(pool, count):
    async with asyncio.timeout(20):
        while pool.pending_count != count:
            await asyncio.sleep(0.001)
