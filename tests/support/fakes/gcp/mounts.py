"""Helpers for the tests of mounts that call the fake GCP."""

import json
from contextlib import asynccontextmanager

from support.fakes.gcp.discovery import PROJECT
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node

KEY_ADMIN = [
    "iam.serviceAccounts.get",
    *(f"iam.serviceAccountKeys.{verb}" for verb in ("create", "delete", "get", "list")),
]
"""The permissions of `roles/iam.serviceAccountKeyAdmin` that concern keys."""
SCOPE = "https://www.googleapis.com/auth/cloud-platform"
PROJECT_POLICY = f"cloudresourcemanager/projects/{PROJECT}"
PROJECT_NAME = f"//cloudresourcemanager.googleapis.com/projects/{PROJECT}"


def format_bindings(roles_by_resource):
    return "".join(
        f'resource "{name}" {{ roles = {json.dumps(roles)} }}\n' for name, roles in roles_by_resource.items()
    )


@asynccontextmanager
async def running_gcp_node(gcp):
    """Yield a node that shares the fake's clock."""
    async with running_node() as node:
        gcp.clock.attach(node)
        yield node


async def run_due_work(node, seconds, step_seconds=60):
    """Advance the clock in steps, and let the node finish its tasks and revocations after each."""
    end = node.time + seconds
    while node.time < end:
        node.time += step_seconds
        await revoke_all_due(node.core.components.expiration)
