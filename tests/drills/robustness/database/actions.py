"""The actions that only a run on a database has, or that differ there. A failover declares no rewind: it may lose nothing."""

import itertools
import math
import time
from contextlib import closing
from functools import partial

from drills.history import Violation
from drills.robustness import model
from drills.robustness.actions import Actions
from drills.robustness.database.site import DatabaseSite, PostgresSite
from support.harness.clusters.cluster import Cluster, Node

LAG_SECONDS_MIN = 3.0
LAG_SECONDS_MAX = 25.0  # the nodes restore 30 s
RESTORED_PROBLEM = "database_entries_restored"
DUMP_DATABASE = "restored"
SWITCHOVER_SECONDS = 3.0  # without a primary, so that every node tries the replica


class DatabaseActions(Actions):
    _site: DatabaseSite

    def run_synchronous_failover(self, _node: Node) -> None:
        """Promote the replica. The old primary keeps running until all nodes serve without it."""
        self._site.database.promote_replica()
        self._traffic.wait_until_served()
        self._site.wait_until_serving()
        self._site.database.rebuild_replica()

    def run_lagging_failover(self, _node: Node) -> None:
        self._fail_over_to_lagging_replica()
        self._site.database.rebuild_replica()

    def _fail_over_to_lagging_replica(self) -> None:
        """Crash the primary, and promote a replica that lacks acknowledged writes, including a revocation."""
        site = self._site
        record = self._record
        site.database.interrupt_replication()
        interrupted_at = time.monotonic()

        def list_unreplicated() -> list[model.Fact]:
            return [fact for fact in record.facts if fact.creation.started_at > interrupted_at]

        def is_lagging() -> bool:
            index = max((index for index, started_at in record.commits if started_at > interrupted_at), default=0)
            return (
                time.monotonic() > interrupted_at + LAG_SECONDS_MIN
                and any(fact.revocation and fact.revocation.ended_at < math.inf for fact in list_unreplicated())
                and site.database.read_replica_index() < index
            )

        site.wait(is_lagging, "the replica lacks acknowledged writes", LAG_SECONDS_MAX)
        site.database.primary.crash()
        unreplicated = list_unreplicated()
        site.database.promote_replica()
        self._traffic.wait_until_served()
        for node, fact in itertools.product(site.list_connected(), unreplicated):
            site.wait(partial(self._traffic.observe, site.endpoints[node.name], fact), f"{node.name} reads {fact.name}")
        model.check_facts(record)
        site.wait(partial(self._is_restoration_listed, time.monotonic()), f"the warning {RESTORED_PROBLEM} is listed")

    def run_dump(self, _node: Node) -> None:
        """Dump the database under load, and test all earlier facts on an empty node that has only the dump."""
        site = self._site
        facts = list(self._record.facts)
        started_at = time.monotonic()
        script = site.database.dump()
        span = model.Span(started_at, time.monotonic())
        site.database.replace_database(DUMP_DATABASE, script)
        storage = site.database.format_stanza(DUMP_DATABASE)
        with closing(Cluster(site.folder / "dump", 1, environment=site.environment, storage=storage)) as restored:
            restored.seal = site.seal
            (node,) = restored
            node.name = "dump"
            restored.start(node)
            site.wait(lambda: restored.health(node) == 200, "the dump's node is active")
            for fact in facts:
                site.wait(partial(self._traffic.observe_backup, node, fact, span), f"the dump's node reads {fact.name}")
        if strangers := site.voters() - set(site.nodes):
            raise Violation(f"the dump's node has joined the original cluster: {strangers}")
        model.check_facts(self._record)

    def _is_restoration_listed(self, since: float) -> bool:
        lists = (each for sample in self._record.samples if sample.ended_at > since for each in sample.problem_lists)
        return any(each.severities.get(RESTORED_PROBLEM) == "warning" for each in lists)

    def _retire(self, node: Node) -> None:
        """Stop the node first, because a running one would add itself again."""
        self._site.stop(node)
        self._remove_peer(node)

    def _destroy_cluster(self) -> None:
        super()._destroy_cluster()
        self._site.database.reset()


class PostgresActions(DatabaseActions):
    _site: PostgresSite

    def run_returning_primary(self, _node: Node) -> None:
        """After a failover, start the former primary as it was: writable, and waiting for no standby.

        The new primary then restarts while the former one still looks like a replica that lags.
        """
        site = self._site
        self._fail_over_to_lagging_replica()
        site.database.replica.start()
        former_index = site.database.read_replica_index()
        site.database.primary.stop()
        time.sleep(SWITCHOVER_SECONDS)
        site.database.primary.start()
        self._traffic.wait_until_served()
        site.database.list_replica_first()
        site.storage = site.database.format_stanza()
        for node in site:
            self._restart_and_write(node)
        if site.database.read_replica_index() != former_index:
            raise Violation("a node has written to the former primary")
        site.database.rebuild_replica()

    def run_start_poolers(self, _node: Node) -> None:
        self._site.database.start_poolers()

    def run_pooled_switchover(self, node: Node) -> None:
        """Switch over and back. Each time, a node starts while the former primary is a replica behind its pooler."""
        site = self._site
        database = site.database
        for _ in range(2):
            database.primary.stop()
            time.sleep(SWITCHOVER_SECONDS)
            database.promote_replica()
            self._traffic.wait_until_served()
            database.rebuild_replica()
            self._restart_and_write(node)
        database.stop_poolers()

    def _restart_and_write(self, node: Node) -> None:
        """Require that a restarted node acknowledges a write, and that one node is active. The model finds a fork."""
        site = self._site
        self._restart(node)
        site.wait(partial(self._traffic.write_register, site.endpoints[node.name]), f"{node.name} acknowledges a write")
        site.wait_until_serving()
        site.wait(lambda: len(site.list_active()) == 1, "exactly one node is active")
