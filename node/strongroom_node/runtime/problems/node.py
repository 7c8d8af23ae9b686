"""The problems that a node knows from its own state, and the part of them that it reveals without a token."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_cluster.formats import OLDER_RELEASE_REMEDY, PREVIOUS_RELEASE
from strongroom_cluster.health.conditions import EFFECTS, Condition, Severity
from strongroom_cluster.health.incidents import Incident
from strongroom_node.audit.delivery import DeviceDelivery
from strongroom_node.ha.peers.last_words import RecentRestarts
from strongroom_node.problems.declared import database, nodes, security
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem, clean_text, format_period
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.runtime.cluster.file import FileBackend
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems.seal_status import explain_seal

TYPES_BY_CONDITION: Final = {
    Condition.READS_FAILING.value: nodes.READS_FAILING,
    Condition.FORWARDING_FAILING.value: nodes.FORWARDING_FAILING,
    Condition.SITE_UNCONFIRMED.value: nodes.SITE_UNCONFIRMED,
    Condition.SLOW.value: nodes.NODE_SLOW,
    Condition.CLOCK_WRONG.value: nodes.CLOCK_WRONG,
    Condition.CERTIFICATE_INVALID.value: security.CERTIFICATE_INVALID,
    Condition.DESCRIPTORS_EXHAUSTED.value: nodes.DESCRIPTORS_EXHAUSTED,
    Condition.STORAGE_UNWRITABLE.value: nodes.STORAGE_UNWRITABLE,
    Condition.AUDIT_FAILING.value: security.AUDIT_FAILING,
    Condition.DISK_LOW.value: nodes.DISK_LOW,
    Condition.QUARANTINED.value: nodes.STORE_CORRUPT,
    Condition.DISK_FULL.value: nodes.DISK_FULL,
    Condition.DISK_HUNG.value: nodes.DISK_HUNG,
    Condition.CLUSTER_CONFLICT.value: nodes.CLUSTER_CONFLICT,
    Condition.DATABASE_DIVERGED.value: database.DATABASE_DIVERGED,
}

_TYPES_BY_INCIDENT: Final = {
    Incident.DISK_FULL: database.DATABASE_FULL,
    Incident.LOGIN_REJECTED: database.DATABASE_LOGIN_REJECTED,
    Incident.LEADER_SILENT: database.DATABASE_WRITES_UNCONFIRMED,
    Incident.ENTRIES_RESTORED: database.DATABASE_ENTRIES_RESTORED,
    Incident.LOG_INCOMPLETE: database.DATABASE_LOG_INCOMPLETE,
    Incident.LOG_REPAIRED: database.DATABASE_LOG_REPAIRED,
    Incident.SECOND_SERVER: database.DATABASE_SECOND_SERVER,
}

_TYPES_BY_OUTAGE_CAUSE: Final = {
    Incident.SPLIT.value: database.DATABASE_SPLIT,
    Incident.FORMER_PRIMARY.value: database.DATABASE_FORMER_PRIMARY,
}

CLEAN_RESTARTS_MIN: Final = 5
"""More than an upgrade, a rollback and another upgrade need."""

_CONDITIONS_THAT_FAIL_WRITES: Final = {
    name for name, each in EFFECTS.items() if each.severity >= Severity.REJECTING and each.can_read
} | {Condition.SLOW}
"""Those that an active node can have. A node that cannot read is not active."""


def report_conditions(
    conditions: Iterable[str], details: Mapping[str, str], node_id: str = "", directory: str = ""
) -> list[Problem]:
    """Return the problem of each condition. Failing reads are omitted beside a condition that explains them."""
    types = {name: TYPES_BY_CONDITION[name] for name in conditions if name in TYPES_BY_CONDITION}
    if any(each.code in nodes.READS_FAILING.causes for each in types.values()):
        types.pop(Condition.READS_FAILING, None)
    subjects = {Condition.STORAGE_UNWRITABLE.value: directory or "of the node"}
    return [
        each.report(details.get(name, ""), node=node_id, subject=subjects.get(name, "")) for name, each in types.items()
    ]


def check_conditions(core: Core) -> Iterator[Problem]:
    """Report the node's conditions with their causes, a drifting clock, and corrupt records."""
    conditions = core.store.conditions.read()
    directory = str(core.config.data_directory or "")
    skew_seconds = core.clock_monitor.measure_skew_seconds() or 0.0
    skew = f"it is {format_period(abs(skew_seconds))} {'ahead' if skew_seconds > 0 else 'behind'}"
    details: dict[str, str] = {
        Condition.AUDIT_FAILING: core.audit_manager.writer.failure_reason,
        Condition.SLOW: core.peer_exchange.participant.describe_slowness(core.cluster.node_id),
        Condition.FORWARDING_FAILING: core.peer_exchange.participant.describe_forwarding_error(core.cluster.node_id),
        Condition.CLOCK_WRONG: skew,
        Condition.CERTIFICATE_INVALID: next(iter(core.host.list_renewal_errors().values()), ""),
        Condition.DISK_FULL: directory,
        Condition.DISK_HUNG: directory,
        Condition.DISK_LOW: directory,
        Condition.DATABASE_DIVERGED: _locate_missing_writes(core),
    }
    yield from report_conditions(conditions, details, directory=directory)
    if core.clock_monitor.is_disputed:
        yield nodes.CLOCK_SKEW.report("no majority decides between them, so scheduled work is paused")
    elif abs(skew_seconds) > nodes.CLOCK_SKEW.threshold and Condition.CLOCK_WRONG not in conditions:
        yield nodes.CLOCK_SKEW.report(skew)
    if Condition.QUARANTINED in conditions:
        return
    if count := len(core.store.barrier.unreadable.list_keys()):
        yield nodes.STORE_CORRUPT.report(f"records that cannot be decrypted: {count}")
    elif isinstance(core.cluster, FileBackend) and not core.cluster.checker.last_result.is_intact:
        yield nodes.STORE_CORRUPT.report()


def _locate_missing_writes(core: Core) -> str:
    peer = core.cluster.coordination.awaited_peer if isinstance(core.cluster, ClusterMember) else ""
    return f'the local copy of node "{peer}" has them' if peer else "its own local copy has them"


def check_database(member: ClusterMember) -> Iterator[Problem]:
    """Report what a database storage has recently rejected or lost, and a server that this node will not use."""
    yield from _report_wrong_server(member)
    if error := find_write_rejection(member):
        yield _report_rejected_writes(error)
    for incident, detail in member.coordination.list_incidents().items():
        if incident in _TYPES_BY_INCIDENT:
            yield _TYPES_BY_INCIDENT[incident].report(detail)


def find_write_rejection(member: ClusterMember) -> str:
    """Return the error with which the database rejects the writes of this active node, or ""."""
    incidents = member.coordination.list_incidents()
    return incidents.get(Incident.APPEND_REJECTED) or incidents.get(Incident.RENEWAL_REJECTED, "")


def _report_rejected_writes(error: str) -> Problem:
    summary = ": ".join(filter(None, ("Writes fail, because the database rejects them", clean_text(error))))
    problem = nodes.STORAGE_UNWRITABLE.report(subject="the database")
    return replace(problem, summary=summary, remedy=database.REJECTED_WRITES_REMEDY)


def _report_wrong_server(member: ClusterMember) -> list[Problem]:
    problem_type = _TYPES_BY_OUTAGE_CAUSE.get(member.coordination.outage_cause)
    return [] if problem_type is None else [problem_type.report()]


def check_restarts(member: ClusterMember) -> Iterator[Problem]:
    """Report that this node keeps restarting, which only its peers remember."""
    restarts = member.participant.find_own_restarts()
    if restarts is not None:
        yield from report_restarts(RecentRestarts(restarts.count, restarts.last_error, member.store.had_unclean_exit))


def report_restarts(restarts: RecentRestarts) -> Iterator[Problem]:
    """Report a node's recent restarts, if they are too many."""
    if restarts.count < nodes.NODE_RESTARTING.threshold:
        return
    if restarts.had_unclean_exit or restarts.last_error:
        ending = "did not end cleanly" if restarts.had_unclean_exit else "shut down after an error"
        yield nodes.NODE_RESTARTING.report(restarts.last_error, count=restarts.count, ending=ending)
    elif restarts.count >= CLEAN_RESTARTS_MIN:
        yield nodes.NODE_RESTARTING.report(count=restarts.count, ending="ended cleanly")


def check_audit_devices(core: Core, find_file_error: Callable[[DeviceDelivery], str]) -> Iterator[Problem]:
    """Report the devices that this node cannot write to, or does not have."""
    for delivery in core.audit_manager.deliveries:
        name = delivery.path.removesuffix("/")
        file_error = find_file_error(delivery)
        blocks_restart = bool(file_error) and core.audit_manager.declared.is_tested_at_start(delivery.path)
        report = partial(security.AUDIT_DEVICE_FAILING.report, subject=name, blocks_restart=blocks_restart)
        if delivery.is_failing:
            reason = delivery.last_error or "it accepts records too slowly"
            reason = add_unit_hint(reason)
            yield report(reason, since=core.now() - delivery.lag_seconds)
        elif file_error:
            yield report(file_error)
        if delivery.is_rotation_failing:
            yield security.AUDIT_ROTATION_FAILING.report(subject=name)
    for path in core.audit_manager.declared.list_missing():
        yield security.AUDIT_DEVICE_MISSING.report(subject=path.removesuffix("/"))


def check_certificates(core: Core) -> Iterator[Problem]:
    """Report the listeners' certificates that expire soon, or whose renewal fails, as after a revocation."""
    now = core.now()
    is_invalid = Condition.CERTIFICATE_INVALID in core.store.conditions.read()
    renewal_errors = core.host.list_renewal_errors()
    for listener, not_before, not_after in core.host.list_certificates():
        reason = renewal_errors.get(listener, "")
        warned_at = not_after - min((not_after - not_before) / 4, security.CERTIFICATE_EXPIRING.threshold)
        if warned_at < now <= not_after:
            period = format_period(not_after - now)
            yield security.CERTIFICATE_EXPIRING.report(reason, subject=listener, since=warned_at, period=period)
        elif now > not_after and not is_invalid:  # the condition covers only the listener for clients
            detail = f"{listener}: {reason}" if reason else listener
            yield security.CERTIFICATE_INVALID.report(detail, subject=listener, since=not_after)
        elif reason and now <= not_after:
            yield security.CERTIFICATE_NOT_RENEWED.report(reason, subject=listener)
    if error := core.host.get_certificate_error():
        yield security.CERTIFICATE_UNTRUSTED.report(error)


def check_reload(core: Core) -> Iterator[Problem]:
    """Report a failed reload. `systemctl reload` succeeds regardless, and the same files may prevent the next start."""
    for part in core.host.list_reload_errors():
        yield nodes.RELOAD_FAILED.report(subject=part)


def check_log(core: Core) -> Iterator[Problem]:
    """Report a log that drops its lines, and so cannot report that itself."""
    if core.host.is_log_blocked():
        yield nodes.LOG_BLOCKED.report()


def check_seals(core: Core) -> Iterator[Problem]:
    """Report the seals that could not unseal this node after a restart."""
    seal_manager = core.seal_manager
    if not seal_manager.uses_auto_unseal:
        return
    if seal_manager.is_unsealed_by_recovery_keys:
        yield security.RECOVERY_UNSEAL.report()
    if unreachable_seconds := seal_manager.seal_unreachable_seconds:
        yield security.SEAL_UNREACHABLE.report(since=core.now() - unreachable_seconds)
        return
    for state in seal_manager.list_seal_states():
        if state.is_checked and not state.is_healthy:
            yield security.SEAL_DEGRADED.report("its checks fail", subject=state.name)
        elif not state.is_disabled and not state.has_copy:
            yield security.SEAL_DEGRADED.report("it has no copy of the root key", subject=state.name)


def describe_public_problems(core: Core) -> dict[str, Any]:
    """Return what `sys/health`, `sys/leader` and `sys/seal-status` reveal here and on the active node.

    The only error is the seal's. The only name is that of a node whose writes this one waits for, because no token can
    be checked meanwhile.
    """
    return {"problems": [problem.describe() for problem in _list_public_problems(core)]}


def _report_lost_quorum(member: ClusterMember, voters: int, reachable: int) -> Problem:
    report = partial(nodes.QUORUM_LOST.report, voters=voters, reachable=reachable, quorum=voters // 2 + 1)
    if member.store.peer_connections.rejection_log.unsupported_peers.isdisjoint(member.coordination.list_voters()):
        return report()
    return replace(report(f"other voters run a release before {PREVIOUS_RELEASE}"), remedy=OLDER_RELEASE_REMEDY)


def _report_no_active_node(member: ClusterMember, voters: int, reachable: int) -> Problem:
    if cause := member.coordination.outage_cause:
        return replace(nodes.NO_ACTIVE_NODE.report(cause), remedy=database.OUTAGE_REMEDY)
    return nodes.NO_ACTIVE_NODE.report(f"{reachable} of {voters} voters reachable" if voters else "")


def _list_public_problems(core: Core) -> list[Problem]:
    conditions = core.store.conditions.read()
    details = {Condition.DATABASE_DIVERGED.value: _locate_missing_writes(core)}
    problems = report_conditions(conditions - {Condition.READS_FAILING}, details)
    if core.cluster.is_removed:
        return [nodes.NODE_REMOVED.report()]
    if not core.seal_manager.is_initialized:
        return [nodes.NODE_NOT_INITIALIZED.report()]
    if core.seal_manager.is_sealed:  # critical for the clients of this node, whatever the state of the others
        sealed = explain_seal(core.seal_manager.get_seal_status())
        return order_problems([*problems, replace(sealed, severity="critical")])
    if not isinstance(core.cluster, ClusterMember) or core.cluster.conflict:
        return order_problems(problems)
    if (wrong_server := _report_wrong_server(core.cluster)) or Condition.DATABASE_DIVERGED in conditions:
        return order_problems([*wrong_server, *problems])
    if find_write_rejection(core.cluster):
        problems.append(_report_rejected_writes(""))
    status = core.build_leader_status()
    voters = status.get("raft_voters", 0)
    reachable = status.get("raft_reachable_voters", 0)
    # A Raft node that has just started or lost its leader lets requests wait for one, until its reads fail.
    is_serving = conditions.can_read and (voters > 0 or core.cluster.log.leader is not None)
    if not is_serving and voters and reachable <= voters // 2:
        problems.append(_report_lost_quorum(core.cluster, voters, reachable))
    elif not is_serving and Condition.QUARANTINED not in conditions:
        problems.append(_report_no_active_node(core.cluster, voters, reachable))
    else:
        # A sick leader without a successor may fail `sys/problems`, and a load balancer sends it no requests.
        leader = core.cluster.log.leader or ""
        reported = core.cluster.statuses.find_peer_conditions(leader) & _CONDITIONS_THAT_FAIL_WRITES
        details = {Condition.SLOW.value: core.cluster.participant.describe_slowness(leader)}
        problems += report_conditions(reported, details, "(active)")
    return order_problems(problems)
