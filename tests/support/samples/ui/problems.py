"""Entries of `sys/problems` for the web UI's tests and screenshots, built from the server's declarations."""

import time
from typing import Any

from strongroom_node.problems.declared import backups, external, nodes, security
from strongroom_node.problems.listing import order_problems
from strongroom_node.problems.problem import Problem

HOSTILE_NAME = '<img src=x onerror="alert(1)">' + "W" * 90


def describe_problems(*problems: Problem) -> dict[str, Any]:
    """Return the data of `sys/problems`."""
    return {"problems": [problem.describe() for problem in order_problems(problems)]}


def build_incident() -> dict[str, Any]:
    """Return problems of each severity on the nodes n0 to n2, more than a page shows at first."""
    now = time.time()
    return describe_problems(
        security.AUDIT_DEVICE_FAILING.report("no space left on device", node="n1", subject="file", since=now - 600),
        security.AUDIT_FAILING.report("the spool is full", node="n1", since=now - 240),
        nodes.NO_FAILURE_TOLERANCE.report("2 of 3 voters healthy", since=now - 240),
        security.ISSUER_EXPIRING.report(mount="checkout/pki/", subject=HOSTILE_NAME, period="9 days", since=now - 4e5),
        backups.BACKUP_FAILING.report("access denied", subject="daily", since=now - 9000),
        external.SYNC_FAILING.report("2 in all", subject="azure-kv/shop", since=now - 60),
        nodes.NOT_CHECKED.report("it runs another version", node="n2", subject="this node", since=now - 30),
    )
