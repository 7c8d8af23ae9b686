"""Find out whether the policies of a provider's token allow its deactivations and removals."""

from typing import Final

from strongroom_node.engines.identity.engine import EquivalentAuthorizer, IdentityEngine
from strongroom_node.engines.identity.scim import access
from strongroom_node.engines.identity.scim.messages import Change
from strongroom_node.identity.records import Entity, Group
from strongroom_node.identity.scim import Kind, SCIMClient
from strongroom_node.policy.acl_cache import PolicyLimitExceeded
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.sdk.errors import PolicyDenied
from strongroom_node.sdk.internal.scim import BASE_PATH
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

_METHODS: Final = {"PATCH": Operation.PATCH, "PUT": Operation.UPDATE, "DELETE": Operation.DELETE}


async def find_denied_request(engine: IdentityEngine, client: SCIMClient, token: TokenEntry) -> str:
    """Return a request that would end someone's access and that the token may not send, or ""."""
    try:
        authorizer = await engine.load_token_authorizer(token)
    except PolicyLimitExceeded:
        return "every request"
    for method, operation in _METHODS.items():
        if not (await authorizer.load_decision(operation, f"{BASE_PATH}Users/{WILDCARD_ONLY_NAME}")).allowed:
            return f"{method} Users"
    async for kind, record in access.iter_distinct_records(engine, authorizer, client):
        for method, operation in _METHODS.items():
            if not await _is_removal_allowed(authorizer, client, kind, record, operation):
                return f"{method} {kind.title()}s/{record.id}"
    return ""


async def _is_removal_allowed(
    authorizer: EquivalentAuthorizer, client: SCIMClient, kind: Kind, record: Entity | Group, operation: Operation
) -> bool:
    request = Request(operation=operation, path=f"{BASE_PATH}{kind.title()}s/{record.id}")
    if kind == "user" or operation is Operation.DELETE:
        queries = access.list_deletions(client, kind, record)
    else:
        attributes = {"externalId": record.alias.name} if isinstance(record, Group) and record.alias else {}
        queries = access.list_writes(client, kind, record, Change(record.name, attributes, replaces_members=True))
    try:
        await authorizer.require_equivalents(request, queries)
    except PolicyDenied:
        return False
    return (await authorizer.load_decision(operation, request.path)).allowed
