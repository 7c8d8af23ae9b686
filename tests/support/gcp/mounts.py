"""Helpers for the tests of mounts that call the fake GCP."""

from contextlib import asynccontextmanager

from support.node import running_node

KEY_ADMIN = [
    "iam.serviceAccounts.get",
    *(f"iam.serviceAccountKeys.{verb}" for verb in ("create", "delete", "get", "list")),
]
"""The permissions of `roles/iam.serviceAccountKeyAdmin` that concern keys."""


@asynccontextmanager
async def running_gcp_node(gcp):
    """Yield a node that shares the fake's clock."""
    async with running_node() as node:
        gcp.clock.attach(node)
        yield node


async def run_due_work(node, seconds):
    """Advance the clock in steps of a minute, and let the node finish its tasks and revocations after each."""
    end = node.time + seconds
    while node.time < end:
        node.time += 60
        await node.core.parts.expiration.revoke_all_due()
