"""A node that syncs the mount `kv/` to fake clouds."""

from dataclasses import dataclass

import pytest
from support.fakes.sync_clouds import TYPES, running_stores
from support.harness.due_work import revoke_all_due, run_due_jobs
from support.harness.node import Node, running_node
from support.servers.moto import running_moto

from strongroom_node.expiration.tasks import FAILOVER_DELAY_SECONDS


@dataclass
class Synced:
    """The destination `main` of one store. Remote names are the secrets' paths. `prefix` selects a namespace."""

    node: Node
    store: object
    prefix: str = ""

    @property
    def path(self):
        return f"{self.prefix}sys/sync/destinations/{self.store.type}/main"

    @property
    def cloud(self):
        return self.store.cloud

    async def create(self):
        await self.node.request("update", f"{self.prefix}sys/mounts/kv", type="kv", options={"version": "2"})
        await self.node.request("update", self.path, **self.store.settings, secret_name_template="{{ .SecretPath }}")
        return self

    async def write(self, name, **data):
        await self.node.request("update", f"{self.prefix}kv/data/{name}", data=data)

    async def associate(self, name, action="set"):
        """Return the entry of the response, or of its first key."""
        response = await self.node.request("update", f"{self.path}/associations/{action}", mount="kv", secret_name=name)
        return next(iter(response.data["associated_secrets"].values()))

    async def read_entries(self):
        return list((await self.node.request("read", f"{self.path}/associations")).data["associated_secrets"].values())

    async def settle(self, seconds=0.0):
        """Advance the clock, run the work that is due, and return the status of each association."""
        self.node.time += seconds
        await revoke_all_due(self.node.core.components.expiration)
        await run_due_jobs(self.node.core.namespaces.scheduler)
        return [entry["sync_status"] for entry in await self.read_entries()]


@pytest.fixture(scope="package")
def moto():
    with running_moto() as aws:
        yield aws


@pytest.fixture(params=TYPES)
def kind(request):
    return request.param


@pytest.fixture
def store(kind, request, monkeypatch):
    for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SECRETSMANAGER", "AWS_REGION"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with running_stores(request.getfixturevalue("moto") if kind == "aws-sm" else None, [kind]) as (proxy, stores):
        proxy.install(monkeypatch)
        yield stores[kind]


@pytest.fixture
async def node(store, monkeypatch):
    for module in ("expiration.worker", "namespaces.scheduler"):
        monkeypatch.setattr(f"strongroom_node.{module}.SCAN_INTERVAL_SECONDS_MIN", 0.005)
    async with running_node(undo_window=3600.0) as running:
        store.cloud.clock.attach(running)
        await running.request("read", "sys/sync/config")
        running.time += FAILOVER_DELAY_SECONDS + 1
        yield running


@pytest.fixture
async def sync(node, store):
    return await Synced(node, store).create()


@pytest.fixture
async def synced(sync):
    """The secret `app` is synced with the value {"n":1}."""
    await sync.write("app", n=1)
    assert (await sync.associate("app"))["sync_status"] == "SYNCED"
    return sync
