"""`python -m strongroom_node.workers`: the program that the core process starts for each worker.

The arguments are three inherited file descriptors and the version of the core process.
"""

import asyncio
import gc
import os
import signal
import socket
import sys


def main(channel_descriptor: int, forwarding_descriptor: int, memory_descriptor: int, version: str) -> None:
    """Run a worker on its three file descriptors. Exit if `version` differs from the worker's own."""
    gc.disable()  # during imports, as in the `server` command; `tuning.tune_interpreter` enables it again
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # Signals often reach all processes of a service at once. The core process decides when a worker exits.
        signal.signal(number, signal.SIG_IGN)
    import uvloop  # noqa: PLC0415  -- importing takes half a second, so ignore the signals first

    from strongroom_node.core.bootstrap import PRODUCT_VERSION  # noqa: PLC0415
    from strongroom_node.process import hardening  # noqa: PLC0415
    from strongroom_node.workers.service import WorkerService  # noqa: PLC0415
    from strongroom_node.workers.shared_memory import NodeSharedMemory  # noqa: PLC0415
    from strongroom_storage import process_memory  # noqa: PLC0415

    if version != PRODUCT_VERSION:
        # The package was upgraded while the node runs, so the shared memory layout may differ.
        sys.exit(f"worker version {PRODUCT_VERSION} differs from the node's version: restart the node to start workers")
    hardening.raise_oom_score()
    process_memory.disable_core_dumps()
    hardening.exit_with_parent()

    async def serve() -> None:
        await WorkerService(
            socket.socket(fileno=channel_descriptor),
            socket.socket(fileno=forwarding_descriptor),
            NodeSharedMemory(memory_descriptor),
        ).run()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(serve())
        os._exit(0)  # the audit spool is synced, and nothing else needs closing


if __name__ == "__main__":
    channel_fd, forwarding_fd, memory_fd, node_version = sys.argv[1:]
    main(int(channel_fd), int(forwarding_fd), int(memory_fd), node_version)
