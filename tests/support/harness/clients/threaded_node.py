"""An in-process node with the web UI on a thread of its own, because Playwright occupies the test's thread."""

import asyncio
import json
import re
import socket
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from typing import Any

import msgspec
import pytest
from support.harness.edge import edge
from support.harness.node import running_node

from strongroom_node.http.response import encode_response
from strongroom_node.sdk.errors import NotFound

_UNUSED_PORT = 1  # in the sample URLs
_BOOKKEEPING = re.compile(
    r" (modify_index|state_key)$|^sys/quota/changes |^(counters|events|lease/when|lease/task|webhooks/state)/"
    r"|^lease/(batch-)?tombstone"
)
"""Counters, events, scheduled tasks, and the key of OIDC logins in progress, which each configuration renews.

Tombstones end the tokens of a user that loses a policy, and no undo brings those back.
"""


class ThreadedNode:
    """A synchronous handle of the node. Its clock stands still, so a write changes no stored time."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.node: Any = None
        self.address = ""

    def run(self, coroutine: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def request(self, operation: str, path: str, body: Any = ()) -> Any:
        """Send a request as root, and return the response's JSON document. Raises RequestError."""
        response = self.run(self.node.request(operation, path, "root", body))
        return json.loads(encode_response("", response).body or b"{}")

    def write(self, path: str, /, **body: Any) -> Any:
        return self.request("update", path, body).get("data")

    def read(self, path: str, /, **query: Any) -> Any:
        with suppress(NotFound):
            document = self.request("read", path, query)
            return document.get("data", document)

    def dump_store(self) -> dict[str, Any]:
        """Return every value in the store by its key and the names of its enclosing fields."""

        async def read_all() -> dict[str, Any]:
            view = self.node.core.components.barrier.root_view
            # The keyring and the seal's records are not encrypted by the barrier.
            keys = [key for key in view.walk() if not key.startswith("core/") or "mount" in key or "auth" in key]
            return {key: view.get(key) for key in keys}

        return dict(leaf for key, value in self.run(read_all()).items() for leaf in _flatten(key, value))


def _flatten(name: str, value: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, bytes):
        for decode in (msgspec.json.decode, msgspec.msgpack.decode):
            with suppress(msgspec.DecodeError, UnicodeDecodeError):
                value = decode(value)
                break
    if isinstance(value, dict):
        for key, member in value.items():
            yield from _flatten(f"{name} {key}", member)
    elif isinstance(value, list) and len({type(item) for item in value}) > 1:  # a struct without field names
        yield from _flatten(name, dict(enumerate(value)))
    elif value not in (None, [], ""):
        yield name, value


def _list_defaults(struct=msgspec.Struct):
    """Yield the name and default of each stored field. A record may spell out a default, or omit it."""
    for subclass in struct.__subclasses__():
        yield from zip(
            reversed(subclass.__struct_encode_fields__), reversed(subclass.__struct_defaults__), strict=False
        )
        yield from _list_defaults(subclass)


def list_differences(before, after):
    """Return the stored values that differ."""
    differences = {}
    for key in before.keys() | after.keys():
        old, new = before.get(key), after.get(key)
        if old == new or _BOOKKEEPING.search(key) or (key.endswith(" usage") and sorted(old) == sorted(new)):
            continue
        if None not in (old, new) or (key.rpartition(" ")[2], new if old is None else old) not in _list_defaults():
            differences[key] = old, new
    return differences


def _refuse_external_connections(patch: pytest.MonkeyPatch) -> None:
    """Keep generated host names and the clouds' default endpoints from being contacted."""
    resolve, connect = socket.getaddrinfo, socket.socket.connect

    def resolve_loopback(host: Any, *arguments: Any, **options: Any) -> Any:
        if host not in {"127.0.0.1", "localhost"}:
            raise socket.gaierror(socket.EAI_NONAME, "this test resolves no host names")
        return resolve("127.0.0.1", *arguments, **options)

    def connect_loopback(sock: socket.socket, address: Any) -> None:
        if sock.family != socket.AF_UNIX and (address[0] != "127.0.0.1" or address[1] == _UNUSED_PORT):
            raise ConnectionRefusedError("this test connects only to its own servers")
        connect(sock, address)

    patch.setattr(socket, "getaddrinfo", resolve_loopback)
    patch.setattr(socket.socket, "connect", connect_loopback)


@contextmanager
def running_threaded_node(node: Any = None) -> Iterator[ThreadedNode]:
    """Enter the asynchronous context manager `node`, by default `running_node()`, and serve its node."""
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever)
    threaded = ThreadedNode(loop)
    with pytest.MonkeyPatch.context() as patch:
        _refuse_external_connections(patch)
        thread.start()
        try:
            threaded.node = threaded.run(stack.enter_async_context(node or running_node()))
            listener = threaded.run(stack.enter_async_context(edge(threaded.node.core, ui=True))).listener
            threaded.address = f"http://127.0.0.1:{listener.port}"
            yield threaded
        finally:
            threaded.run(stack.aclose())
            threaded.run(loop.shutdown_default_executor())
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
