"""Builds the initial state of a cluster on a temporary core that no client or peer can reach.

The result is a list of encrypted records, which the node commits in one write. A cluster is therefore either empty or
completely configured, and its storage never holds the root token.
"""

import asyncio
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from strongroom_cluster.raft.store import RaftStore, open_raft_store
from strongroom_cluster.store import open_store
from strongroom_cluster.traces import REQUEST_TAG_PREFIX
from strongroom_node.assembly import create_core
from strongroom_node.audit.manager import AuditManager
from strongroom_node.config.initialize.stanza import SelfInitRequest
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.core.ceremonies.bodies import InitBody
from strongroom_node.core.ceremonies.seal_manager import SealReason
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.server.self_init.administrators import explain_lockout
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.server.self_init.requests import RequestFailed, run_requests, send_request
from strongroom_node.storages.raft import create_raft_member
from strongroom_storage.entry import FLAGS_OFFSET, RESERVED_PREFIX, TRANSACTION_BYTES_MAX
from strongroom_storage.log import Operation

STAGING_DIRECTORY: Final = "initialize"
"""The storage subdirectory that holds the temporary core's audit spool and, with Raft, its encrypted store."""

AUDIT_TIMEOUT_SECONDS: Final = 10.0
"""How long the audit devices may take to receive the records: enough for a few attempts to connect."""

_POLL_INTERVAL_SECONDS: Final = 0.02
_SCAN_BATCH_RECORDS: Final = 1024


class _IsolatedMember(ClusterMember):
    """A Raft cluster that accepts settings below `sys/storage/raft`, but opens no port and takes no snapshot."""

    async def on_unsealed(self) -> None:
        """Do nothing: `bootstrap` has started the log."""

    async def on_became_active(self) -> None:
        """Do nothing: the real node creates the cluster CA and its own node record."""

    def get_loops_while_unsealed(self) -> Mapping[str, Loop]:
        """Return no loops."""
        return {}

    get_loops_while_active = get_loops_while_unsealed


async def stage_records(node: Core, requests: Sequence[SelfInitRequest], evaluator: ValueEvaluator) -> list[Operation]:
    """Run the requests on a temporary core with the seal and settings of `node`, and return its records.

    The node continues that core's audit hash chains, even if it is killed right after it commits the records.
    Raises ConfigInvalid, OSError, or a RequestError if the seal fails before the first request.
    """
    remove_staging_directory(node)
    core = _create_temporary_core(node)
    try:
        await core.start()
        await _configure_core(core, requests, evaluator)
        await core.seal_manager.seal(SealReason.INITIALIZED)  # stops all writers
        records = _read_records(core)
    finally:
        await core.stop()
        remove_staging_directory(node)
    size = sum(len(key) + len(payload or b"") for key, payload in records)
    if size > TRANSACTION_BYTES_MAX:
        raise ConfigInvalid(
            f"{requests[0].location}: the initialize requests store {size} bytes, and the limit is"
            f" {TRANSACTION_BYTES_MAX}; write large data after initialization"
        )
    node.audit_manager.spool.adopt_chains(core.audit_manager.spool.heads)
    return records


def remove_staging_directory(node: Core) -> None:
    """Delete the files of a temporary core, including any that a killed process left behind."""
    if (directory := _get_staging_directory(node)) is not None:
        shutil.rmtree(directory, ignore_errors=True)


def _get_staging_directory(node: Core) -> Path | None:
    directory = node.config.data_directory
    return None if directory is None else directory / STAGING_DIRECTORY


def _create_temporary_core(node: Core) -> Core:
    directory = _get_staging_directory(node)
    create = partial(
        create_core,
        seal=node.seal_manager.key_store.seal,
        config=replace(node.config, data_directory=directory),
        host=HostServices(audit_restrictions=node.audit_manager.restrictions),
    )
    if isinstance(node.store, RaftStore) and directory is not None:
        store = open_raft_store(directory, node.store.settings)
        return create(store, create_backend=partial(create_raft_member, store, member_type=_IsolatedMember))
    return create(open_store(None))


async def _configure_core(core: Core, requests: Sequence[SelfInitRequest], evaluator: ValueEvaluator) -> None:
    """Initialize a core without recovery keys, run the requests, and revoke the root token."""
    init_response = await core.seal_manager.initialize(InitBody())
    root_token = init_response["root_token"]
    if not root_token:
        raise Unavailable("no root token could be created")
    location = requests[0].location
    try:
        await core.audit_manager.declared.apply()
    except BadRequest as error:
        raise ConfigInvalid(str(error)) from error
    results = await run_requests(core, requests, evaluator, root_token, is_strict=True)
    with suppress(RequestFailed):  # a request may have revoked it already
        await send_request(core, {"operation": "update", "path": "auth/token/revoke-self", "token": root_token})
    components = core.components
    if core.seal_manager.is_sealed or components.tokens.lookup(root_token) is not None:
        raise ConfigInvalid(f"{location}: the root token could not be revoked after the initialize requests")
    if reason := await explain_lockout(components, results.tokens, is_known=results.is_known):
        raise ConfigInvalid(f"{location}: {reason}")
    if undelivered := await _wait_for_audit_devices(core.audit_manager):
        raise ConfigInvalid(f"{location}: the initialize requests could not be audited: {undelivered}")


async def _wait_for_audit_devices(manager: AuditManager) -> str:
    """Wait until every device has all records, before the spool is deleted. Return the failures as text, or ""."""
    deadline = asyncio.get_running_loop().time() + AUDIT_TIMEOUT_SECONDS
    spool_end = manager.spool.end
    while True:
        pending = dict.fromkeys(manager.table.all(), "")
        for delivery in manager.deliveries:
            pending[delivery.path] = delivery.last_error
            if delivery.position >= spool_end:
                del pending[delivery.path]
        if not pending or asyncio.get_running_loop().time() >= deadline:
            return "; ".join(f"device {path}: {reason or 'no response'}" for path, reason in pending.items())
        await asyncio.sleep(_POLL_INTERVAL_SECONDS)


def _read_records(core: Core) -> list[Operation]:
    """Return a core's records as write operations.

    Internal (reserved) keys are omitted, because they describe only the temporary core's log.
    """
    read_batch = core.store.barrier.backend.scan_records(RESERVED_PREFIX)
    records: list[Operation] = []
    while batch := read_batch(_SCAN_BATCH_RECORDS):
        records += [
            (key, record[FLAGS_OFFSET:])
            for key, record in batch
            if not key.startswith((RESERVED_PREFIX, REQUEST_TAG_PREFIX))
        ]
    return records
