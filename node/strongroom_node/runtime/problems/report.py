"""Register all checks, and combine their results for `sys/problems` and the metrics."""

from collections import Counter
from collections.abc import Iterator
from functools import partial
from itertools import islice

from strongroom_cluster.health.conditions import Condition
from strongroom_node.core.authorizer import Authorizer
from strongroom_node.problems.declared.load import CALLER_FLOOD
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem
from strongroom_node.problems.recurring import QuotedError, build_notes, decode_errors
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems import backups, node, services
from strongroom_node.runtime.problems.disks import AuditBacklogCheck, DiskChecks
from strongroom_node.runtime.problems.flood import FloodCheck
from strongroom_node.runtime.problems.members import SILENCE_SECONDS, MemberChecks, list_standby_problems
from strongroom_node.runtime.problems.rates import RateChecks
from strongroom_node.runtime.problems.records import NamespaceScan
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
    cluster.samplers.append(scan.sample)
    cluster.loops.append(scan.run)
    cluster.checks |= {
        "the mounts": scan.check,
        "the cluster's setup": partial(services.check_setup, core),
        "the external systems": partial(services.check_connections, core),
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
    errors_by_node = {core.cluster.node_id: core.host.metrics.recent_errors.list_recurring()}
    if isinstance(member := core.cluster, ClusterMember):
        for node_id in member.coordination.list_addresses():
            if node_id != member.node_id and (status := member.statuses.find_recent_status(node_id, SILENCE_SECONDS)):
                errors_by_node[node_id] = decode_errors(status.recurring_errors)
    return build_notes(errors_by_node, may_see=partial(_may_see, authorizer))


def _may_see(authorizer: Authorizer, error: QuotedError) -> bool:
    if error.is_logged:
        return authorizer.decide(Operation.READ, "sys/monitor").allowed
    if not error.mount or authorizer.has_mount_access(error.mount):
        return True
    return authorizer.decide(Operation.READ, "sys/auth" if error.mount.startswith("auth/") else "sys/mounts").allowed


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
