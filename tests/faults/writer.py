"""Write pairs of keys until killed, and print the number of each acknowledged pair."""

import asyncio
import os
import sys
from pathlib import Path

import structlog

from strongroom_cluster.store import LocalStore, open_store

ROOT_KEY = bytes(range(32))
WRITERS = 16
CHECKPOINT_BYTES = 1 << 20  # so that kills also hit checkpoints and journal truncation


def build_value(number: int) -> bytes:
    """Return the value for a number, with a length that depends on it."""
    return (b"%d," % number) * (1 + number * 37 % 300)


async def write_pairs(store: LocalStore, first: int) -> None:
    view = store.barrier.view("pairs/")
    number = first
    while True:
        with view.transaction() as tx:
            tx.put(f"a/{number}", build_value(number))
            tx.put(f"b/{number}", build_value(number))
            tx.put("newest", b"%d" % number)
        await tx.commit()
        os.write(1, b"%d\n" % number)
        number += WRITERS


async def main(path: Path, first: int) -> None:
    store = open_store(path, checkpoint_bytes_min=CHECKPOINT_BYTES)
    await store.start()
    if not store.barrier.keyring.is_initialized:
        await store.barrier.keyring.initialize(ROOT_KEY)
    store.barrier.unseal(ROOT_KEY)
    async with asyncio.TaskGroup() as tasks:
        for number in range(first, first + WRITERS):
            tasks.create_task(write_pairs(store, number))


if __name__ == "__main__":
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))  # standard output carries the numbers
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2])))
