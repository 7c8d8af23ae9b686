"""After random changes to namespaces, processes with warm caches respond as one without any does."""

import logging
import os
from collections import Counter
from contextlib import suppress
from itertools import cycle
from random import Random

import pytest
import structlog
from support.harness.namespaces import create_namespaces
from support.harness.observers import CopiedStore, MappedStore, Observer, fetch_response
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.sdk.errors import RequestError

CHANGES = int(os.environ.get("STRONGROOM_ANSWERS", "6000")) // 100
SEED = int(os.environ.get("STRONGROOM_SEED", "1"))
PREFIXES = ("a/", "a/c/", "b/")
SNAPSHOT = "sys/storage/raft/snapshot"
RULES = tuple(
    f'path "{path}" {{ capabilities = ["{capability}"] }}'
    for path, capability in (("*", "read"), ("*", "read"), ("kv/*", "read"), ("c/kv/*", "deny"), ("a/kv/*", "deny"))
)
QUERIES = ("kv/x", "kv/x", "sys/policies/acl/p", "identity/group/name/g")


class Operator:
    """Makes random changes. One that is rejected changes nothing."""

    def __init__(self, node, entity_id: str, token: str) -> None:
        self.node, self.random, self.entity_id = node, Random(SEED), entity_id
        self.tokens, self.archive = [node.token, token], b""
        self.steps = (*3 * (self.fill, self.write_policy, self.set_members, self.create_token), self.lock, self.delete)
        self.upheavals = cycle((self.save, self.restore, self.seal))

    async def change(self, number: int) -> None:
        step = next(self.upheavals) if number % 10 == 9 else self.random.choice(self.steps)
        with suppress(RequestError):
            await step(self.random.choice(PREFIXES))

    async def fill(self, prefix: str) -> None:
        await self.node.request("update", f"sys/namespaces/{prefix[0]}")
        with suppress(RequestError):
            await self.node.request("update", f"sys/namespaces/api-lock/unlock/{prefix[:-1]}")
        await create_namespaces(self.node, prefix[:-1])
        await self.node.request("delete", f"{prefix}sys/mounts/kv")
        await self.node.request("update", f"{prefix}sys/mounts/kv", type="kv")
        await self.node.request("update", f"{prefix}kv/x", value=self.random.random())

    async def write_policy(self, prefix: str) -> None:
        rules = "\n".join(self.random.sample(RULES, 2))
        await self.node.request("update", f"{self.random.choice((prefix, prefix, ''))}sys/policies/acl/p", policy=rules)

    async def set_members(self, prefix: str) -> None:
        members = self.random.choice(([], [self.entity_id]))
        await self.node.request("update", f"{prefix}identity/group/name/g", policies=["p"], member_entity_ids=members)

    async def create_token(self, prefix: str) -> None:
        kind = self.random.choice(("service", "batch"))
        created = await self.node.request("update", f"{prefix}auth/token/create", policies=["p"], type=kind)
        self.tokens[2:] = [*self.tokens[2:][-2:], created.auth.client_token]

    async def lock(self, prefix: str) -> None:
        await self.node.request("update", f"sys/namespaces/api-lock/lock/{prefix[:-1]}")

    async def delete(self, prefix: str) -> None:
        await self.node.request("delete", f"{prefix[:-2]}sys/namespaces/{prefix[-2]}")

    async def save(self, _prefix: str) -> None:
        self.archive = b"".join([chunk async for chunk in (await self.node.request("read", SNAPSHOT)).stream.pieces])

    async def restore(self, _prefix: str) -> None:
        await self.node.request("update", SNAPSHOT, upload=Body(self.archive))

    async def seal(self, _prefix: str) -> None:
        await self.node.core.seal_manager.seal()
        await self.node.unseal()


@pytest.mark.integration
async def test_responses_in_namespaces_are_the_same_with_and_without_caches(tmp_path):
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    async with running_raft_node(tmp_path) as node:
        await node.request("update", "auth/token/roles/r", allowed_entity_aliases=["ann"], allowed_policies=["p"])
        guest = (await node.request("update", "auth/token/create/r", entity_alias="ann")).auth
        operator, statuses = Operator(node, guest.entity_id, guest.client_token), Counter()
        for prefix in PREFIXES:
            await operator.fill(prefix)
        worker, standby = [
            await Observer(node.core, kind(node.store.shared_backend)).start() for kind in (MappedStore, CopiedStore)
        ]
        for number in range(CHANGES):
            await operator.change(number)
            fresh = await Observer(node.core, MappedStore(node.store.shared_backend)).start()
            for token in operator.tokens:
                for prefix in PREFIXES:
                    query = "read", prefix + operator.random.choice(QUERIES), {}, token, "127.0.0.1"
                    expected = await fetch_response(fresh.dispatcher, *query)
                    statuses[expected[0]] += 1
                    for process in (node.core, worker, standby):
                        assert await fetch_response(process.dispatcher, *query) == expected, (number, query[1])
    assert statuses.keys() >= {200, 403, 404, 503}
    assert 500 not in statuses
