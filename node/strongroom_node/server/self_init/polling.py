"""Query the state of the nodes in `retry_join`, and check that this node's `initialize` stanzas can run."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.ha.join.bootstrap_election import NodeReport, NodeState, PollResults, find_member
from strongroom_node.ha.join.client import JoinUnavailable, request_seal_status
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.server.plan import get_storage_directory
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.storages.raft_settings import build_join_targets

REPORT_FIELD: Final = "self_init"
"""The field of `sys/seal-status` that holds a `NodeReport`."""

AUTO_JOIN_UNSUPPORTED_REASON: Final = (
    "discovery cannot prove that it has found every node; to initialize, list each one with leader_api_addr"
)


async def poll_nodes(targets: Sequence[JoinTarget]) -> PollResults:
    """Return the report of each target, or the reason why there is none."""
    reports = await asyncio.gather(*(_request_report(target) for target in targets))
    return {target.api_address or "auto_join": report for target, report in zip(targets, reports, strict=True)}


async def _request_report(target: JoinTarget) -> NodeReport | str:
    if target.discovery:
        return AUTO_JOIN_UNSUPPORTED_REASON
    try:
        status = await request_seal_status(target)
        if status.get("initialized") is not False:
            return NodeReport(NodeState.MEMBER)
        if REPORT_FIELD not in status:
            return (
                "it has no initialize stanza or runs an older version, so an operator could initialize it at any time"
            )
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
        can_only_join = any(target.discovery for target in targets)
        if not can_only_join and find_member(await poll_nodes(targets)) is None:
            raise ConfigInvalid(
                f"{error}. No node in retry_join responded as a member of a cluster; to join an existing one, start"
                " one of its nodes first"
            ) from error


async def precheck_stanzas(config: ServerConfig, environ: Mapping[str, str]) -> ValueEvaluator:
    """Check the `initialize` stanzas if the storage directory is empty, so that an error leaves no files there."""
    evaluator = ValueEvaluator(environ)
    directory = get_storage_directory(config)
    is_local = config.storage is not None and config.storage.type in {"file", "raft"}
    if is_local and directory is not None and not (directory.exists() and any(directory.iterdir())):
        await check_stanzas_unless_joining(config, evaluator)
    return evaluator
