"""Two sites of one Raft node each, in this process. They reach each other over HTTP on loopback."""

import asyncio
import inspect
import time
from contextlib import contextmanager

import msgspec
import pytest
from support.harness.edge import build_listener
from support.harness.namespaces import Accounts
from support.harness.raft_node import RaftNode
from support.servers.server import free_port

from strongroom_cluster.shipping.local_keys import is_replicated_key
from strongroom_node.cli.commands.generate_root import decode_token
from strongroom_node.sites import announcer, receiver, sender
from strongroom_node.sites.link_client import LinkClient, LinkFailed
from strongroom_storage.entry import FLAGS_OFFSET

DR = "sys/replication/dr/"


def decode_data(response):
    """Return a response's data as a client gets it."""
    return msgspec.json.decode(msgspec.json.encode(response.data))


class Site:
    """One node with a listener. `request` and `expect_error` take the arguments of `RaftNode`'s."""

    def __init__(self, folder, pair):
        self.folder, self.pair, self.port = folder, pair, free_port()
        self.address = f"http://127.0.0.1:{self.port}"
        self.node = self.listener = None
        self.skew_seconds = 0

    def now(self):
        return time.time() + self.skew_seconds

    def __getattr__(self, name):
        return getattr(self.node, name)

    async def start(self):
        previous, self.node = self.node, RaftNode(self.folder, now=self.now, api_addr=self.address)
        self.pair.accounts.install(self.node)
        await self.core.start()
        self.listener = build_listener(self.core, port=self.port)
        await self.listener.start()
        if previous is None:
            await self.node.init()
        else:
            self.node.token, self.node.share = previous.token, previous.share
            await self.node.unseal()

    async def stop(self):
        if self.listener is not None:
            listener, self.listener = self.listener, None
            await listener.drain(0)
            await self.core.stop()

    async def dr(self, path, **data):
        return await self.request("update", DR + path, **data)

    async def write(self, path, **data):
        return decode_data(await self.request("update", path, **data))

    async def reject_dr(self, path, **data):
        return str(await self.expect_error("update", DR + path, **data))

    async def read(self, path, **more):
        return decode_data(await self.request("read", path, **more))

    async def generate_operation_token(self):
        path = DR + "secondary/generate-operation-token/"
        attempt = await self.write(path + "attempt")
        done = await self.write(path + "update", key=self.share, nonce=attempt["nonce"])
        return decode_token(done["encoded_token"], attempt["otp"])

    async def rekey(self):
        """Replace the only key share, and return the warnings of the first step."""
        started = await self.write("sys/rekey/init", secret_shares=1, secret_threshold=1)
        [self.node.share] = (await self.write("sys/rekey/update", key=self.share, nonce=started["nonce"]))[
            "keys_base64"
        ]
        return started.get("warnings", [])

    @contextmanager
    def hold_responses(self, kind):
        """Delay the responses to this site's link requests of one type. Yield a list of the requests that wait."""
        client, held, is_released = self.core.replication.client, [], asyncio.Event()
        call = client.call

        async def call_and_wait(link, body, *arguments):
            response = await call(link, body, *arguments)
            if isinstance(body, kind):
                held.append(body)
                await is_released.wait()
            return response

        client.call = call_and_wait
        try:
            yield held
        finally:
            del client.call
            is_released.set()

    @property
    def phase(self):
        return self.core.replication.store.state.phase

    def read_records(self, *, is_shared=True):
        """Return the ciphertext of the shared or the local records."""
        records = self.store.backend.scan_records(b"\x01")(1 << 20)
        return {key: record[FLAGS_OFFSET:] for key, record in records if is_replicated_key(key) == is_shared}


class Pair:
    """The sites `east` and `west`, and the external system of their engine type `accounts`."""

    def __init__(self, folder):
        self.folder, self.accounts, self.is_partitioned = folder, Accounts(), False
        self.east, self.west = Site(folder / "east", self), Site(folder / "west", self)
        self.sites = [self.east, self.west]

    async def add_site(self, name):
        self.sites.append(Site(self.folder / name, self))
        await self.sites[-1].start()
        return self.sites[-1]

    async def until(self, condition):
        async with asyncio.timeout(60):
            while not (await result if inspect.isawaitable(result := condition()) else result):
                await asyncio.sleep(0.005)

    async def issue_token(self, primary, name="west", **data):
        return (await primary.dr("primary/secondary-token", id=name, **data)).wrap_info.token

    async def follow(self, path, secondary, token, **data):
        """Call `enable` or `update-primary`, whose field `token` has the name of a keyword of `request`."""
        return await secondary.request("update", DR + "secondary/" + path, body={"token": token}, **data)

    async def link(self, *, serve_reads=True):
        await self.east.dr("primary/enable")
        await self.west.dr("secondary/config", serve_reads=serve_reads)
        await self.follow("enable", self.west, await self.issue_token(self.east))
        self.west.node.token = self.east.token
        await self.converge(self.east, self.west)

    async def converge(self, primary, secondary):
        """Wait until the secondary streams, is fresh, and has exactly the primary's shared records."""
        context, now = secondary.core.replication.context, time.monotonic()
        await self.until(lambda: secondary.phase == "stream-wals" and context.caught_up_at >= now)
        await self.until(lambda: secondary.read_records() == primary.read_records())

    async def partition(self):
        """Cut the link, and wait until no response can still arrive."""
        self.is_partitioned = True
        await self.until(lambda: any(site.core.replication.context.last_error for site in self.sites))


@pytest.fixture
async def pair(tmp_path, monkeypatch):
    site_pair, post = Pair(tmp_path), LinkClient._post

    async def post_unless_partitioned(client, *arguments):
        response = None if site_pair.is_partitioned else await post(client, *arguments)
        if site_pair.is_partitioned:
            raise LinkFailed("the sites are partitioned")
        return response

    monkeypatch.setattr(LinkClient, "_post", post_unless_partitioned)
    monkeypatch.setattr(sender, "LONG_POLL_TIMEOUT_SECONDS", 0.05)
    monkeypatch.setattr(receiver, "PULL_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(announcer, "ANNOUNCE_INTERVAL_SECONDS", 0.1)
    try:
        for site in site_pair.sites:
            await site.start()
        await site_pair.east.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        yield site_pair
    finally:
        for site in site_pair.sites:
            await site.stop()
