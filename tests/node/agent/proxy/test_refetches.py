"""Which entries the static secret cache holds for an outage, in front of a fake KV mount."""

import asyncio

import pytest
from support.fakes.scripted_http import fail, hang, respond
from support.harness.clocks import ManualClock
from support.harness.polling import wait_until

from strongroom_client.session import Session
from strongroom_client.settings import Settings
from strongroom_node.agent.proxy import static_cache
from strongroom_node.agent.proxy.cache import ResponseCache
from strongroom_node.agent.proxy.jobs import JobGroup
from strongroom_node.agent.proxy.messages import ProxyRequest
from strongroom_node.agent.proxy.outage import OutagePolicy
from strongroom_node.agent.proxy.watchers import TokenWatchers

PATHS = ("kv/", "kv/a", "kv/b", "kv/c", "kv/sub/", "kv/sub/a")


class CachedMount:
    """A cache whose auto-auth token is `auto`, and the mount behind it, which contains `secrets`."""

    def __init__(self, upstream, session, jobs):
        self.secrets = {"kv/a"}
        self.failure = None
        self._session = session
        self._indexes = {(): 0}
        policy = OutagePolicy(session, jobs, 3600)
        self.static = static_cache.StaticSecretCache(session, TokenWatchers(session, jobs), 300, policy)
        self.static.set_auto_auth_token("auto")
        jobs.start(self.static.run_refetches)
        upstream.script("auth/token/lookup-self", respond(body={"data": {"ttl": 0}}))
        upstream.script("sys/watch", self._watch)
        for path in PATHS:
            upstream.script(path, lambda _, path=path: self._read(path))
            upstream.script(f"sys/internal/ui/mounts/{path.rstrip('/')}", respond(body={"data": {"path": "kv/"}}))

    def _list_keys(self, path):
        names = (secret.removeprefix(path) for secret in self.secrets if secret.startswith(path))
        return tuple(sorted({"".join(name.partition("/")[:2]) for name in names}))

    def _read(self, path):
        keys = self._list_keys(path)
        return self.failure or (respond(body={"mount_type": "kv", "data": {"keys": keys}}) if keys else fail(404))

    async def _watch(self, request):
        def find_changes():
            known = request.json["paths"]
            current = {path: self._indexes.setdefault(self._list_keys(path), len(self._indexes)) for path in known}
            return dict(current.items() - known.items())

        await wait_until(find_changes)
        return respond(body={"data": {"changed": find_changes(), "refused": {}}})

    async def call(self, method, path, token="auto"):
        async def send(request):
            return await self._session.forward(request.method, request.target, request.headers, request.body)

        request = ProxyRequest(method, f"/v1/{path}", (("X-Vault-Token", token),))
        return (await ResponseCache(None, self.static).send(request, send)).status

    def list_entries(self):
        return {key.path for key in self.static._entries}

    async def wait_for_responses(self, *paths):
        def is_ready():
            self._session.clock.advance(0.1)
            entries = filter(self.static._may_serve_stale, self.static._entries.values())
            return {entry.key.path for entry in entries if entry.mount} == set(paths)

        await wait_until(is_ready)


@pytest.fixture
async def mount(upstream, monkeypatch):
    for name in ("WATCH_START_TIMEOUT_SECONDS", "STALE_TIMEOUT_SECONDS", "OUTAGE_TIMEOUT_SECONDS"):
        monkeypatch.setattr(static_cache, name, 60)
    session = Session(Settings(upstream.address), clock=ManualClock())
    jobs = JobGroup()
    mount = CachedMount(upstream, session, jobs)
    task = asyncio.create_task(jobs.run())
    await mount.call("GET", "kv/a")
    await mount.wait_for_responses("kv/a")
    yield mount
    assert task.cancel(), task.result()
    await asyncio.wait([task])
    await session.close()


async def test_entries_follow_the_deletions_in_a_folder_that_was_read_completely(mount):
    await mount.call("LIST", "kv/")
    for paths in ({"kv/sub/", "kv/sub/a"}, {"kv/b"}, {"kv/a", "kv/sub/", "kv/sub/a"}):
        mount.secrets = paths - {"kv/sub/"}
        await mount.wait_for_responses("kv/", *paths)
        assert mount.list_entries() == {"kv/", *paths}


async def test_deleted_secret_is_watched_until_a_prefetch_needs_its_entry(mount, monkeypatch):
    monkeypatch.setattr(static_cache, "ENTRIES_MAX", 4)
    mount.secrets = {"kv/b"}
    await mount.wait_for_responses()
    await mount.call("GET", "kv/b")
    await mount.call("LIST", "kv/")
    mount.secrets.add("kv/c")
    await mount.wait_for_responses("kv/", "kv/b", "kv/c")
    assert "kv/a" in mount.list_entries()
    mount.secrets = {"kv/b", "kv/sub/a"}
    await mount.wait_for_responses("kv/", "kv/b", "kv/sub/", "kv/sub/a")


@pytest.mark.parametrize("outcome", ["rejected", "unknown"])
async def test_auto_auth_token_whose_revocation_failed_reads_its_secrets_again(mount, upstream, outcome):
    upstream.script("auth/token/revoke-self", fail(503, X_Strongroom_Outcome=outcome))
    mount.failure = fail(503)
    await mount.call("PUT", "auth/token/revoke-self")
    assert await mount.call("GET", "kv/a") == 503
    mount.failure = None
    await mount.wait_for_responses("kv/a")
    mount.failure = fail(503)
    assert await mount.call("GET", "kv/a") == 200


async def test_secret_that_another_token_may_have_deleted_is_not_served_until_it_is_read_again(mount):
    await mount.call("GET", "kv/a", "other")
    mount.failure = fail(503)
    assert [await mount.call(*call) for call in [("GET", "kv/a"), ("DELETE", "kv/a", "other")]] == [200, 503]
    assert await mount.call("GET", "kv/a") == 503
    mount.failure = None
    await mount.wait_for_responses("kv/a")


async def test_new_auto_auth_token_reads_its_secrets_concurrently_up_to_a_limit(mount, upstream, monkeypatch):
    monkeypatch.setattr(static_cache, "CONCURRENT_REFETCHES_MAX", 2)
    mount.secrets = {"kv/a", "kv/b", "kv/c"}
    for path in ("kv/b", "kv/c"):
        await mount.call("GET", path)
    await mount.wait_for_responses(*mount.secrets)
    upstream.requests.clear()
    for path in mount.secrets:
        upstream.script(path, hang)
    mount.static.set_auto_auth_token("next")
    await wait_until(lambda: sum(len(upstream.sent_to(path)) for path in mount.secrets) == 2)


async def test_auto_auth_token_gets_no_secret_before_its_first_read(mount):
    mount.failure = fail(503)
    mount.static.set_auto_auth_token("next")
    assert await mount.call("GET", "kv/a", "next") == 503
    mount.failure = None
    await mount.wait_for_responses("kv/a")
