"""The client against three nodes with TLS: failover, loss of the quorum, and a thousand watchers."""

import asyncio
import resource

import pytest
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.polling import wait_until
from support.servers.server import Server
from support.suites.client_suite import ClientSuite

from strongroom_client import Client, OutcomeUnknown, RequestRejected, token
from strongroom_client.watcher import Watcher

pytestmark = [pytest.mark.integration, pytest.mark.slow]

WATCHERS = 1000


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 4 * WATCHERS), limits[1]))
    with running_tls_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        cluster.root(cluster.leader(), "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        yield cluster
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.fixture
def server(cluster, monkeypatch):
    """A standby. Nodes that the test kills are started again."""
    monkeypatch.setenv("VAULT_CACERT_BYTES", cluster.ca_file.read_text())
    standby = cluster.standbys()[0]
    yield Server(standby.tls_address, cluster.token, standby.process, cluster.folder)
    for node in cluster:
        if not node.is_running:
            cluster.start(node)
    cluster.wait(lambda: sorted(map(str, map(cluster.health, cluster))) == ["200", "429", "429"], "all nodes serve")


class TestStandby(ClientSuite):
    pass


async def test_writes_and_a_watch_continue_on_another_node_when_the_leader_is_killed(cluster, server, name):
    leader, path, seen = cluster.leader(), f"secret/{name}", []
    addresses = [node.tls_address for node in (leader, *cluster.standbys())]

    async def follow():
        async for secret in client.watch(path):
            seen.append(secret["n"])

    async with Client(addresses, login=token(server.token), retries=12) as client:
        await client.write(path, {"n": 0})
        task = asyncio.create_task(follow())
        for number in range(1, 30):
            write = asyncio.create_task(client.write(path, {"n": number}, cas=number))
            if number == 10:
                await asyncio.sleep(0)
                cluster.kill(leader)
            assert (await write).version == number + 1
        await wait_until(lambda: seen[-1:] == [29] or task.done())
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert seen == sorted(set(seen))


async def test_a_node_without_a_quorum_reports_that_nothing_was_written(cluster, server, name):
    survivor = cluster.standbys()[0]
    async with Client(survivor.tls_address, retries=0) as client:
        for node in cluster:
            if node is not survivor:
                cluster.kill(node)
        # Until it notices, the node forwards requests, and cannot know their outcome.
        while True:
            with pytest.raises((RequestRejected, OutcomeUnknown)) as failure:
                await client.request("PUT", f"secret/data/{name}", {"data": {"x": "1"}}, token=server.token)
            if failure.type is RequestRejected and failure.value.status == 503:
                break
    assert failure.value.errors == ("no active Vault instance found",)


async def test_a_thousand_watchers_of_one_secret_on_one_node_are_all_notified(root, name):
    path, watchers, subscriptions = f"secret/data/{name}", [], []
    try:
        for created in await asyncio.gather(*(root.write("auth/token/create") for _ in range(WATCHERS // 10))):
            for _ in range(10):  # a token may have 16 watches
                watcher = Watcher(root, token=created["client_token"], poll_seconds=3600)
                watchers.append(asyncio.create_task(watcher.run()))
                subscriptions.append(watcher.watch_path(path))
            if len(subscriptions) % 100 == 0:
                await wait_until(lambda: all(subscription.is_open for subscription in subscriptions))
        await asyncio.gather(*(subscription.wait() for subscription in subscriptions))
        await wait_until(lambda: all(subscription.is_open for subscription in subscriptions))
        changes = asyncio.gather(*(subscription.wait() for subscription in subscriptions))
        await root.write(path, {"x": "1"})
        await changes
        assert all(subscription.is_watched for subscription in subscriptions)
    finally:
        for task in watchers:
            task.cancel()
        await asyncio.gather(*watchers, return_exceptions=True)
