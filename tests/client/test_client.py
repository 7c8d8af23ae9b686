"""The async client against our server and OpenBao, and through a proxy that disconnects."""

import asyncio
import collections
import contextlib
import random
from urllib.parse import urlsplit

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, hang, read_request, respond
from support.harness.clocks import InstantClock, ManualClock
from support.harness.inline_auth import JWT_CONFIG, JWT_ROLE, sign_jwt
from support.harness.namespaces import EVERYTHING
from support.harness.polling import wait_until
from support.servers.loopback import HOST, LoopbackServer
from support.suites.client_suite import ClientSuite

from strongroom_client import Client, OutcomeUnknown, RequestRejected, jwt, token
from strongroom_client.errors import SettingsInvalid

KV2 = respond(body={"data": {"path": "kv/", "type": "kv", "options": {"version": "2"}}})


pytestmark = pytest.mark.integration


class TestRealServers(ClientSuite):
    pass


@contextlib.asynccontextmanager
async def connect_unreliably(server):
    """Yield a client behind a proxy that drops a tenth each of the requests, responses and ends of responses."""
    chance = random.Random(14)

    async def relay(reader, writer):
        server_reader, server_writer = await asyncio.open_connection(HOST, urlsplit(server.address).port)
        with contextlib.closing(server_writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while True:
                _, request = await read_request(reader)
                if (fault := chance.randrange(10)) == 0:
                    return
                server_writer.write(request)
                _, response = await read_request(server_reader)
                writer.write({1: b"", 2: response[:-5]}.get(fault, response))
                if fault <= 2:
                    return

    async with (
        LoopbackServer(relay) as proxy,
        Client(f"http://{HOST}:{proxy.port}", login=token(server.token), clock=InstantClock(), retries=30) as client,
    ):
        yield client


@pytest.mark.parametrize("server", ["dev_server"], indirect=True)
class TestUnreliableNetwork:
    @pytest.fixture
    async def path(self, root, name):
        await root.request("PUT", f"secret/metadata/{name}", {"max_versions": 1000})
        return f"secret/{name}"

    async def read_history(self, root, path):
        latest = (await root.read(path)).version
        return [(await root.read(path, version=version))["n"] for version in range(1, latest + 1)]

    async def test_retries_of_300_writes_create_no_duplicate_version(self, server, root, path):
        acknowledged, unknown = set(), set()
        async with connect_unreliably(server) as client:
            for number in range(300):
                try:
                    await client.write(path, {"n": number})
                    acknowledged.add(number)
                except OutcomeUnknown:
                    unknown.add(number)
        history = collections.Counter(await self.read_history(root, path))
        assert set(history.values()) == {1}
        assert acknowledged <= history.keys()
        assert unknown & history.keys()
        assert unknown - history.keys()

    async def test_cas_writes_are_applied_exactly_once_over_an_unreliable_connection(self, server, root, path):
        async with connect_unreliably(server) as client:
            versions = [(await client.write(path, {"n": number}, cas=number)).version for number in range(60)]
        assert versions == list(range(1, 61))
        assert await self.read_history(root, path) == list(range(60))


@pytest.mark.parametrize(
    ("rest", "kind"),
    [
        ([fail(400, "check-and-set"), respond(body={"data": {"data": {"n": "other"}}})], RequestRejected),
        ([fail(400, "check-and-set"), fail(403)], OutcomeUnknown),
        ([fail(403)], OutcomeUnknown),
    ],
)
async def test_cas_write_with_an_unknown_outcome_is_rejected_only_if_another_write_won(scripted, rest, kind):
    scripted.script("sys/internal/ui/mounts/kv/a", KV2)
    scripted.script("kv/data/a", DISCONNECT, *rest)
    async with Client(scripted.address) as client:
        with pytest.raises(kind):
            await client.write("kv/a", {"n": "ours"}, cas=1)


async def test_mount_lookup_is_cached_until_the_mount_is_upgraded_to_kv2(scripted):
    scripted.script("sys/internal/ui/mounts/team/kv/a", respond(body={"data": {"path": "kv/", "type": "kv"}}), KV2)
    scripted.script("team/kv/a", *[respond(body={"data": {"n": 1}})] * 3, fail(404))
    scripted.script("team/kv/data/a", respond(body={"data": {"data": {"n": 2}}}))
    async with Client(scripted.address) as client:
        assert await asyncio.gather(*(client.read("team/kv/a") for _ in range(3))) == [{"n": 1}] * 3
        assert len(scripted.requests) == 4
        assert await client.read("team/kv/a") == {"n": 2}


async def test_watch_retries_a_failed_read_of_a_changed_secret(scripted):
    def change(index):
        return respond(body={"data": {"changed": {"kv/data/a": index}, "refused": {}}})

    async def change_after_the_first_read(_request):
        await wait_until(lambda: scripted.sent_to("kv/data/a"))
        return change(2)

    scripted.script("sys/internal/ui/mounts/kv/a", KV2)
    scripted.script("sys/watch", change(1), change_after_the_first_read, hang)
    first, second = (respond(body={"data": {"data": {"n": number}}}) for number in (1, 2))
    scripted.script("kv/data/a", first, fail(403), fail(503), respond(body=b"<html>"), second)
    clock = ManualClock()
    async with (
        Client(scripted.address, clock=clock, retries=0) as client,
        contextlib.aclosing(client.watch("kv/a")) as changes,
    ):
        assert await anext(changes) == {"n": 1}
        change_read, *_ = await asyncio.gather(anext(changes), *map(clock.skip, (0.25, 0.5, 1)))
        assert change_read == {"n": 2}


async def test_client_with_inline_authentication_logs_in_with_each_request(server, dev_server, root, name):
    await root.request("PUT", f"sys/auth/{name}", {"type": "jwt"})
    await root.request("PUT", f"auth/{name}/config", JWT_CONFIG)
    await root.request("PUT", f"auth/{name}/role/ci", JWT_ROLE | {"token_policies": name})
    await root.request("PUT", f"sys/policies/acl/{name}", {"policy": EVERYTHING})
    accessors = await root.list("auth/token/accessors")
    async with Client(server.address, login=jwt("ci", sign_jwt(), mount=name), inline=True) as client:
        await client.request("PUT", f"secret/data/{name}", {"data": {"key": "value"}})
        if server is dev_server:  # OpenBao does not describe a mount to an inline caller
            assert (await client.read(f"secret/{name}"))["key"] == "value"
        with pytest.raises(SettingsInvalid, match="need a token"):
            client.lease("database/creds/a")
    assert set(await root.list("auth/token/accessors")) <= set(accessors)
    with pytest.raises(SettingsInvalid, match="single-request login"):
        Client(server.address, login=token("t"), inline=True)
