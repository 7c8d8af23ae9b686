"""One check, as the active node runs it: write the check record, compare the digests, and repair at most one node."""

import asyncio
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress

import structlog
from msgspec.structs import replace

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.fsm import CHECK_KEY
from strongroom_cluster.replicas.agent import POLL_SECONDS, ReplicaAgent
from strongroom_cluster.replicas.decision import ReplicaState, break_tie, classify_replica, find_majority_digest
from strongroom_cluster.replicas.messages import (
    CheckFailed,
    CheckOutcome,
    DigestQuery,
    FileQuery,
    ReplicaReport,
    SendMessage,
)
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.replicas.results import ClusterCheckResult, ReplicaResult, read_result, store_result
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("strongroom.replicas")


class ClusterCheck:
    """A check of the nodes in `node_ids`. `reports` has the latest response of each one that still responds."""

    def __init__(
        self,
        replica: Replica,
        agent: ReplicaAgent,
        send: SendMessage,
        node_ids: Collection[str],
        now: Callable[[], float],
    ) -> None:
        self.index = 0
        self.reports = dict.fromkeys(sorted(node_ids), ReplicaReport())
        self.repair_target = ""
        self._replica = replica
        self._agent = agent
        self._send = send
        self._node_ids = sorted(node_ids)
        self._now = now
        self._previous = read_result(replica.barrier).nodes
        self._chunks: Iterator[bytes] | None = None

    async def run(self, *, checks_files: bool) -> ClusterCheckResult:
        """Run the check and store its result. Raises ClusterError or StorageError.

        With `checks_files`, each node first verifies its own files. No state is pinned for that time.
        """
        replica = self._replica
        own_checker = replica.checker if len(self._node_ids) == 1 else None
        if checks_files and own_checker is None:
            query = FileQuery(replica.machine.applied_index)
            await asyncio.gather(*(self._await_file_check(node_id, query) for node_id in self._node_ids))
        prefix, _, name = CHECK_KEY.decode().rpartition("/")
        with replica.barrier.view(prefix + "/").transaction() as tx:
            tx.put(name, b"")
        try:
            self.index = await tx.commit()
            if own_checker is not None:
                self._agent.release_state()
                await own_checker.check()
                return await self._store_own_result()
            return await self._compare()
        finally:
            self._agent.release_state()

    def read_chunk(self, peer: str, index: int) -> bytes:
        """Return the next chunk of this node's state for the node under repair. Raises CheckFailed or StoreCorrupt."""
        if (peer, index) != (self.repair_target, self.index):
            raise CheckFailed("this node is not being repaired")
        self._chunks = self._chunks or self._agent.open_stream(index)
        return next(self._chunks, b"")

    async def _await_file_check(self, node_id: str, query: FileQuery) -> None:
        with suppress(ClusterError):  # the node is unreachable
            while (await self._query_node(node_id, query)).is_repairing:
                pass

    async def _store_own_result(self) -> ClusterCheckResult:
        replica = self._replica
        self.reports[replica.node_id] = ReplicaReport(
            record_count=replica.backend.count_records(),
            unreadable_count=len(replica.barrier.unreadable.list_keys()),
            file_problems=self._agent.describe_file_problems(),
            file_repairs="; ".join(self._agent.file_repairs),
        )
        self._agent.checked_index = self.index
        result = self._build_result({replica.node_id: ReplicaState.MATCH})
        await store_result(replica.barrier, result)
        self._agent.file_repairs.clear()
        return result

    async def _compare(self) -> ClusterCheckResult:
        own_id = self._replica.node_id
        while any(report.digest is None for report in self.reports.values()):
            await self._poll(self.reports)
        digests = {node_id: report.digest for node_id, report in self.reports.items() if report.digest is not None}
        agreed_digest = await self._find_agreed_digest(digests)
        states = {node_id: classify_replica(node_id, digests, agreed_digest) for node_id in self._node_ids}
        result = self._build_result(states)
        if {ReplicaState.CORRUPT, ReplicaState.DISPUTED} & set(states.values()):
            _log.error("replicas differ", index=self.index, nodes=",".join(f"{k}:{v}" for k, v in states.items()))
        await store_result(self._replica.barrier, result)
        self.repair_target = self._choose_repair_target(states)
        has_match = ReplicaState.MATCH in states.values()
        for node_id in sorted(digests, key=lambda each: each == own_id):  # its own quarantine cancels this task
            outcome = CheckOutcome(self.index, states[node_id], agreed_digest, node_id == self.repair_target, has_match)
            try:
                await self._send(node_id, outcome)
            except ClusterError:
                self.reports.pop(node_id, None)
        if self.repair_target:
            await self._await_repair(result)
        return result

    async def _poll(self, node_ids: Collection[str]) -> None:
        """Query the nodes, which also keeps their states pinned."""

        async def query(node_id: str) -> None:
            try:
                self.reports[node_id] = await self._query_node(node_id, DigestQuery(self.index))
            except ClusterError as error:
                _log.debug("node left out of the check", node_id=node_id, reason=str(error))
                self.reports.pop(node_id, None)

        await asyncio.gather(*map(query, node_ids))

    async def _query_node(self, node_id: str, query: FileQuery | DigestQuery) -> ReplicaReport:
        with suppress(ClusterError):  # a change of leader aborts the requests to the previous one, so retry once
            return await self._send(node_id, query)
        return await self._send(node_id, query)

    async def _find_agreed_digest(self, digests: dict[str, bytes]) -> bytes | None:
        source = self._replica.load_from_database
        if source is None:
            return find_majority_digest(digests, self._replica.log.members.voters)
        if majority_digest := find_majority_digest(digests, digests):  # a database's nodes have no quorum
            return majority_digest
        task = asyncio.create_task(self._agent.repairer.hash_copy(source, self.index), name="database digest")
        try:
            while (await asyncio.wait([task], timeout=POLL_SECONDS))[1]:
                await self._poll(self.reports)
            return break_tie(digests, task.result())
        except (ClusterError, StorageError, OSError) as error:
            _log.warning("cannot compare the local copies with the database", reason=str(error))
            return None
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    def _build_result(self, states: dict[str, ReplicaState]) -> ClusterCheckResult:
        now = self._now()
        nodes = {}
        has_match = ReplicaState.MATCH in states.values()
        for node_id, state in states.items():
            previous = self._previous.get(node_id, ReplicaResult())
            report = self.reports.get(node_id, ReplicaReport())
            is_match = state is ReplicaState.MATCH and not report.file_problems
            is_repaired = report.file_repairs or (is_match and previous.state is ReplicaState.CORRUPT)
            awaits_repair = state is ReplicaState.CORRUPT and has_match  # an error would end the CLI's wait for it
            nodes[node_id] = ReplicaResult(
                state=ReplicaState.CORRUPT if report.file_problems else state,
                record_count=report.record_count,
                unreadable_count=report.unreadable_count,
                verified_at=now if is_match else previous.verified_at,
                repaired_at=now if is_repaired else previous.repaired_at,
                error="" if awaits_repair else report.file_problems,
                repaired=report.file_repairs,
            )
        unreadable_keys = self._replica.barrier.unreadable.list_keys()
        return ClusterCheckResult(index=self.index, time=now, nodes=nodes, unreadable_keys=unreadable_keys)

    def _choose_repair_target(self, states: dict[str, ReplicaState]) -> str:
        """Return a node that two checks in a row have found corrupt, or "". A node whose repair has failed is last."""
        own_id = self._replica.node_id
        if states[own_id] is not ReplicaState.MATCH:
            is_alone = states[own_id] is ReplicaState.CORRUPT and ReplicaState.MATCH not in states.values()
            return own_id if is_alone else ""
        candidates = [
            node_id
            for node_id, report in self.reports.items()
            if states[node_id] is ReplicaState.CORRUPT and report.is_repairable
        ]
        return min(candidates, key=lambda each: bool(self._previous.get(each, ReplicaResult()).error), default="")

    async def _await_repair(self, result: ClusterCheckResult) -> None:
        target = self.repair_target
        while target in self.reports:
            await self._poll({target, self._replica.node_id})
            report = self.reports.get(target, ReplicaReport())
            if not report.is_repairing:
                if report.repair_error:
                    result.nodes[target] = replace(result.nodes[target], error=report.repair_error)
                    await store_result(self._replica.barrier, result)
                return
