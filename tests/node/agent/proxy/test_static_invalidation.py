"""What the static cache stores and drops by itself, while the server's watch reports nothing."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from support.harness.clocks import ManualClock

from strongroom_client.errors import ConnectionFailed
from strongroom_node.agent.proxy import static_cache
from strongroom_node.agent.proxy.cache import ResponseCache
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.messages import ProxyRequest, build_response

SECRET = {"mount_type": "kv", "data": {"value": "a"}}


def build_request(method, path, namespace="", token="reader"):
    return ProxyRequest(method, f"/v1/{path}", (("X-Vault-Token", token), ("X-Vault-Namespace", namespace)))


READ = build_request("GET", "secret/data/a")


class QuietServer:
    """A cache, and a server whose watches report their first index and then only what a test reports."""

    def __init__(self):
        self.index = 1
        self.is_open = True
        self.is_deferred = False
        self.access_expires_at = None
        self.envelope = SECRET
        self.during_read = lambda: None
        self._on_change = lambda: None
        self.cache = ResponseCache(None, static_cache.StaticSecretCache(SimpleNamespace(clock=ManualClock()), self, 60))

    def acquire(self, _token, _namespace):
        return nullcontext(self)

    def watch_path(self, _path, on_change):
        self._on_change = on_change
        on_change()
        return nullcontext(self)

    def report_change(self):
        self._on_change()

    async def respond(self, _request):
        self.during_read()
        return build_response(200, [("Content-Type", "application/json")], json.dumps(self.envelope).encode())

    async def is_hit(self, request=READ):
        return (await self.cache.send(request, self.respond)).get_header("X-Cache") == "HIT"

    async def fill(self, request=READ):
        assert [await self.is_hit(request), await self.is_hit(request)] == [False, True]


@pytest.fixture
def server():
    return QuietServer()


async def test_response_is_not_cached_if_the_secret_changes_while_it_is_in_flight(server):
    server.during_read = server.report_change
    assert not await server.is_hit()
    server.during_read = lambda: None
    await server.fill()


async def test_response_is_no_hit_if_a_write_passes_through_while_it_is_in_flight(server):
    async def respond_after_write(request):
        await server.cache.send(build_request("PUT", "secret/config"), server.respond)
        return await server.respond(request)

    await server.cache.send(READ, respond_after_write)
    assert not await server.is_hit()


async def test_entry_is_not_served_once_its_access_has_expired(server):
    await server.fill()
    server.access_expires_at = ManualClock().monotonic()
    assert not await server.is_hit()


async def test_response_is_not_cached_while_the_watch_reports_the_secret_as_absent(server):
    server.index = 0
    assert [await server.is_hit() for _ in range(3)] == [False] * 3


@pytest.mark.parametrize("fields", [{"mount_type": "totp"}, {"lease_id": "secret/a/1"}, {"wrap_info": {"token": "t"}}])
async def test_response_that_is_not_a_plain_secret_is_not_cached_under_an_existing_watch(server, fields):
    await server.fill()
    server.envelope = SECRET | fields
    server.report_change()
    assert [await server.is_hit(), await server.is_hit()] == [False, False]


@pytest.mark.parametrize(
    "request_",
    [
        build_request("PUT", "secret/data/a"),
        build_request("GET", "secret/data/a", token=""),
        build_request("GET", "secret/metadata/a/"),
        build_request("GET", "secret/data/b/../a"),
        ProxyRequest("GET", READ.target, READ.headers, b'{"version": 1}'),
    ],
    ids=["write", "no token", "listing", "dot segment", "body"],
)
async def test_request_that_a_watch_does_not_cover_is_always_forwarded(server, request_):
    assert [await server.is_hit(request_), await server.is_hit(request_)] == [False, False]


@pytest.mark.parametrize(
    ("read", "write", "is_dropped"),
    [
        (("secret/data/a",), ("secret/destroy/a",), True),
        (("secret/data/a",), ("secrets/data/a",), False),
        (("secret/data/a",), ("secret/data/a", "team"), False),
        (("secret/data/a", "team"), ("team/secret/data/a",), True),
        (("team/secret/data/a",), ("secret/data/a", "team"), True),
        (("secret/data/a",), ("sys/policies/acl/app",), True),
        (("secret/data/a",), ("identity/group/name/app",), True),
        (("secret/data/a",), ("auth/token/revoke-accessor",), True),
    ],
)
async def test_write_invalidates_the_cached_responses_whose_value_or_permissions_it_can_change(
    server, read, write, is_dropped
):
    await server.fill(build_request("GET", *read))
    await server.cache.send(build_request("PUT", *write, token="admin"), server.respond)
    assert await server.is_hit(build_request("GET", *read)) != is_dropped


@pytest.mark.parametrize("was_sent", [False, True])
async def test_write_that_gets_no_response_evicts_the_cached_secret_only_if_the_request_was_sent(server, was_sent):
    async def disconnect(_request):
        raise ConnectionFailed("PUT", READ.target, "connection lost", was_sent=was_sent)

    await server.fill()
    with pytest.raises(ConnectionFailed):
        await server.cache.send(build_request("PUT", "secret/data/a"), disconnect)
    assert await server.is_hit() != was_sent


@pytest.mark.parametrize(
    ("eviction", "is_evicted"),
    [
        (Eviction("token", "reader"), True),
        (Eviction("token", "other"), False),
        (Eviction("request_path", "/v1/secret/"), True),
        (Eviction("request_path", "/v1/secrets/"), False),
        (Eviction("request_path", "/v1/secret/", namespace="team"), False),
    ],
)
async def test_eviction_removes_only_the_selected_entries(server, eviction, is_evicted):
    await server.fill()
    server.cache.evict(eviction)
    assert await server.is_hit() != is_evicted


async def test_oldest_entry_is_evicted_once_the_responses_exceed_the_size_limit(server, monkeypatch):
    monkeypatch.setattr(static_cache, "BYTES_MAX", len(json.dumps(SECRET)))
    await server.fill()
    await server.fill(build_request("GET", "secret/data/b"))
    assert not await server.is_hit()


async def test_replaced_and_evicted_responses_do_not_count_towards_the_size_limit(server):
    await server.fill()
    server.report_change()
    await server.fill()
    assert server.cache._static_secrets._body_bytes == len(json.dumps(SECRET))
    server.cache.evict(Eviction("all"))
    assert server.cache._static_secrets._body_bytes == 0


async def test_only_the_cached_variants_of_a_path_count_towards_their_limit(server, monkeypatch):
    monkeypatch.setattr(static_cache, "VARIANTS_MAX", 2)
    first, second, third = (READ.with_header("X-Variant", name) for name in "abc")
    for _ in range(2):
        server.cache.evict(Eviction("all"))
        for request in (first, second, third):
            await server.fill(request)
        assert [await server.is_hit(request) for request in (third, second, first)] == [True, True, False]


async def test_first_read_neither_waits_for_a_deferred_watch_nor_is_cached(server):
    server.is_deferred = True
    assert not await server.is_hit()
    server.is_deferred = False
    await server.fill()


async def test_entry_is_not_served_while_its_watch_is_closed(server):
    await server.fill()
    server.is_open = False
    assert not await server.is_hit()


@pytest.mark.parametrize("token", ["hvb.batch", "b.batch"])
async def test_response_to_a_batch_token_is_not_cached(server, token):
    request = build_request("GET", "secret/data/a", token=token)
    assert [await server.is_hit(request), await server.is_hit(request)] == [False, False]


@pytest.mark.parametrize(("status", "is_dropped"), [(204, True), (400, False), (499, False), (500, True)])
async def test_write_invalidates_the_cached_secret_unless_the_server_rejected_the_write(server, status, is_dropped):
    async def respond(_request):
        return build_response(status)

    await server.fill()
    await server.cache.send(build_request("PUT", "secret/data/a"), respond)
    assert await server.is_hit() != is_dropped


@pytest.mark.parametrize(
    "path",
    [
        "sys/namespaces/api-lock/lock",
        "sys/mounts/secret",
        "sys/auth/approle",
        "sys/remount",
        "sys/seal",
        "sys/storage/raft/snapshot",
        "sys/revoke-prefix/auth",
        "sys/leases/revoke-prefix/auth",
        "identity/entity/name/ann",
    ],
)
async def test_write_that_can_revoke_access_evicts_every_cache_entry(server, path):
    await server.fill()
    await server.cache.send(build_request("PUT", path, token="admin"), server.respond)
    assert not await server.is_hit()
