"""The faults that only a run on a database has, or that differ there."""

import random
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from drills.history import Violation
from drills.robustness import model
from drills.robustness.copies import copied_machines
from drills.robustness.database.site import DatabaseSite
from drills.robustness.faults import Faults
from support.harness.clusters.cluster import Node
from support.servers.server import ServerDidNotStart

COUNT_INTERVAL_SECONDS = 0.5


class DatabaseFaults(Faults):
    _site: DatabaseSite

    def inject_stopped_primary(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        site = self._site
        site.has_database_outage = True
        site.database.primary.crash()
        yield
        site.database.primary.start()
        site.has_database_outage = False

    def inject_stopped_standby(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        """Stop the synchronous standby. Each commit then keeps its session, even if the node disconnects."""
        site = self._site
        site.has_database_outage = True
        site.database.replica.stop()
        healing = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            peaks = thread.submit(self._measure_peak_connections, healing)
            try:
                yield
            finally:
                healing.set()
        model.check_connections(peaks.result(), site.database.node_connections_max)
        site.database.replica.start()
        site.has_database_outage = False

    def inject_slow_dns(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        """Delay all nodes' lookups. Only a new connection needs one, so restart the active node."""
        site = self._site
        site.slow_dns_file.touch()
        leader = site.leader()
        site.stop(leader)
        self._traffic.wait_until_served()
        site.start(leader)
        site.wait_until_serving()
        yield
        site.slow_dns_file.unlink()

    def inject_copied_nodes(self, _node: Node, _rng: random.Random) -> Iterator[None]:
        """Start copies of all machines on the same database. Each must exit, because its ID is in use."""
        with copied_machines(self._site) as copies, ThreadPoolExecutor() as threads:

            def require_rejection(copy: Node) -> None:
                (copy.data / "node-id").write_text(copy.name)  # only the original's stanza has the ID
                with suppress(ServerDidNotStart):
                    copies.start(copy)
                if copy.is_running or f'node_id "{copy.name}" is in use' not in copy.log:
                    raise Violation(f"the copy of {copy.name} was not rejected for its ID:\n{copy.log[-1000:]}")

            list(threads.map(require_rejection, copies))
        yield

    def _measure_peak_connections(self, healing: threading.Event) -> dict[str, int]:
        peaks: Counter[str] = Counter()
        while not healing.wait(COUNT_INTERVAL_SECONDS):
            peaks |= self._site.database.count_connections()
        return {name: peaks[name] for name in self._site.nodes}
