"""Switchovers between two PostgreSQL hosts that each run PgBouncer, which repeats its server's former role."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from support.harness.clusters.cluster import STATIC_SEAL, NoResponse
from support.harness.clusters.database_cluster import format_stanza
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.harness.polling import wait_for
from support.servers.databases.administration import PostgresAccount, run_program
from support.servers.databases.base import run
from support.servers.databases.pgbouncer import running_pgbouncer
from support.servers.databases.postgres import running_postgres
from support.servers.databases.standby import run_statements, running_standby

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

PROMOTION_DELAY_SECONDS = 3.0
RECOVERY_SECONDS_MAX = 15.0
REQUEST_TIMEOUT_SECONDS = 5.0
REQUEST_INTERVAL_SECONDS = 0.1
POOLER_SETTINGS = {"server_login_retry": "15"}  # PgBouncer's default


class Clients:
    """A context manager with one client for each node, which writes new secrets and reads them back."""

    def __init__(self, cluster):
        self.acknowledged = []
        self._cluster = cluster
        self._served_at = {node.name: [] for node in cluster}
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(len(cluster.nodes))

    def __enter__(self):
        self._results = self._threads.map(self._run, self._cluster)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._threads.shutdown()
        list(self._results)

    def wait_until_served(self, since):
        """Return the seconds from `since` until every node has completed a write and a read."""
        self._cluster.wait(
            lambda: all(times and times[-1] > since for times in self._served_at.values()), "all nodes serve", 60
        )
        return max(min(each for each in times if each > since) for times in self._served_at.values()) - since

    def _run(self, node):
        for number in itertools.count():
            if self._stopping.wait(REQUEST_INTERVAL_SECONDS):
                return
            with suppress(NoResponse):
                self._write_and_read(node, f"{node.name}-{number}")

    def _write_and_read(self, node, name):
        path = f"kv/data/{name}"
        if node.request("POST", path, {"data": {"name": name}}, seconds=REQUEST_TIMEOUT_SECONDS).status != 200:
            return
        self.acknowledged.append(name)
        response = node.request("GET", path, seconds=REQUEST_TIMEOUT_SECONDS)
        if response.status < 500:
            assert response.status == 200, response
            assert response.data["data"] == {"name": name}
            self._served_at[node.name].append(time.monotonic())


def wait_until_streaming(primary):
    query = b"SELECT state FROM pg_stat_replication"
    wait_for(lambda: run_program(primary, "psql", "-XAtq", primary.url, text=query).strip() == b"streaming")


def wait_until_pooler_serves(pooler, account):
    """Log in, as monitoring does. A pooler reports the role that its server had at the first login from then on."""

    def is_served():
        with suppress(AssertionError):
            return run_program(account.server, "psql", "-XAtqc", "SELECT 1", url)
        return False

    url = account.url.replace(account.server.address, pooler.address)
    wait_for(is_served, lambda: pooler.log[-2000:])


def start_as_replica(server, primary):
    """Start a former primary as a replica. Its clean shutdown has sent all its WAL, so it needs no rewind."""
    run(["touch", server.home / "data" / "standby.signal"])
    server.start()
    run_statements(server, f"ALTER SYSTEM SET primary_conninfo = '{primary.url}'", "SELECT pg_reload_conf()")


def switch_over(primary, replica, clients):
    """Return the seconds from the start of the promotion until all nodes serve."""
    wait_until_streaming(primary)
    clients.wait_until_served(time.monotonic())
    primary.stop()
    time.sleep(PROMOTION_DELAY_SECONDS)  # the scenario: the nodes first find only a replica
    promoted_at = time.monotonic()
    run_statements(replica, "SELECT pg_promote()")
    return clients.wait_until_served(promoted_at)


def assert_restarted_node_leaves_the_replica(cluster, replica):
    """Pause the replica, so that a node that stayed on it could neither read a new write nor lead."""
    node = cluster.standbys()[0]
    run_statements(replica, "SELECT pg_wal_replay_pause()")
    cluster.stop(node)
    cluster.start(node)
    cluster.unseal(node)
    cluster.leader().put("restart", state="written")
    assert node.get("restart") == {"state": "written"}
    cluster.activate(node)
    node.put("restart", state="led")
    run_statements(replica, "SELECT pg_wal_replay_resume()")


def test_clients_are_served_soon_after_a_switchover_in_either_direction(tmp_path):
    with ExitStack() as stack:
        first = stack.enter_context(running_postgres())
        run_statements(first, "ALTER SYSTEM SET wal_keep_size = '256MB'")
        account = PostgresAccount(first)
        second = stack.enter_context(running_standby(first))
        run_statements(first, "ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")
        poolers = [stack.enter_context(running_pgbouncer(server, **POOLER_SETTINGS)) for server in (first, second)]
        wait_until_pooler_serves(poolers[1], account)
        storage = format_stanza(account.url.replace(first.address, ",".join(pooler.address for pooler in poolers)))
        cluster = stack.enter_context(running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, tls="required"))

        with Clients(cluster) as clients:
            seconds = switch_over(first, second, clients)
            print(f"served {seconds:.1f} s after the promotion of the second host")
            assert seconds <= RECOVERY_SECONDS_MAX

            start_as_replica(first, second)
            wait_until_pooler_serves(poolers[0], account)
            assert_restarted_node_leaves_the_replica(cluster, first)

            seconds = switch_over(second, first, clients)
            print(f"served {seconds:.1f} s after the promotion of the first host")
            assert seconds <= RECOVERY_SECONDS_MAX

        # Without its local copy, a node has only what the database holds.
        node = cluster.standbys()[0]
        cluster.stop(node)
        cluster.wipe(node)
        cluster.start(node)
        cluster.unseal(node)
        for node in cluster:
            names = node.request("LIST", "kv/metadata").data["keys"]
            assert set(clients.acknowledged) - set(names) == set()
        print(f"{len(clients.acknowledged)} acknowledged writes")
