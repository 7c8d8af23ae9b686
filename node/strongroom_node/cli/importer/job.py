"""An import job: its preflight checks, its rounds, and the final comparison."""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import ImportContext
from strongroom_node.cli.importer.decision import CHANGE_STATUSES, PROBLEM_STATUSES, Status
from strongroom_node.cli.importer.discovery import run_round
from strongroom_node.cli.importer.report import build_report
from strongroom_node.cli.importer.rounds import Mode, Outcome, Round
from strongroom_node.cli.importer.servers import ImportFailed, ItemFailed, ReadOnlyServer, TargetServer
from strongroom_node.cli.importer.state import ImportState
from strongroom_node.cli.progress import ProgressLine


async def _check_namespace(source: ReadOnlyServer) -> None:
    """Reject -from-namespace if the source does not support namespaces.

    Such a server ignores the namespace header, so it would return all its data.
    """
    if source.namespace in {"", "root"}:
        return
    try:
        await source.list_names("sys/namespaces/")
    except ItemFailed as error:
        if error.is_unsupported:
            raise ImportFailed(f"the source does not have the namespace {source.namespace} ({error})") from error


class ImportJob:
    """An import between two servers. Its methods raise ImportFailed, and OSError for the state file."""

    def __init__(
        self,
        source: ReadOnlyServer,
        target: TargetServer,
        cluster_ids: list[str],
        target_capabilities: Body,
        state: ImportState,
    ) -> None:
        self.state = state
        self._source, self._target = source, target
        self._cluster_ids = cluster_ids
        self._target_capabilities = target_capabilities
        self._changes: Counter[tuple[str, Status]] = Counter()
        self._copied_digests: dict[tuple[str, int, int], bytes] = {}
        self._failures: dict[str, Outcome] = {}

    @classmethod
    async def connect(cls, source: ReadOnlyServer, target: TargetServer, state_path: str) -> ImportJob:
        """Read both cluster IDs before sending any token, and check that the target allows an import."""
        cluster_ids = [await source.read_cluster_id(), await target.read_cluster_id()]
        if cluster_ids[0] == cluster_ids[1] and source.namespace == target.namespace:
            raise ImportFailed(f"{source.address} and {target.address} are the same cluster; check -from and -address")
        await _check_namespace(source)
        try:
            target_capabilities = await target.read("sys/import")
        except ItemFailed as error:
            raise ImportFailed(f"{error}. The target must be a Strongroom server, and its token needs sudo") from error
        if target_capabilities is None:
            raise ImportFailed(f"the target {target.address} does not have sys/import")
        key = bytes.fromhex(target_capabilities["fingerprint_key"])
        return cls(
            source,
            target,
            cluster_ids,
            target_capabilities,
            ImportState(state_path, f"{cluster_ids[0]}/{source.namespace}", key),
        )

    async def compare(self, mode: Mode, progress: ProgressLine) -> Body:
        """Compare both servers without writing, and return the report. An item whose write failed shows that error."""
        context, import_round = await self._run(mode, progress)
        outcomes = {
            path: self._failures.get(path, outcome) if outcome.status in CHANGE_STATUSES else outcome
            for path, outcome in import_round.outcomes.items()
        }
        return build_report(import_round.totals, outcomes, context.omissions, self._target.warnings, self._changes)

    async def copy(self, progress: ProgressLine) -> tuple[int, int]:
        """Run one round of copying, and return the numbers of changes and of problems."""
        outcomes = (await self._run(Mode.COPY, progress))[1].outcomes
        changes = [(outcome.kind, outcome.status) for outcome in outcomes.values() if outcome.status in CHANGE_STATUSES]
        self._changes.update(changes)
        self._failures = {path: outcome for path, outcome in outcomes.items() if outcome.status is Status.FAILED}
        return len(changes), sum(outcome.status in PROBLEM_STATUSES for outcome in outcomes.values())

    async def follow(
        self,
        stop: asyncio.Event,
        interval_seconds: float,
        progress: ProgressLine,
        *,
        log: Callable[[str], None],
        refresh_token: Callable[[], None],
    ) -> None:
        """Copy in rounds until `stop` is set. `refresh_token` runs before each round; a round that fails is logged."""
        while not stop.is_set():
            try:
                refresh_token()
                changes, problems = await self.copy(progress)
                log(f"{changes:,} changes copied, {problems:,} problems")
            except ImportFailed as error:
                log(f"round failed and will be retried: {error}")
            with suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), interval_seconds)
        refresh_token()

    async def _run(self, mode: Mode, progress: ProgressLine) -> tuple[ImportContext, Round]:
        progress.show_elapsed_time("Reading the mounts")
        # Check the cluster IDs again, because a cutover may have pointed a DNS name or a load balancer at another
        # cluster. A token would then be sent to the wrong cluster.
        for server, cluster_id in zip((self._source, self._target), self._cluster_ids, strict=True):
            if await server.read_cluster_id() != cluster_id:
                raise ImportFailed(f"{server.address} no longer points to the {server.label} cluster")
        context = ImportContext(self._source, self._target, self._target_capabilities, self._copied_digests)
        import_round = Round(self.state, mode, progress)
        await run_round(context, import_round)
        return context, import_round
