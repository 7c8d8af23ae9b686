"""`sys/problems`: what is wrong with the cluster, or is about to go wrong."""

from typing import TYPE_CHECKING

from strongroom_node.runtime.problems.node import describe_public_problems
from strongroom_node.runtime.problems.report import hide_tenant_error, list_problems, list_recurring_errors
from strongroom_node.sdk.fields import AnyValue
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def read_problems(engine: SystemEngine, request: Request) -> Response:
    """List the problems of all nodes and mounts, and the recurring errors that the caller may see."""
    found = await list_problems(engine.core)
    authorizer = await engine.core.components.authorizers.load(request)
    found = [hide_tenant_error(engine.core, authorizer, problem) for problem in found]
    entries = [problem.describe() for problem in (*list_recurring_errors(engine.core, authorizer), *found)]
    problems = [entry for entry in entries if entry["severity"] != "note"]
    return Response(data={"problems": problems, "notes": [entry for entry in entries if entry["severity"] == "note"]})


async def read_public_problems(engine: SystemEngine, _request: Request) -> Response:
    """List this node's public problems. `http/local.py` serves them while the node is sealed or has no quorum."""
    return Response(data=describe_public_problems(engine.core))


_RESPONSE_FIELDS = {
    "problems": AnyValue(
        "The most severe first, and a cause before its effects. Each has a code, severity, node, mount, subject, since,"
        " summary, remedy and runbook."
    )
}

PATHS = (
    Path(
        "problems",
        read=read_problems,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        response_fields={
            **_RESPONSE_FIELDS,
            "notes": AnyValue("Entries with the severity note, which raise no alert. Recurring errors come first."),
        },
        reaches=(Equivalent(Operation.READ, "ha-status"),),
        help="List the current and imminent problems of the cluster.",
    ),
    Path(
        "problems/public",
        read=read_public_problems,
        unauthenticated=True,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        response_fields=_RESPONSE_FIELDS,
        reaches=Reach.OWN_OBJECTS,
        help="List the problems that the health and leader status of this node and the active one reveal, also"
        " without a quorum.",
    ),
)
