"""Request a silent member's `sys/seal-status`, and explain a node with the help of that status."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import msgspec

from strongroom_client.common.urls import is_https
from strongroom_node.ha.join.client import JoinUnavailable, request_seal_status
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.ha.peers.last_words import clean_quote
from strongroom_node.problems import commands
from strongroom_node.problems.declared import nodes
from strongroom_node.problems.monitor import SAMPLE_TIMEOUT_SECONDS
from strongroom_node.problems.problem import Problem

_AUTO_UNSEAL_REMEDY: Final = (
    "Correct what the seal reports. The node retries, and then unseals itself. After a change of its seal stanza, run"
    f" {commands.RESTART}."
)
_SHAMIR_REMEDY: Final = f"Unseal it with {commands.UNSEAL}."
_RESTART_REMEDY: Final = f"It does not unseal itself while it runs. To unseal it, run {commands.RESTART} on its host."
_NOT_JOINED_REMEDY: Final = (
    f"{commands.SHOW_SERVICE} on its host shows why it has not joined. Check that its storage directory is the right"
    " one, and do not initialize it."
)


async def fetch_seal_status(api_address: str, join_targets: Sequence[JoinTarget]) -> dict[str, Any]:
    """Request a member's seal status without a token, and follow no redirect. Raises JoinUnavailable.

    The certificate is always verified, or else any host on the path could choose what the operator reads. The TLS
    settings are those of the member's `retry_join` stanza, or else of the first one, or else the system's.
    """
    matching_targets = (target for target in join_targets if target.api_address.rstrip("/") == api_address.rstrip("/"))
    target = replace(next(matching_targets, join_targets[0] if join_targets else JoinTarget()), api_address=api_address)
    try:
        async with asyncio.timeout(SAMPLE_TIMEOUT_SECONDS):
            # Loading the system's CAs would delay heartbeats.
            tls_context = await asyncio.to_thread(target.create_tls_context) if is_https(api_address) else None
            status = await request_seal_status(target, tls_context=tls_context, allow_redirects=False)
    except TimeoutError as error:
        raise JoinUnavailable("the request timed out") from error
    if not isinstance(status.get("sealed"), bool):
        raise JoinUnavailable("the response is not a seal status")
    return status


def explain_seal(status: Mapping[str, Any], *, node: str = "", since: float = 0.0) -> Problem:
    """Return the entry of a sealed node. It reveals only what `status` does, which needs no token."""
    failure = status.get("seal_unavailable")
    if isinstance(failure, dict) and isinstance(failure.get("reason"), str):
        detail = f"auto-unseal fails: {failure['reason']}"
        remedy = _AUTO_UNSEAL_REMEDY
    elif status.get("initialized") is False:
        detail = "it is not initialized"
        remedy = _NOT_JOINED_REMEDY
    elif status.get("migration"):
        detail = "a seal migration is pending"
        remedy = f"Continue the migration with {commands.UNSEAL_FOR_MIGRATION}."
    elif isinstance(status.get("seal_reason"), str):
        detail = status["seal_reason"]
        remedy = _SHAMIR_REMEDY if status.get("type") == "shamir" else _RESTART_REMEDY
    elif status.get("type") == "shamir":
        detail = "it waits for its unseal keys"
        remedy = _SHAMIR_REMEDY
    else:
        return nodes.NODE_SEALED.report(node=node, since=since)
    return msgspec.structs.replace(nodes.NODE_SEALED.report(detail, node=node, since=since), remedy=remedy)


def explain_closed_port(status_error: str, *, node: str, since: float) -> Problem:
    """Return the entry of a member that has closed only its cluster port, and whose seal status could not be read."""
    summary = (
        "The node runs, but its cluster port is closed, as when it is sealed. Its seal status could not be read:"
        f" {clean_quote(status_error)}"
    )
    return msgspec.structs.replace(nodes.NODE_SEALED.report(node=node, since=since), summary=summary)
