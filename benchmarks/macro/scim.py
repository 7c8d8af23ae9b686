"""Compare the cost of a SCIM change in a small and a large group, and of a deactivation among few and many tokens."""

import argparse
import asyncio
import gc
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from support.harness.clients.scim import register_cluster_client, register_provider
from support.harness.clusters.cluster import Cluster, running_cluster
from support.harness.edge import edge
from support.harness.node import running_node

from benchmarks import processes, results
from benchmarks.figures import Figure, report_figures
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.crypto.entropy import random_uuid

SMALL_GROUP_SIZE = 10
ROUNDS = 5
CHANGES_PER_ROUND = 200
FEW_TOKENS = 1000
TOKENS_PER_ENTITY = 50
DEACTIVATIONS = 100
RATIO_MAX = 1.2
"""The target is the same cost. The margin is the noise of CPU times on a shared machine."""


def measure_changes(cluster: Cluster, large_size: int) -> list[Figure]:
    node, token = cluster.leader(), register_cluster_client(cluster)

    def send(method: str, path: str, body: Any) -> Any:
        reply = node.request(method, f"identity/scim/v2/{path}", body, token, {"Content-Type": "application/scim+json"})
        assert reply.status < 300, reply
        return None if reply.status == 204 else reply.body["id"]

    def read_cpu_microseconds() -> float:
        return processes.cpu_seconds(node.pid) * 1e6

    send("POST", "Users", {"userName": "first"})  # imports the parser
    started = read_cpu_microseconds()
    with ThreadPoolExecutor(8) as threads:
        user_ids = threads.map(lambda number: send("POST", "Users", {"userName": f"u{number}"}), range(large_size + 1))
        newcomer, *members = ({"value": user_id} for user_id in user_ids)
    creation_cost = (read_cpu_microseconds() - started) / (large_size + 1)
    costs = dict.fromkeys((SMALL_GROUP_SIZE, large_size), 0.0)
    group_ids = {size: send("POST", "Groups", {"displayName": f"g{size}", "members": members[:size]}) for size in costs}
    for size in list(costs) * ROUNDS:
        started = read_cpu_microseconds()
        for verb in ("add", "remove") * (CHANGES_PER_ROUND // 2):
            operation = {"op": verb, "path": "members", "value": [newcomer]}
            send("PATCH", f"Groups/{group_ids[size]}", {"Operations": [operation]})
        costs[size] += (read_cpu_microseconds() - started) / (ROUNDS * CHANGES_PER_ROUND)
    return [
        ("Create a user, µs of CPU", creation_cost, 0.0),
        *((f"Add or remove one of {size:,} members, µs of CPU", cost, 0.0) for size, cost in costs.items()),
        ("Cost in the large group, relative to the small one", costs[large_size] / costs[SMALL_GROUP_SIZE], RATIO_MAX),
    ]


async def measure_deactivations(token_count: int) -> list[Figure]:
    """Deactivate users in turns on two in-process nodes. The cost includes the task that repeats the revocation."""
    costs = dict.fromkeys((FEW_TOKENS, token_count), 0.0)
    async with AsyncExitStack() as stack:
        providers = {}
        for count in costs:
            node = await stack.enter_async_context(running_node())
            await create_tokens(node.core.components.tokens, count)
            providers[count] = await register_provider(node, await stack.enter_async_context(edge(node.core)))
            await node.core.components.offboarding.build_indexes()  # the fake clock does not reach its task
        gc.freeze()  # a server has the tokens in its store, and not on its heap
        for number in range(DEACTIVATIONS + 1):
            for count, provider in providers.items():
                user_id = await provider.create_user(f"u{number}")
                await provider.log_in(f"u{number}")
                started = time.process_time()
                reply = await provider.replace(f"Users/{user_id}", active=False)
                assert reply.status == 200, reply.body
                await provider.node.core.components.offboarding.revoke_holdings(user_id)
                costs[count] += (time.process_time() - started) * 1e6 / DEACTIVATIONS if number else 0.0
    return [
        *((f"Deactivate a user among {count:,} tokens, µs of CPU", cost, 0.0) for count, cost in costs.items()),
        ("Cost among many tokens, relative to few", costs[token_count] / costs[FEW_TOKENS], RATIO_MAX),
    ]


async def create_tokens(tokens: TokenStore, count: int) -> None:
    for _ in range(count // TOKENS_PER_ENTITY):
        draft = TokenEntry(
            key="", path="auth/jwt/login", entity_id=random_uuid(), creation_time=tokens.now(), creation_ttl=86400
        )
        with tokens.view.transaction() as tx:
            for _ in range(TOKENS_PER_ENTITY):
                tokens.create_in_transaction(tx, draft)
        await tx.commit()


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks scim", description=__doc__)
    parser.add_argument("--members", type=int, default=10_000, help="the size of the large group")
    parser.add_argument("--tokens", type=int, default=100_000, help="the large number of other people's tokens")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as directory, running_cluster(Path(directory), 1) as cluster:
        figures = measure_changes(cluster, options.members)
    figures += asyncio.run(measure_deactivations(options.tokens))
    method = "One client alternates between two groups on a Raft node, and then between two in-process nodes."
    return report_figures("scim", "SCIM", method, machine, figures, write=not options.no_write)
