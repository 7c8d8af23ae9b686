"""An object store in memory, with the faults of a real one."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Sequence

from strongroom_node.backup.object_stores.store import (
    ObjectExists,
    ObjectMissing,
    StoredObject,
    iter_chunks,
    require_valid_name,
    require_valid_prefix,
)
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable

CHUNK_BYTES = 64 << 10


class MemoryObjectStore:
    """Holds `objects`, which a test may change. `calls` lists each action and name, and the other attributes are faults.

    A store is slow while `responsive` is clear: each call then waits, and sets `has_waiting_call`.
    """

    def __init__(self, url: str = "s3://backups/prod") -> None:
        self.url = url
        self.objects: dict[str, bytes] = {}
        self.calls: list[tuple[str, str]] = []
        self.responsive = asyncio.Event()
        self.responsive.set()
        self.has_waiting_call = asyncio.Event()
        self.is_down = False
        self.is_full = False
        self.is_read_only = False
        self.denied_actions: set[str] = set()
        self.loses_responses = False
        """Whether a write takes effect and then fails like an outage."""

    async def create(self, name: str, content: bytes | AsyncIterable[bytes]) -> None:
        require_valid_name(name)
        chunks = []
        async for chunk in iter_chunks(content):
            if not chunks:
                await self._start_call("write", name)
            chunks.append(chunk)
        if not chunks:
            await self._start_call("write", name)
        if name in self.objects:
            raise ObjectExists(f"{self.url}/{name}")
        self.objects[name] = b"".join(chunks)
        if self.loses_responses:
            raise SystemUnreachable(f"cannot write {self.url}/{name}: it did not respond in time")

    async def read(self, name: str) -> AsyncGenerator[bytes]:
        require_valid_name(name)
        await self._start_call("read", name)
        if (content := self.objects.get(name)) is None:
            raise ObjectMissing(f"{self.url}/{name}")
        for offset in range(0, len(content), CHUNK_BYTES):
            yield content[offset : offset + CHUNK_BYTES]

    async def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        require_valid_prefix(prefix)
        await self._start_call("list", prefix)
        for name, content in sorted(self.objects.items()):
            if name.startswith(prefix) and name > start_after and (is_recursive or "/" not in name[len(prefix) :]):
                yield StoredObject(name, len(content), str(hash(content)))

    async def list_directories(self, prefix: str) -> Sequence[str]:
        require_valid_prefix(prefix)
        await self._start_call("list", prefix)
        paths = (name.removeprefix(prefix) for name in self.objects if name.startswith(prefix))
        return sorted({path.partition("/")[0] for path in paths if "/" in path})

    async def delete(self, name: str) -> None:
        require_valid_name(name)
        await self._start_call("delete", name)
        self.objects.pop(name, None)

    def close(self) -> None:
        """Keep the objects, so that a test can open the store again."""

    async def _start_call(self, action: str, name: str) -> None:
        self.calls.append((action, name))
        if not self.responsive.is_set():
            self.has_waiting_call.set()
            await self.responsive.wait()
        failure = f"cannot {action} {self.url}/{name}"
        if self.is_down:
            raise SystemUnreachable(f"{failure}: the connection was refused")
        if action in self.denied_actions or (self.is_read_only and action in {"write", "delete"}):
            raise SystemRejected(f"{failure}: the credentials are wrong or lack the permission (status 403)")
        if self.is_full and action == "write":
            raise SystemRejected(f"{failure}: the request was rejected (status 507)")
