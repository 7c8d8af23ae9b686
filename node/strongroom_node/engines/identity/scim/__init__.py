"""SCIM 2.0 (RFC 7643 and RFC 7644): identity providers provision entities, aliases and groups. See ADR 0089."""

from strongroom_node.engines.identity.scim import clients, routes

PATHS = (*clients.PATHS, *routes.PATHS)
TASKS = (clients.DELETION_TASK,)
