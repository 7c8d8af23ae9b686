"""`sys/takeover`: the report of `operator takeover`, and activation of the cluster.

A takeover creates a cluster from a Vault or OpenBao backup. Until that cluster is activated, it is on hold, which means
that it does not modify external systems.
"""

from itertools import chain
from typing import TYPE_CHECKING, Any, Final

import structlog

from strongroom_node.core.denied_objects import find_denied_paths
from strongroom_node.expiration.tasks import HOLD_RECHECK_SECONDS
from strongroom_node.policy.query import Query
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import MountPath
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.sites.object_names import list_named_paths

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_log = structlog.get_logger("core")

_SECTIONS_WITH_PATHS: Final = (
    "omitted",
    "changed",
    "later_changes",
    "missing_keys",
    "rotated_credentials",
    "unrevoked_leases",
)

_RENAME_ARROW: Final = " -> "
"""Separates the former and the new path in an entry of a recovery's `credentials`."""


async def read_takeover(engine: SystemEngine, request: Request) -> Response:
    """Return the state and the report, except the paths that the caller's policies deny.

    Raises NotFound if no takeover created this cluster.
    """
    hold = engine.components.takeover_hold
    state = hold.get_state()
    if state is None:
        raise NotFound
    report = hold.read_report()
    warnings = await hide_denied_paths(engine, request, report)
    return Response(
        data={
            "state": "active" if state.activated_at else "held",
            "converted_at": format_rfc3339(int(state.converted_at)),
            "activated_at": format_rfc3339(int(state.activated_at)) if state.activated_at else None,
            "activated_mounts": sorted(state.activated_mounts.values()),
            "trial_mounts": sorted(state.trial_mounts.values()),
            **report,
        },
        warnings=warnings,
    )


async def hide_denied_paths(engine: SystemEngine, request: Request, report: dict[str, Any]) -> list[str]:
    """Remove the paths that the caller's policies deny from a report, and return the warnings for the caller."""
    if (await engine.components.authorizers.load(request)).is_root:
        return []
    sections = {name: report[name] for name in _SECTIONS_WITH_PATHS if name in report}
    credentials = report.get("credentials") or {}
    paths = chain(
        (path for entries in sections.values() for entry in entries for path in list_named_paths(entry["path"])),
        (path for entries in credentials.values() for entry in entries for path in entry.split(_RENAME_ARROW)),
    )
    denied = await find_denied_paths(engine.components.descendants, request, paths)
    for name, entries in credentials.items():
        credentials[name] = [entry for entry in entries if denied.isdisjoint(entry.split(_RENAME_ARROW))]
    for name, entries in sections.items():
        report[name] = [entry for entry in entries if denied.isdisjoint(list_named_paths(entry["path"]))]
    return [f"{len(denied)} path(s) are not shown, because the token's policies deny them"] if denied else []


async def activate_cluster(engine: SystemEngine, _request: Request) -> None:
    """End the hold, and start the revocations and tasks that have waited in any namespace."""
    hold = engine.components.takeover_hold
    await hold.activate(engine.components.now())
    if (state := hold.get_state()) is not None:
        _log.info(f"cluster activated after a {state.origin}")
    await _resume_paused_work(engine)


async def activate_mount(engine: SystemEngine, request: Request) -> None:
    """End the hold of one mount, and start its revocations and tasks."""
    mount, path = _find_mount(engine, request)
    await engine.components.takeover_hold.activate_mount(mount, path)
    _log.info("mount activated", path=path)
    await _resume_paused_work(engine)


async def start_trial(engine: SystemEngine, request: Request) -> None:
    """Let the external plugin of a mount on hold serve reads and logins."""
    authorizer = await engine.components.authorizers.load(request)
    activation = Query((Operation.UPDATE,), f"sys/takeover/activate/{request.get('mount')}")
    await authorizer.require_equivalents(request, [activation], needs_grants=False)
    mount, path = _find_mount(engine, request)
    if not mount.is_external:
        raise BadRequest(f"{path} has no external plugin; a built-in engine issues new credentials on hold anyway")
    await engine.components.takeover_hold.start_trial(mount, path)
    _log.info("plugin trial started", path=path)


def _find_mount(engine: SystemEngine, request: Request) -> tuple[Mount, str]:
    """Return the mount that a request names, and its path including the namespace."""
    path = request.get("mount", "") + "/"
    descendants = engine.components.descendants
    namespace_id, relative_path = descendants.locate(path)
    mount = descendants.open(namespace_id).mounts.all().get(relative_path)
    if mount is None:
        raise BadRequest(f'no mount has the path "{path}"')
    if relative_path == "sys/":
        raise BadRequest("secret sync and webhooks start only with the whole cluster: run `operator activate`")
    return mount, path


async def _resume_paused_work(engine: SystemEngine) -> None:
    engine.components.expiration.wake()
    # The ledger records when each namespace next has work. Work that the hold postponed becomes due now.
    await engine.core.namespaces.ledger.advance_due_times(HOLD_RECHECK_SECONDS)


_MOUNT_FIELDS: Final = {"mount": MountPath("Path of the mount, with its namespace and, for an auth method, `auth/`.")}
_CLUSTER_ACTIVATION: Final = Equivalent(Operation.UPDATE, "takeover/activate")

PATHS = (
    Path(
        "takeover",
        read=read_takeover,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show whether a takeover, a recovery or a restore is on hold, and its report.",
    ),
    Path(
        "takeover/activate",
        update=activate_cluster,
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        reaches=Reach.OWN_OBJECTS,
        help="End the cluster's hold, allowing changes to external systems. This cannot be undone.",
    ),
    Path(
        "takeover/activate/{mount+}",
        fields=_MOUNT_FIELDS,
        update=activate_mount,
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        reaches=(_CLUSTER_ACTIVATION,),
        help="End the hold of one mount. This cannot be undone, and no catch-up is possible afterwards.",
        title="Activate one mount",
    ),
    Path(
        "takeover/try/{mount+}",
        fields=_MOUNT_FIELDS,
        update=start_trial,
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        # A plugin may rotate passwords when it starts, which the hold exists to prevent.
        reaches=(_CLUSTER_ACTIVATION, Reach.CHECKED_BY_HANDLER),
        help="Let the external plugin of a mount on hold start, and serve reads and logins.",
        title="Try a plugin",
    ),
)
