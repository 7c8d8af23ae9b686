"""Authorization for the paths that every valid token may use unless a policy denies them."""

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, PolicyDenied
from strongroom_node.sdk.request import Request


async def authorize_self_service(
    components: Components, request: Request, *, ignores_conditions: bool = False
) -> Authorizer:
    """Return the caller's authorizer. Raises PolicyDenied if a policy rule for the request's path has `deny`.

    A rule that requires MFA or a control group also denies the request, unless `ignores_conditions` is set.
    A use-limited token is rejected because these paths do not decrement `num_uses`, so it could call them forever.
    """
    if request.auth is None:
        raise PermissionDenied
    if request.auth.num_uses:
        raise BadRequest(f"a use-limited token cannot call {request.path}")
    authorizer = await components.authorizers.load(request)
    if authorizer.is_denied(request.operation, request.path) or (
        not ignores_conditions and authorizer.has_conditions(request.operation, request.path)
    ):
        raise deny_request(request)
    return authorizer


def deny_request(request: Request) -> PolicyDenied:
    """Mark a request as denied for the audit log, and return the error to raise."""
    request.is_allowed = False
    return PolicyDenied()
