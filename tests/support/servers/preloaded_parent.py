"""A process that imports the server once, and forks a `strongroom` command for each request of `fork_server.py`.

Its argument is the descriptor of a socket. It exits when the test process closes the other end.
"""

import atexit
import gc
import json
import os
import socket
import sys
from importlib import import_module
from typing import NoReturn

REQUEST_BYTES_MAX = 1 << 16  # below the default size of a socket's buffer
PRELOADED_MODULES = (
    "strongroom_node.cli.main",
    "strongroom_node.server.start",
    "strongroom_node.storages.raft",
    "strongroom_node.engines.kv",
    "aiohttp",
)
"""What nearly every node imports. Children import the rest on first use, as in production."""


def preload() -> None:
    gc.disable()
    sys.modules["rich"] = None  # as the `server` command does
    for name in PRELOADED_MODULES:
        import_module(name)
    del sys.modules["rich"]
    gc.freeze()  # otherwise a child's first collection copies every page
    gc.enable()


def serve(channel: socket.socket) -> None:
    """Respond to each request with the ID of a new process. Returns only in such a process."""
    channel.send(b"ready")
    while True:
        request, streams, _flags, _address = socket.recv_fds(channel, REQUEST_BYTES_MAX, 3)
        if not request:
            os._exit(0)
        reader, writer = os.pipe()
        intermediate = os.fork()
        if not intermediate:
            if os.fork():
                os._exit(0)  # the test process adopts the orphan
            channel.close()
            os.close(reader)
            set_up_child(streams, **json.loads(request))
            os.write(writer, b"%d" % os.getpid())
            os.close(writer)
            return
        for descriptor in (*streams, writer):
            os.close(descriptor)
        os.waitpid(intermediate, 0)
        channel.send(os.read(reader, 32) or b"failed")
        os.close(reader)


def set_up_child(
    streams: list[int], arguments: list[str], environment: dict[str, str], directory: str, is_new_session: bool
) -> None:
    for number, descriptor in enumerate(streams):
        os.dup2(descriptor, number)
        os.close(descriptor)
    if is_new_session:
        os.setsid()
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[:] = arguments


def main() -> NoReturn:
    status = None

    @atexit.register  # runs last, after the threads and the other handlers
    def exit_without_freeing_modules() -> None:
        """Skip the interpreter's teardown, which would copy every shared page."""
        if status is not None:
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(status)

    preload()
    serve(socket.socket(fileno=int(sys.argv[1])))
    status = import_module("strongroom_node.cli.main").main()
    sys.exit(status)


if __name__ == "__main__":
    main()
