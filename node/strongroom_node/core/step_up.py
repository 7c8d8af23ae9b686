"""Step-up MFA: the second factors that a policy's `mfa_methods` require with each request."""

from collections.abc import Iterable

from strongroom_node.core.components import Components
from strongroom_node.identity.mfa.factors import parse_request_headers
from strongroom_node.identity.mfa.gate import LoginUser, MFAValidator
from strongroom_node.identity.mfa.services.service import ServiceEnvironment
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.request import Request


async def require_step_up_mfa(components: Components, request: Request, method_names: Iterable[str]) -> None:
    """Validate the request's `X-Vault-MFA` for every method. Call it on the active node. Raises PermissionDenied.

    The methods are those of the token's home, which holds the entity's secrets and used passcodes. A login and a
    request therefore cannot use the same passcode.
    """
    entry = request.auth
    if entry is None:
        raise PermissionDenied
    identity = components.acl_resolver.get_identity_store(entry)
    context = identity.get_template_context(entry.entity_id) if entry.entity_id else None
    if context is None:
        raise PermissionDenied("permission denied: this path requires MFA, which needs a token with an entity")
    validator = MFAValidator(identity.mfa, ServiceEnvironment(now=components.now))
    user = LoginUser(context, request.remote_address)
    await validator.validate_all(method_names, user, parse_request_headers(request.headers))
