"""Lets another node initialize the cluster from its `initialize` stanzas, if this node has none.

See docs/design/seals.md#self-initialization.
"""

import asyncio
import os
from pathlib import Path
from typing import Any, Final

import msgspec
import structlog

from strongroom_client.common.paths import path_exists
from strongroom_node.ha.join.bootstrap_election import BootstrapElection, NodeState, is_deferral_requested
from strongroom_node.runtime.core import Core
from strongroom_node.server.self_init.polling import REPORT_FIELD, poll_nodes, read_storage_state, select_poll_interval
from strongroom_storage.crypto.entropy import random_uuid

DEFERRAL_FILE: Final = "awaiting-initialize"
"""Exists from this node's deferral until it has joined, because the other node may initialize during a restart."""

_log = structlog.get_logger("server")


class SelfInitFollower:
    """An uninitialized Raft node without stanzas. It accepts `sys/init` until it has deferred to a node with them."""

    def __init__(self, core: Core, directory: Path) -> None:
        self._core = core
        self._file = directory / DEFERRAL_FILE
        self._election = BootstrapElection(core.cluster.node_id, random_uuid(), has_stanzas=False)
        self._has_deferred = False
        if path_exists(self._file):
            self._publish_deferral()

    async def run(self) -> None:
        """Take part in the bootstrap election, without being a candidate, until this node has keys."""
        key_store = self._core.seal_manager.key_store
        while not key_store.is_initialized:
            poll_results = await poll_nodes(self._core.config.retry_join, self._election.incarnation)
            self._election.decide(read_storage_state(self._core), poll_results)
            if not self._has_deferred and is_deferral_requested(poll_results):
                await key_store.run_exclusive(self._defer)  # sys/init holds the same lock
            await asyncio.sleep(select_poll_interval(self._core.config.retry_join))
        self._file.unlink(missing_ok=True)

    async def _defer(self) -> None:
        if read_storage_state(self._core) is NodeState.EMPTY:
            await asyncio.to_thread(_create_durably, self._file)
            self._publish_deferral()
            _log.info("another node will initialize the cluster from its configuration")

    def _publish_deferral(self) -> None:
        self._has_deferred = True
        self._core.seal_manager.describe_self_init = self._build_status_fields

    def _build_status_fields(self) -> dict[str, Any]:
        warning = (
            "Waiting for a node with initialize stanzas to initialize the cluster. If no node has them any more, delete"
            f" {DEFERRAL_FILE} in this node's storage directory and restart it"
        )
        report = self._election.build_report(read_storage_state(self._core))
        return {REPORT_FIELD: msgspec.to_builtins(report), "warnings": [warning]}


def _create_durably(file: Path) -> None:
    file.touch(mode=0o600)
    descriptor = os.open(file.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
