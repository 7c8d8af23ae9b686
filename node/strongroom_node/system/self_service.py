"""Authorization for the paths that every valid token may use unless a policy denies them."""

from strongroom_node.core.components import Components
from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, PolicyDenied
from strongroom_node.sdk.request import Operation, Request


async def authorize_self_service(components: Components, request: Request, *, ignores_conditions: bool = False) -> ACL:
    """Return the caller's ACL. Raises PolicyDenied if a policy rule for the request's path has `deny`.

    A rule that requires MFA or a control group also denies the request, unless `ignores_conditions` is set.
    A use-limited token is rejected because these paths do not decrement `num_uses`, so it could call them forever.
    """
    if request.auth is None:
        raise PermissionDenied
    if request.auth.num_uses:
        raise BadRequest(f"a use-limited token cannot call {request.path}")
    acl = await components.acl_resolver.load_acl(request.auth, request.identity_policies)
    is_denied = acl.check(Operation.UPDATE, request.path).capability_bits & capability.DENY
    if is_denied or (not ignores_conditions and acl.find_conditional_permissions(request.operation, request.path)):
        raise deny_request(request)
    return acl


def deny_request(request: Request) -> PolicyDenied:
    """Mark a request as denied for the audit log, and return the error to raise."""
    request.is_allowed = False
    return PolicyDenied()
