"""SCIM 2.0 (RFC 7643 and RFC 7644): identity providers provision entities, aliases and groups.

See docs/design/access.md#scim.
"""

from strongroom_node.engines.identity.scim import clients, link, routes, status
from strongroom_node.engines.identity.scim.status import schedule_missing_tasks

__all__ = ["PATHS", "TASKS", "schedule_missing_tasks"]

PATHS = (*clients.PATHS, *link.PATHS, *status.PATHS, *routes.PATHS)
TASKS = (clients.DELETION_TASK, status.CHECK_TASK, status.INDEX_TASK)
