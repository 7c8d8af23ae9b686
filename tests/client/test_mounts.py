"""Concurrent requests share the lookup of their mount, and wait for no other."""

import asyncio

import pytest
from support.harness.clocks import ManualClock

from strongroom_client.errors import RequestRejected
from strongroom_client.mounts import CACHE_TTL_SECONDS, Mount, MountCache
from strongroom_client.request import encode_json
from strongroom_client.response import Response


class FakeRequester:
    """Responds to mount lookups in rounds, like a distant server. A path in no mount is denied."""

    def __init__(self, *mount_paths):
        self.clock = ManualClock()
        self.mount_paths = mount_paths
        self.failures = 0
        self._pending = []

    async def request(self, _method, path):
        self._pending.append(released := asyncio.Event())
        await released.wait()
        if self.failures:
            self.failures -= 1
            raise RequestRejected("sealed", status=503)
        for mount_path in self.mount_paths:
            if path.startswith(f"sys/internal/ui/mounts/{mount_path}"):
                return Response(200, {}, encode_json({"data": {"path": mount_path, "type": "kv"}}))
        raise RequestRejected("permission denied", status=403)

    async def resolve_all(self, cache, paths):
        """Return the result for each path, and the number of lookups in each round trip."""
        results = asyncio.gather(*map(cache.resolve, paths), return_exceptions=True)
        rounds = []
        while not results.done():
            for _ in range(3 * len(paths) + 3):
                await asyncio.sleep(0)
            rounds.append(len(self._pending))
            while self._pending:
                self._pending.pop().set()
        return results.result(), list(filter(None, rounds))


@pytest.mark.parametrize(
    ("mount_paths", "rounds"),
    [(["kv/"], [1]), (["a/", "b/", "c/"], [3]), (["team/a/", "team/ab/", "team/b/", "team/c/"], [1, 3])],
)
async def test_each_mount_is_looked_up_once_and_different_mounts_concurrently(mount_paths, rounds):
    server = FakeRequester(*mount_paths)
    paths = [f"{mount_path}{name}" for mount_path in mount_paths for name in "xyz"]
    mounts = [Mount(path[:-1], "kv") for path in paths]
    assert await server.resolve_all(MountCache(server), paths) == (mounts, rounds)


async def test_denied_lookups_run_concurrently_and_are_not_cached():
    server = FakeRequester()
    cache = MountCache(server)
    for _ in range(2):
        assert await server.resolve_all(cache, ["kv/a", "kv/b", "kv/c", "kv/c"]) == ([Mount()] * 4, [1, 2, 1])


async def test_failed_lookup_is_repeated_by_only_one_of_its_waiters():
    server = FakeRequester("kv/")
    server.failures = 1
    (error, *mounts), rounds = await server.resolve_all(MountCache(server), ["kv/a", "kv/b", "kv/c"])
    assert (error.status, mounts, rounds) == (503, [Mount("kv/", "kv")] * 2, [1, 1])


async def test_cached_mount_covers_only_whole_segments_until_it_expires():
    server = FakeRequester("kv/")
    cache = MountCache(server)
    await server.resolve_all(cache, ["kv/a"])
    assert [cache.get_cached(path) for path in ("kv", "/kv/a/b", "kv2/a")] == [Mount("kv/", "kv")] * 2 + [None]
    server.clock.advance(CACHE_TTL_SECONDS)
    assert cache.get_cached("kv/a") is None
