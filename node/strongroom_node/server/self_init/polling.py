"""Query the state of the nodes in `retry_join`, and check that this node's `initialize` stanzas can run."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

import msgspec

from strongroom_client.common.paths import path_exists
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.ha.join.bootstrap_election import NodeReport, NodeState, PollResults, find_member
from strongroom_node.ha.join.client import JoinUnavailable, request_seal_status
from strongroom_node.ha.join.clouds.machines import NO_GROUP_REASON, Machine
from strongroom_node.ha.join.clouds.queries import AWSQuery, AzureQuery, CloudQuery
from strongroom_node.ha.join.queries import DNSQuery, Endpoint, PodQuery
from strongroom_node.ha.join.targets import ADDRESSES_MAX, JoinTarget, load_cloud_discovery
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.server.plan import get_storage_directory
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.storages.raft_settings import build_join_targets

REPORT_FIELD: Final = "self_init"
"""The field of `sys/seal-status` that holds a `NodeReport`."""

POLL_INTERVAL_SECONDS: Final = 1.0
"""The delay after a poll or an attempt that could not initialize."""

CLOUD_POLL_INTERVAL_SECONDS: Final = 5.0
"""The same delay if each poll calls a cloud's API, whose rate limit the whole account shares."""

DNS_UNSUPPORTED_REASON: Final = (
    "DNS cannot prove that it has found every node; to initialize, list each one with leader_api_addr"
)


def select_poll_interval(targets: Sequence[JoinTarget]) -> float:
    """Return the delay between polls, in seconds."""
    uses_cloud = any(isinstance(target.query, CloudQuery) for target in targets)
    return CLOUD_POLL_INTERVAL_SECONDS if uses_cloud else POLL_INTERVAL_SECONDS


def explain_join_only(targets: Sequence[JoinTarget]) -> str:
    """Return why a node with these targets can never initialize a cluster, or ""."""
    for target in targets:
        match target.query:
            case DNSQuery():
                return DNS_UNSUPPORTED_REASON
            case AWSQuery(service="ecs") | AzureQuery(vm_scale_set=""):
                return NO_GROUP_REASON
    return ""


def read_storage_state(core: Core) -> NodeState:
    """Classify a node's storage. `CLAIMED` means that the node has bootstrapped a Raft log but has no keys yet."""
    members = set(core.store.log.members.addresses) if isinstance(core.store, RaftStore) else set()
    if core.seal_manager.is_initialized or members - {core.cluster.node_id}:
        return NodeState.MEMBER
    return NodeState.CLAIMED if members else NodeState.EMPTY


async def poll_nodes(targets: Sequence[JoinTarget], own_incarnation: str = "") -> PollResults:
    """Return the report of each listed or discovered node, or the reason why there is none."""
    discovered_results: dict[str, NodeReport | str] = {}
    listed_targets = []
    for target in targets:
        query = target.query
        if isinstance(query, PodQuery):
            discovered_results |= await _poll_pods(target, query)
        elif isinstance(query, CloudQuery):
            # If two queries match a machine, the second result must not hide what blocked the first query.
            blockers = {name: result for name, result in discovered_results.items() if not _is_participant(result)}
            discovered_results |= await _poll_machines(target, query) | blockers
        else:
            listed_targets.append(target)
    listed_results = await _request_reports(listed_targets)
    if len(listed_targets) == len(targets):
        return listed_results
    incarnations = set(map(_get_incarnation, discovered_results.values())) - {""}
    if own_incarnation not in incarnations:  # a selector such as vault-active=true hides the other empty nodes too
        discovered_results.setdefault("auto_join", "this node is not among the responding nodes that match")
    # A discovered node may also be listed, by its name or behind a Service.
    results = {
        address: result for address, result in listed_results.items() if _get_incarnation(result) not in incarnations
    } | discovered_results
    # The only pod of a complete inventory is this node, and not a load balancer.
    return {} if len(results) == 1 and own_incarnation in incarnations else results


def _is_participant(result: NodeReport | str) -> bool:
    return isinstance(result, NodeReport) and result.state in {NodeState.EMPTY, NodeState.CLAIMED}


def _get_incarnation(result: NodeReport | str) -> str:
    return result.incarnation if isinstance(result, NodeReport) else ""


async def _poll_pods(target: JoinTarget, query: PodQuery) -> dict[str, NodeReport | str]:
    await import_in_thread("strongroom_node.ha.join.pods")
    from strongroom_node.ha.join.pods import list_all_pods  # noqa: PLC0415 -- loaded above; rarely needed

    try:
        endpoints, gap = await list_all_pods(query)
    except OSError as error:
        return {"auto_join": str(error)}
    if len(endpoints) > ADDRESSES_MAX:
        return {"auto_join": f"more than {ADDRESSES_MAX} pods match"}
    pods = [replace(target, discovery="", api_address=target.build_url(endpoint)) for endpoint in endpoints]
    return await _request_reports(pods) | ({"auto_join": gap} if gap else {})


async def _poll_machines(target: JoinTarget, query: CloudQuery) -> dict[str, NodeReport | str]:
    discovery = await load_cloud_discovery(query)
    results: dict[str, NodeReport | str] = {}
    try:
        listing = await discovery.list_machines()
        if sum(len(machine.addresses) for machine in listing.machines) > ADDRESSES_MAX:
            return {"auto_join": f"more than {ADDRESSES_MAX} addresses match"}
        results.update(await asyncio.gather(*(_poll_machine(target, machine) for machine in listing.machines)))
        # Otherwise the election is blocked anyway, so nodes that only join need no permission to read the group.
        # An undecided node does not skip the check, because it must not defer to an election that cannot succeed.
        decided_results = [result for result in results.values() if result != NodeReport(NodeState.UNDECIDED)]
        if not results or (decided_results and all(map(_is_participant, decided_results))):
            await discovery.require_complete(listing)
    except OSError as error:
        results["auto_join"] = str(error)
    return results


async def _poll_machine(target: JoinTarget, machine: Machine) -> tuple[str, NodeReport | str]:
    """Return a machine's ID and one result. Its node need not listen on all of its addresses."""
    urls = [target.build_url(Endpoint(address, 0)) for address in machine.addresses]
    results = await _request_reports([replace(target, discovery="", api_address=url) for url in urls])
    reports = [result for result in results.values() if isinstance(result, NodeReport)]
    if reports:
        return machine.id, max(reports, key=lambda report: report.state is NodeState.MEMBER)
    reasons = ", ".join(f"{url}: {reason}" for url, reason in results.items())
    return machine.id, reasons or "the machine is not running, or has no address"


async def _request_reports(targets: Sequence[JoinTarget]) -> dict[str, NodeReport | str]:
    reports = await asyncio.gather(*(_request_report(target) for target in targets))
    return {target.api_address or "auto_join (dns)": report for target, report in zip(targets, reports, strict=True)}


async def _request_report(target: JoinTarget) -> NodeReport | str:
    if target.discovery:
        return DNS_UNSUPPORTED_REASON
    try:
        status = await request_seal_status(target)
        if status.get("initialized") is not False:
            return NodeReport(NodeState.MEMBER)
        if REPORT_FIELD not in status:
            return NodeReport(NodeState.UNDECIDED)
        return msgspec.convert(status[REPORT_FIELD], NodeReport)
    except (JoinUnavailable, msgspec.ValidationError) as error:
        return str(error)


def check_stanzas(config: ServerConfig, evaluator: ValueEvaluator) -> None:
    """Raise ConfigInvalid if the stanzas cannot run, because auto-unseal, a variable or a file is missing."""
    if not any(seal.type != "shamir" and not seal.disabled for seal in config.seals):
        raise ConfigInvalid(
            f"{config.initialize[0].location}: initialize needs an auto-unseal seal, because no operator would"
            " receive the unseal keys"
        )
    evaluator.check_inputs(config.initialize)


async def check_stanzas_unless_joining(config: ServerConfig, evaluator: ValueEvaluator) -> None:
    """Call `check_stanzas`, but ignore its error if there is a cluster to join.

    A joining node does not run the `initialize` stanzas, so it does not need their variables and files.
    """
    try:
        check_stanzas(config, evaluator)
    except ConfigInvalid as error:
        targets = build_join_targets(config.storage.raft if config.storage is not None else None)
        if not targets:
            raise
        if not explain_join_only(targets) and find_member(await poll_nodes(targets)) is None:
            raise ConfigInvalid(
                f"{error}. No node in retry_join responded as a member of a cluster; to join an existing one, start"
                " one of its nodes first"
            ) from error


async def precheck_stanzas(config: ServerConfig, environ: Mapping[str, str]) -> ValueEvaluator:
    """Check the `initialize` stanzas if the storage directory is empty, so that an error leaves no files there."""
    evaluator = ValueEvaluator(environ)
    directory = get_storage_directory(config)
    is_local = config.storage is not None and config.storage.type in {"file", "raft"}
    if is_local and directory is not None and not (path_exists(directory) and any(directory.iterdir())):
        await check_stanzas_unless_joining(config, evaluator)
    return evaluator
