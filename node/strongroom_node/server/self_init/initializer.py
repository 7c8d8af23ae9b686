"""Initializes an empty node from its configuration, once it is certain that no cluster exists."""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final

import msgspec
import structlog

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.ha.join.bootstrap_election import BootstrapElection, NodeState
from strongroom_node.ha.log_limiter import LogLimiter
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.errors import RequestError, Unavailable
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.server.self_init.polling import (
    REPORT_FIELD,
    check_stanzas,
    poll_nodes,
    read_storage_state,
    select_poll_interval,
)
from strongroom_node.server.self_init.staging import remove_staging_directory, stage_records
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.errors import StorageError
from strongroom_storage.log import Operation

_NOTHING_STORED: Final = "nothing was stored: correct the configuration of every node, and start this one again"
STARTUP_SECONDS_MAX: Final = 30
"""How long the nodes of a correct configuration may take to start and find each other. A longer wait is a warning."""

_log = structlog.get_logger("server")


class SelfInitializer:
    """The initialization of one uninitialized node. Once this object exists, the node rejects `sys/init`."""

    def __init__(self, core: Core, config: ServerConfig, evaluator: ValueEvaluator) -> None:
        self._core = core
        self._config = config
        self._evaluator = evaluator
        self._key_store = core.seal_manager.key_store
        self._election = BootstrapElection(
            core.cluster.node_id, random_uuid(), is_non_voter=core.config.joins_as_non_voter
        )
        self._records: list[Operation] | None = None
        self._waiting_reason = ""
        self._log_limiter = LogLimiter(time.monotonic)
        core.seal_manager.describe_self_init = self._build_status_fields

    async def run(self, on_failure: Callable[[str], None]) -> None:
        """Initialize the cluster if this node is elected to, or else wait to join. `on_failure` must stop the node."""
        remove_staging_directory(self._core)
        try:
            if await self._wait_for_election():
                await self._initialize_until_done()
                await self._core.seal_manager.auto_unsealer.start()
        except ConfigInvalid as error:  # raised only before the commit
            on_failure(f"{error} ({_NOTHING_STORED})")
        except (StorageError, OSError) as error:
            on_failure(str(error))
        except Exception as error:  # noqa: BLE001 -- otherwise the task supervisor reruns the requests every second
            on_failure(f"unexpected {type(error).__name__}")
        else:
            self._core.seal_manager.describe_self_init = None  # lets passwords and responses be garbage collected

    def _build_status_fields(self) -> dict[str, Any]:
        report = msgspec.to_builtins(self._election.build_report(read_storage_state(self._core)))
        return {
            REPORT_FIELD: report,
            "warnings": [f"Waiting to initialize: {self._waiting_reason}"] if self._waiting_reason else [],
        }

    async def _wait_for_election(self) -> bool:
        """Return True once this node is elected to initialize, or False once it has joined. Only Raft storage waits."""
        if not isinstance(self._core.store, RaftStore):
            return True
        start_time = time.monotonic()
        while not self._key_store.is_initialized:
            poll_results = await poll_nodes(self._core.config.retry_join, self._election.incarnation)
            decision = self._election.decide(read_storage_state(self._core), poll_results)
            if decision.is_bootstrap_node:
                return True
            if decision.reason and not self._key_store.is_initialized:
                is_starting = time.monotonic() - start_time < STARTUP_SECONDS_MAX
                await self._wait_to_retry(decision.reason, is_expected=is_starting)
        return False

    async def _wait_to_retry(self, reason: str, *, is_expected: bool = False) -> None:
        if not is_expected:
            self._log_limiter.log(_log.warning, "waiting to initialize", reason=reason)
        elif not self._waiting_reason:
            _log.info("waiting to initialize", reason="the nodes are starting")
        self._waiting_reason = reason
        await asyncio.sleep(select_poll_interval(self._core.config.retry_join))

    async def _initialize_until_done(self) -> None:
        while not self._key_store.is_initialized:
            try:
                await self._initialize()
            except (RequestError, StorageError, ClusterError) as error:
                if not self._key_store.is_initialized:
                    await self._wait_to_retry(str(error) or type(error).__name__)

    async def _initialize(self) -> None:
        """Run the requests of the `initialize` stanzas, and commit the storage records that they produce.

        A retry commits the same records, so an earlier write with an unknown outcome cannot leave two sets of keys.
        """
        core = self._core
        if self._records is None:
            # Become the leader first, because the storage may be initialized already: by another node of a shared
            # database, or by an unapplied entry of a non-empty Raft log.
            if not isinstance(core.store, RaftStore) or read_storage_state(self._core) is NodeState.CLAIMED:
                await self._key_store.run_exclusive(self._make_log_writable)
            if self._key_store.is_initialized:
                return
            check_stanzas(self._config, self._evaluator)
            self._waiting_reason = "this node is running the initialize requests"
            _log.info("running the initialize requests", requests=len(self._config.initialize))
            self._records = await stage_records(core, self._config.initialize, self._evaluator)
        await self._key_store.run_exclusive(self._commit_records)

    async def _make_log_writable(self) -> None:
        """Bootstrap the log."""
        cluster = self._core.cluster
        if self._core.seal_manager.is_initialized:
            raise Unavailable("this node has started to join a cluster")
        await cluster.bootstrap()

    async def _commit_records(self) -> None:
        await self._make_log_writable()
        if not self._core.store.barrier.is_format_readable(LATEST_FORMAT):  # the staged records use it
            raise Unavailable("a node of an older version uses this storage: stop it or upgrade it")
        await self._core.store.barrier.import_records(self._records or ())
        _log.info("initialized from the configuration; create recovery keys with sys/rotate/recovery/init")
