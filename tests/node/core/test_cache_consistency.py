"""Responses do not depend on the state of any cache.

After each of many random changes, a node, a worker and a standby with long-lived caches get the same requests as a new
process with empty caches. `make full AREA=caches` compares a million responses.
"""

import logging
import os
from base64 import b64decode
from collections import Counter, deque
from contextlib import suppress
from datetime import UTC, datetime
from itertools import cycle, product
from random import Random

import pytest
import structlog
from support.harness.clocks import FakeClock
from support.harness.observers import CopiedStore, MappedStore, Observer, fetch_response
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.barrier.barrier import Barrier

COMPARED = int(os.environ.get("STRONGROOM_ANSWERS", "6000"))
SEED = int(os.environ.get("STRONGROOM_SEED", "1"))
ADDRESSES = ("127.0.0.1", "10.0.0.1")
NAMES = ("a", "b", "c")
SNAPSHOT = "sys/storage/raft/snapshot"
REQUESTS = (
    *(("read", f"kv/data/{name}", {}) for name in NAMES),
    *(("read", f"plain/{name}", {}) for name in NAMES),
    ("read", "kv/metadata/a", {}),
    ("list", "kv/metadata/", {}),
    ("read", "moved/data/a", {}),
    ("read", "transit/keys/a", {}),
    ("read", "auth/token/lookup-self", {}),
    ("read", "identity/entity/name/a", {}),
    ("read", "identity/group/name/a", {}),
    ("update", "sys/capabilities-self", {"paths": ["kv/data/a", "kv/data/b", "plain/a", "plain/c"]}),
)
RULES = (
    'path "kv/*" { capabilities = ["read", "list"] }',
    'path "plain/*" { capabilities = ["read"] }',
    'path "kv/data/a" { capabilities = ["deny"] }',
    'path "kv/data/+" { capabilities = ["read"] expiration = "%s" }',
    'path "+/data/{{identity.entity.name}}" { capabilities = ["read"] }',
    'path "kv/data/{{identity.entity.metadata.team}}" { capabilities = ["deny"] }',
    'path "plain/{{identity.groups.names.a.metadata.team}}" { capabilities = ["read"] }',
    'path "identity/+/name/+" { capabilities = ["read"] }',
    'path "+/keys/*" { capabilities = ["read"] }',
    'path "sys/capabilities-self" { capabilities = ["update"] }',
)


class Operator:
    """Makes random changes to the cluster with a root token. A rejected request changes nothing."""

    def __init__(self, node, random: Random, clock: FakeClock) -> None:
        self.node, self.random, self.clock = node, random, clock
        self.tokens: list[str] = []
        self.archive = b""
        common_changes = (
            self.write,
            self.write,
            self.version,
            self.settle,
            self.policy,
            self.token,
            self.entity,
            self.group,
        )
        self.changes = (*3 * common_changes, self.member, self.mount, self.tune, self.wait, self.end, self.rotate)
        self.upheavals = cycle((self.save, self.restore, self.seal, self.rekey))
        self.done: Counter[str] = Counter()

    async def change(self) -> str:
        """Make one change, every tenth time a disruptive one, and return its name."""
        step = next(self.upheavals) if self.done.total() % 10 == 9 else self.canonicalize(self.changes)
        with suppress(RequestError):
            await step()
            self.done[step.__name__] += 1
        return step.__name__

    def some(self, choices=NAMES):
        return self.random.sample(choices, self.random.randint(0, len(choices)))

    def canonicalize(self, choices=NAMES):
        return self.random.choice(choices)

    async def request(self, operation, path, /, **data):
        return await self.node.request(operation, path, **data)

    # --- secrets

    async def write(self) -> None:
        value = {"value": self.random.random(), "ttl": self.canonicalize(("1h", "2h"))}
        if self.random.random() < 0.7:
            await self.request("update", f"kv/data/{self.canonicalize()}", data=value)
        else:
            await self.request("update", f"plain/{self.canonicalize()}", **value)

    async def version(self) -> None:
        await self.request(
            "update",
            f"kv/{self.canonicalize(('delete', 'undelete', 'destroy'))}/{self.canonicalize()}",
            versions=[1, 2],
        )
        await self.request(
            self.canonicalize(("delete", "read")), f"kv/{self.canonicalize(('data', 'metadata'))}/{self.canonicalize()}"
        )

    async def settle(self) -> None:
        await self.request(
            "update",
            f"transit/keys/a/{self.canonicalize(('rotate', 'config'))}",
            deletion_allowed=self.canonicalize((True, False)),
        )
        ends, notes = self.canonicalize(("0s", "40s")), {"note": self.canonicalize()}
        await self.request(
            "update", f"kv/metadata/{self.canonicalize()}", delete_version_after=ends, custom_metadata=notes
        )

    # --- callers

    async def policy(self) -> None:
        name = self.canonicalize()
        if self.random.random() < 0.1:
            await self.request("delete", f"sys/policies/acl/{name}")
        ends = datetime.fromtimestamp(self.clock() + 50, UTC).isoformat()
        rules = [rule.replace("%s", ends) for rule in self.some(RULES)]
        await self.request("update", f"sys/policies/acl/{name}", policy="\n".join(rules) or "# nothing")

    async def token(self) -> None:
        """Create a token that may belong to an entity, and may expire."""
        entity = await self.request("read", f"identity/entity/name/{self.canonicalize()}")
        draft = TokenEntry(
            key="",
            policies=tuple(self.some()),
            path="auth/token/create",
            creation_time=self.clock(),
            creation_ttl=self.canonicalize((0.0, 60.0, 600.0)),
            entity_id=self.canonicalize(("", entity.data["id"])),
            type=self.canonicalize(("service", "service", "batch")),
            bound_cidrs=self.canonicalize(((), (), ("10.0.0.0/8",))),
        )
        token_id, _ = await self.node.core.components.tokens.create(draft)
        self.tokens = [*self.tokens[-7:], token_id]

    async def end(self) -> None:
        await self.request("update", "auth/token/revoke", token=self.canonicalize(self.tokens))

    async def entity(self) -> None:
        name = self.canonicalize()
        if self.random.random() < 0.1:
            await self.request("delete", f"identity/entity/name/{name}")
        fields = {
            "policies": self.some(),
            "metadata": {"team": self.canonicalize()},
            "disabled": self.random.random() < 0.2,
        }
        await self.request("update", f"identity/entity/name/{name}", **fields)

    async def group(self) -> None:
        name = self.canonicalize()
        if self.random.random() < 0.1:
            await self.request("delete", f"identity/group/name/{name}")
        await self.request(
            "update", f"identity/group/name/{name}", policies=self.some(), metadata={"team": self.canonicalize()}
        )

    async def member(self) -> None:
        ids = [(await self.request("read", f"identity/entity/name/{name}")).data["id"] for name in self.some()]
        await self.request("update", f"identity/group/name/{self.canonicalize()}", member_entity_ids=ids)

    # --- the cluster

    async def mount(self) -> None:
        """Remount the KV engine back and forth, and sometimes recreate the unversioned mount."""
        is_at_kv = self.node.core.components.mounts.get("moved/") is None
        paths = ("kv", "moved") if is_at_kv else ("moved", "kv")
        await self.request("update", "sys/remount", **dict(zip(("from", "to"), paths, strict=True)))
        if self.random.random() < 0.3:
            await self.request("delete", "sys/mounts/plain")
            await self.request("update", "sys/mounts/plain", type="kv")

    async def tune(self) -> None:
        options = self.canonicalize(({}, {}, {"options": {"version": "2"}}))
        await self.request(
            "update", "sys/mounts/plain/tune", default_lease_ttl=self.canonicalize(("1h", "2h")), **options
        )

    async def wait(self) -> None:
        self.clock.advance(self.random.randint(1, 60))

    async def rotate(self) -> None:
        await self.request("update", "sys/rotate")

    async def save(self) -> None:
        self.archive = b"".join([chunk async for chunk in (await self.request("read", SNAPSHOT)).stream.pieces])

    async def restore(self) -> None:
        if self.archive:
            await self.request("update", SNAPSHOT, upload=Body(self.archive))

    async def seal(self) -> None:
        await self.node.core.seal_manager.seal()
        await self.node.unseal()

    async def rekey(self) -> None:
        rekey = self.node.core.seal_manager.rekey
        started = await rekey.start(RekeyBody(secret_shares=1, secret_threshold=1))
        done = await rekey.submit_share(b64decode(self.node.share), started["nonce"])
        self.node.share, self.archive = done["keys_base64"][0], b""


@pytest.fixture
async def operator(tmp_path):
    """Yield an operator of a single node that has secrets, three entities and three policies."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    clock = FakeClock()
    async with running_raft_node(tmp_path, now=clock) as node:
        operator = Operator(node, Random(SEED), clock)
        await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await node.request("update", "sys/mounts/plain", type="kv")
        await node.request("update", "sys/mounts/transit", type="transit")
        await node.request("update", "transit/keys/a")
        for name in NAMES:
            await node.request("update", f"kv/data/{name}", data={"value": name})
            await node.request("update", f"identity/entity/name/{name}", metadata={"team": name})
            await node.request("update", f"sys/policies/acl/{name}", policy=RULES[0])
        for _ in NAMES:
            await operator.token()
        yield operator


async def compare_responses(operator, count):
    """Send the same requests to every process after each change, and return the count of each status."""
    core, store = operator.node.core, operator.node.store
    worker, standby = [
        await Observer(core, backend_type(store.shared_backend)).start() for backend_type in (MappedStore, CopiedStore)
    ]
    long_lived = {"node": core.dispatcher, "worker": worker.dispatcher, "standby": standby.dispatcher}
    steps, status_counts = deque(maxlen=9), Counter()
    while status_counts.total() < count:
        steps.append(await operator.change())
        fresh = await Observer(core, MappedStore(store.shared_backend)).start()
        for token, request in product(operator.tokens, operator.random.sample(REQUESTS, 5)):
            caller = token, operator.canonicalize(ADDRESSES)
            expected = await fetch_response(fresh.dispatcher, *request, *caller)
            for name, dispatcher in long_lived.items():
                assert await fetch_response(dispatcher, *request, *caller) == expected, (name, request, steps)
                status_counts[expected[0]] += 1
    return status_counts


@pytest.mark.integration
async def test_responses_match_those_of_a_process_with_empty_caches(operator):
    status_counts = await compare_responses(operator, COMPARED)
    assert min(status_counts[200], status_counts[403], status_counts[404]) > COMPARED / 50, status_counts
    assert 500 not in status_counts
    assert operator.done.keys() >= {"save", "restore", "seal", "rekey"}, operator.done


@pytest.mark.slow
@pytest.mark.parametrize("missed", ["policy", "mounts", "groups", "identity", "keys"])
async def test_response_comparison_detects_a_cache_that_is_not_invalidated(operator, monkeypatch, missed):
    generation = Barrier.generation
    monkeypatch.setattr(Barrier, "generation", lambda self, name: 1 if name == missed else generation(self, name))
    with pytest.raises(AssertionError, match=r"worker|node|standby"):
        await compare_responses(operator, 100_000)
