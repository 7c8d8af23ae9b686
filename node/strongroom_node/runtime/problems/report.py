"""Register all checks, and combine their results for `sys/problems` and the metrics."""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice

from msgspec.structs import replace

from strongroom_cluster.health.conditions import Condition
from strongroom_node.core.authorizer import Authorizer
from strongroom_node.problems.declared.external import CONNECTION_DOWN
from strongroom_node.problems.declared.load import CALLER_FLOOD
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem
from strongroom_node.problems.recurring import QuotedError, RecurringError, Visibility, build_notes, decode_errors
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems import backups, node, services
from strongroom_node.runtime.problems.connections import ConnectionChecks
from strongroom_node.runtime.problems.disks import AuditBacklogCheck, DiskChecks
from strongroom_node.runtime.problems.flood import FloodCheck
from strongroom_node.runtime.problems.members import MemberChecks, find_standby_statuses, list_standby_problems
from strongroom_node.runtime.problems.rates import RateChecks
from strongroom_node.runtime.problems.records import NamespaceScan
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.request import Operation
from strongroom_node.telemetry.metrics import TENANT_MOUNT_LABEL, MetricReading
from strongroom_node.telemetry.series import Labels


def register_checks(core: Core) -> None:
    """Add the checks that every node runs for itself, and those that the active node runs for the cluster."""
    disks = DiskChecks(core)
    core.store.conditions.add_detector(Condition.STORAGE_UNWRITABLE, disks.is_storage_unwritable)
    rates = RateChecks(core)
    flood = FloodCheck(core, is_overloaded=lambda: rates.is_overloaded)
    audit_backlogs = AuditBacklogCheck(core)
    core.node_problems.samplers += [disks.sample, flood.sample, audit_backlogs.sample]
    core.node_problems.checks |= {
        "the node's conditions": partial(node.check_conditions, core),
        "the audit devices": partial(node.check_audit_devices, core, disks.find_file_error),
        "the disabled audit devices": audit_backlogs.check,
        "the certificates": partial(node.check_certificates, core),
        "the latest reload": partial(node.check_reload, core),
        "the log": partial(node.check_log, core),
        "the seals": partial(node.check_seals, core),
        "the disks": disks.check,
        "the node's counters": rates.check,
        "the callers": flood.check,
    }
    scan = NamespaceScan(core)
    cluster = core.cluster_problems
    connections = ConnectionChecks(core)
    cluster.samplers += [scan.sample, connections.sample]
    cluster.loops += [scan.run, connections.run]
    cluster.checks |= {
        "the mounts": scan.check,
        "the cluster's setup": partial(services.check_setup, core),
        "the external systems": connections.check,
        "the webhooks": services.WebhookChecks(core).check,
        "replication": partial(services.check_replication, core),
    }
    if isinstance(core.cluster, ClusterMember):
        members = MemberChecks(core.cluster, lambda: core.now() - core.active_since, core.now)
        cluster.samplers.append(members.sample)
        cluster.checks["the members"] = members.check
        cluster.checks["the load balancer"] = partial(services.check_balancer, core.cluster)
        core.node_problems.checks["the database"] = partial(node.check_database, core.cluster)
        core.node_problems.checks["the restarts"] = partial(node.check_restarts, core.cluster)
        cluster.checks["the backups"] = partial(backups.check_backups, core, core.cluster.snapshot_services)
    core.host.metrics.collectors += [partial(_collect_readings, core), disks.collect_readings, scan.collect_readings]


async def list_problems(core: Core) -> list[Problem]:
    """Return the problems of the whole cluster, causes first. Call this on the active node."""
    problems = [*await core.node_problems.refresh(), *await core.cluster_problems.refresh()]
    if isinstance(core.cluster, ClusterMember):
        problems += list_standby_problems(core.cluster, core.active_since)
    return order_problems(problems)


def list_recurring_errors(core: Core, authorizer: Authorizer) -> list[Problem]:
    """Return notes on the errors of all nodes, as far as the caller may see them. Call this on the active node."""
    recent_errors = core.host.metrics.recent_errors
    errors_by_node = {
        core.cluster.node_id: recent_errors.list_recurring() + recent_errors.list_recurring(of_tenants=True)
    }
    for node_id, status in find_standby_statuses(core).items():
        errors_by_node[node_id] = decode_errors(status.recurring_errors) + decode_errors(status.tenant_errors)
    errors_by_node = {
        node_id: [_resolve_namespace(core, each) for each in errors] for node_id, errors in errors_by_node.items()
    }
    return build_notes(errors_by_node, get_visibility=partial(_get_visibility, authorizer))


def _resolve_namespace(core: Core, recurring: RecurringError) -> RecurringError:
    """Replace the namespace ID of a logged error with its path. The thread that logged it may not read the store."""
    error = recurring.error
    lineage = core.namespaces.store.find_by_id(error.namespace[:-1]) if error.is_logged and error.namespace else None
    return recurring if lineage is None else replace(recurring, error=replace(error, namespace=lineage.namespace.path))


def hide_tenant_error(core: Core, authorizer: Authorizer, problem: Problem) -> Problem:
    """Return a problem without the names and the error of a tenant's external system that the caller may not see."""
    if not problem.is_tenant or problem.code != CONNECTION_DOWN.code:
        return problem
    namespace = ""
    visibility = Visibility.NOTHING
    with suppress(NotFound):  # the namespace is being deleted
        lineage, mount = core.namespaces.store.resolve("", problem.mount)
        namespace = lineage.namespace.path
        if namespace:
            visibility = _get_visibility(authorizer, QuotedError("", mount, namespace=namespace))
    if visibility is Visibility.ALL:
        return problem
    mount = namespace if visibility is Visibility.NAMESPACE else ""
    summary = "An external system of a namespace fails, whose mount and error this token may not see"
    return replace(problem, summary=summary, mount=mount, subject="")


def _get_visibility(authorizer: Authorizer, error: QuotedError) -> Visibility:
    def may_read(path: str) -> bool:
        return authorizer.decide(Operation.READ, path).allowed

    namespace = error.namespace
    if error.is_logged:
        return Visibility.ALL if may_read("sys/monitor") else Visibility.NOTHING
    if not (namespace or error.mount) or authorizer.has_mount_access(namespace + error.mount):
        return Visibility.ALL
    if may_read(namespace + ("sys/auth" if error.mount.startswith("auth/") else "sys/mounts")):
        return Visibility.ALL
    if not namespace:
        return Visibility.NOTHING
    if may_read("sys/monitor"):  # the log has the whole error, with its path
        return Visibility.ALL
    may_know_name = may_read("sys/mounts") or authorizer.has_mount_access(namespace)
    return Visibility.NAMESPACE if may_know_name else Visibility.NOTHING


def list_restart_blockers(core: Core, member: ClusterMember) -> dict[str, set[str]]:
    """Return the codes of the problems that keep each node from returning. Call this on the active node."""
    blockers: dict[str, set[str]] = {}
    for problem in (*core.node_problems.evaluate(), *list_standby_problems(member, core.active_since)):
        if problem.blocks_restart:
            blockers.setdefault(problem.node, set()).add(problem.code)
    return blockers


def _collect_readings(core: Core) -> Iterator[MetricReading]:
    """Count this node's own problems, and on the active node those of the cluster.

    Names that tenants or callers choose must not create series, or reach a listener that needs no token.
    """
    counts: Counter[Labels] = Counter()
    for problem in (*core.node_problems.problems, *(core.cluster_problems.problems if core.is_active else ())):
        if problem.severity == "note":
            continue
        labels = {
            "code": problem.code,
            "mount": TENANT_MOUNT_LABEL if problem.is_tenant else problem.mount,
            "node": problem.node,
            "severity": problem.severity,
            "subject": "" if problem.is_tenant or problem.code == CALLER_FLOOD.code else problem.subject,
        }
        counts[tuple(labels.items())] += 1
    for series, count in islice(counts.items(), core.host.metrics.settings.series_max):
        yield MetricReading("problems", count, series)
