"""`sys/takeover/catch-up`: replace the state of a cluster on hold with the conversion of a newer snapshot.

A child process builds the new state, and the mechanism of a restore installs it on all nodes or on none.
"""

from contextlib import nullcontext
from pathlib import Path as FilePath
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_cluster.formats import find_latest_format
from strongroom_node.backup.snapshots.restorer import RebuildJob
from strongroom_node.ha.catch_up.ledger import CatchUpSource
from strongroom_node.ha.catch_up.process import CatchUpResult, CatchUpTask, NodeSettings, run_conversion
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Handler, Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.takeover import hide_denied_paths
from strongroom_node.tokens.record import encode_entry

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_WRITES_PATH: Final = "sys/takeover/writes/"
_WRITES_REASON: Final = (
    "a client or a plugin on trial has written here, or used a credential whose uses are limited, and the catch-up"
    " would discard that: repeat the writes on the source (the audit log lists a client's), or accept their loss"
)
_SECOND_REVOCATION_CAUSE: Final = "its creation was interrupted, and it is revoked once more later"
_TOKENS_WARNING: Final = (
    "a catch-up discards the tokens that this cluster has issued, except the caller's, and its renewals of tokens;"
    " certificates, identity tokens and cloud access tokens that it has issued stay valid until they expire"
)


class _CatchUp:
    """One catch-up, or its plan."""

    def __init__(self, engine: SystemEngine, request: Request, *, is_plan: bool) -> None:
        self._engine = engine
        self._components = engine.components
        self._ledger = engine.components.takeover_hold.catch_up
        self._request = request
        self._is_plan = is_plan
        self.response = Response()

    def require_source(self) -> CatchUpSource:
        """Return the source's keys. Raises BadRequest with the reason why no catch-up is possible."""
        state = self._components.takeover_hold.get_state()
        if state is None or state.activated_at:
            raise BadRequest("cannot catch up: this cluster is not on hold after a takeover")
        if state.activated_mounts:
            paths = ", ".join(sorted(state.activated_mounts.values()))
            raise BadRequest(f"cannot catch up: activated mounts may have changed their external systems: {paths}")
        if (source := self._ledger.read_source()) is None:
            raise BadRequest("cannot catch up: this cluster was not created by a takeover of a Raft snapshot")
        return source

    async def build_state(self, job: RebuildJob) -> FilePath | None:
        """Convert the upload, and return the new state's directory if it is to be installed."""
        task = self._create_task(job)
        result = await run_conversion(task, job.require_wanted)
        if result.error:
            raise BadRequest(f"{result.error}; nothing was changed")
        own_leases = self._list_own_leases()
        data = await self._prepare_response(result, task.source, len(own_leases))
        if not data["applied"]:
            return None
        if causes := await self._revoke_leases(own_leases):
            unrevoked_leases = [(namespace_id, lease_id) for namespace_id, lease_id in own_leases if lease_id in causes]
            await self._move_unrevoked_leases(replace(task, unrevoked_leases=unrevoked_leases), job, causes)
            data["queued_revocations"] = len(causes)
        return FilePath(result.state_directory)

    def _create_task(self, job: RebuildJob) -> CatchUpTask:
        components, config = self._components, self._components.config
        source = self.require_source()
        scalars = config.sanitized | {
            "default_lease_ttl": config.default_lease_ttl,
            "max_lease_ttl": config.max_lease_ttl,
            "api_addr": config.api_addr,
        }
        devices = [
            (stanza.path, stanza.type, dict(stanza.sink_options), [*map(str, stanza.directories.allowed)])
            for stanza in self._engine.core.host.audit_restrictions.declared
        ]
        return CatchUpTask(
            upload_file=str(job.upload_file),
            live_directory=str(job.live_directory),
            scratch_directory=str(job.scratch_directory),
            index=job.log_index,
            now=components.now(),
            root_key=components.barrier.keys.root_key(),
            source=source,
            settings=NodeSettings(scalars, config.storage_type, config.user_lockout, devices),
            token=self._encode_own_token(),
            storage_format=find_latest_format(components.barrier.is_format_readable),
        )

    def _encode_own_token(self) -> bytes:
        """Return the caller's token entry if this cluster issued it. Only the snapshot decides about the source's."""
        entry = self._request.auth if self._request.inline_entry is None else None  # that ends with its request
        if entry is not None and entry.type != "batch":
            entry = self._components.tokens.get_stored(entry.key) if entry.key else None
        if entry is None or entry.is_carried:
            return b""
        entity = self._components.identity.get_entity(entry.entity_id) if entry.entity_id else None
        if entity is not None and not entity.is_carried:
            entry = replace(entry, entity_id="")  # no snapshot has this entity
        return encode_entry(entry)

    def _list_own_leases(self) -> list[tuple[str, str]]:
        namespaces = self._engine.core.namespaces
        return [
            (namespace_id, lease_id)
            for namespace_id, lease_id in self._ledger.list_leases()
            if namespaces.store.find_by_id(namespace_id) is not None
            and namespaces.open(namespace_id).components.leases.get_stored(lease_id) is not None
        ]

    async def _revoke_leases(self, leases: list[tuple[str, str]]) -> dict[str, str]:
        """Revoke the credentials that were issued on hold. Return why each remaining lease remains, by its ID."""
        causes: dict[str, str] = {}
        system_errors: dict[tuple[str, str], str] = {}
        for namespace_id, lease_id in leases:
            with self._engine.core.namespaces.keep_open(namespace_id) as runtime:
                store = runtime.components.leases
                if (lease := store.get_stored(lease_id)) is None:
                    continue
                system = lease.mount_accessor, lease.system
                if system not in system_errors:  # more attempts would prolong the cutover, and could lock an account
                    try:
                        await store.revoke(lease_id)
                    except (RequestError, OSError) as error:
                        system_errors[system] = str(error)
                if store.get_stored(lease_id) is not None:
                    causes[lease_id] = system_errors.get(system, _SECOND_REVOCATION_CAUSE)
        return causes

    async def _move_unrevoked_leases(self, task: CatchUpTask, job: RebuildJob, causes: dict[str, str]) -> None:
        """Leave the revocation to the new state, which has the source's current credentials. Raises Unavailable."""
        result = await run_conversion(task, job.require_wanted)
        if result.error:
            raise Unavailable(f"{result.error}; no data was replaced")
        if result.orphaned_lease_ids:
            lease_id = result.orphaned_lease_ids[0]
            raise Unavailable(
                f"the lease {lease_id} was issued on hold and cannot be revoked now ({causes[lease_id]}), and the"
                " snapshot lacks its mount: retry, or remove its credential by hand and use revoke-force."
                " No data was replaced"
            )

    async def _prepare_response(self, result: CatchUpResult, source: CatchUpSource, lease_count: int) -> dict[str, Any]:
        """Set the response, and return its data. It is `applied` if this is no plan and every omission is accepted."""
        report = result.report
        areas = self._ledger.list_written_areas()
        report["omitted"] += [{"path": _WRITES_PATH + area, "reason": _WRITES_REASON} for area in areas]
        unaccepted = {entry["path"] for entry in report["omitted"]} - set(result.accepted_omissions)
        is_applied = not self._is_plan and not unaccepted
        warnings = [_TOKENS_WARNING, *await hide_denied_paths(self._engine, self._request, report)]
        data: dict[str, Any] = {
            "applied": is_applied,
            "report": report,
            "unaccepted_omissions": [entry["path"] for entry in report["omitted"] if entry["path"] in unaccepted],
            "reused_records": result.reused_record_count,
            "own_leases": lease_count,
            "queued_revocations": 0,
            "authenticated": bool(source.unseal_key),
        }
        self.response = Response(data=data, warnings=warnings)
        return data


async def catch_up(engine: SystemEngine, request: Request) -> Response:
    """Convert a newer snapshot and install the result, unless an omission is not accepted."""
    return await _run_catch_up(engine, request, is_plan=False)


async def plan_catch_up(engine: SystemEngine, request: Request) -> Response:
    """Convert a newer snapshot and discard the result."""
    return await _run_catch_up(engine, request, is_plan=True)


async def _run_catch_up(engine: SystemEngine, request: Request, *, is_plan: bool) -> Response:
    snapshot_services = engine.core.cluster.snapshot_services
    if snapshot_services is None:
        raise BadRequest("cannot catch up: that needs Raft storage, or a database with ha_enabled")
    if request.upload is None:
        raise BadRequest("no snapshot provided: send it as the request body")
    restorer = snapshot_services.restorer
    restorer.require_active()
    run = _CatchUp(engine, request, is_plan=is_plan)
    run.require_source()  # before the body is read
    guard = nullcontext() if is_plan else engine.components.takeover_hold.catch_up.block_writes()
    await restorer.rebuild_state(request.upload, run.build_state, guard)
    return run.response


def _declare_path(pattern: str, handler: Handler, help_text: str) -> Path:
    return Path(
        pattern,
        update=handler,
        sudo=True,
        where=Where.LOCAL,
        on_secondary=OnSecondary.NO_REDIRECT,
        upload=True,
        streams=True,
        ui_hidden=True,
        reaches=(Equivalent(Operation.UPDATE, "storage/raft/snapshot"),),
        help=help_text,
        description=(
            "The request body is a Raft snapshot of the source, optionally after a line with a JSON list of the"
            " accepted omissions. `applied` in the response tells whether the cluster's data was replaced."
        ),
    )


PATHS = (
    _declare_path("takeover/catch-up", catch_up, "Bring a cluster on hold up to a newer snapshot of its source."),
    _declare_path("takeover/catch-up/plan", plan_catch_up, "Report what a catch-up would do."),
)
