"""The conditions under which a policy allows a request: a control group's approval, and step-up MFA."""

from collections.abc import Awaitable, Callable, Iterable

from strongroom_node.core.components import Components
from strongroom_node.identity.mfa.factors import parse_request_headers
from strongroom_node.identity.mfa.passkeys.challenges import build_request_scope
from strongroom_node.identity.mfa.services.service import ServiceEnvironment
from strongroom_node.identity.mfa.validator import LoginUser, MFAValidator
from strongroom_node.policy.permission import Decision
from strongroom_node.sdk.errors import PermissionDenied, PolicyDenied
from strongroom_node.sdk.request import Request


class ConditionChecker:
    """Checks the control group and MFA conditions that policies place on the requests of one namespace."""

    def __init__(self, components: Components, require_active: Callable[[], Awaitable[None]]) -> None:
        self._components = components
        self._require_active = require_active

    async def allow_if_conditions_met(
        self, request: Request, decision: Decision, validated_mfa: tuple[str, ...]
    ) -> bool:
        """Allow a request that meets its conditions, or return False if it still needs MFA. Raises PermissionDenied.

        A request that needs approval is allowed here, and deferred before its engine is called.
        """
        if not decision.is_conditional:
            raise PolicyDenied
        approvals = self._components.approvals
        if decision.control_groups:
            approvals.mark_needs_approval(request, decision)
            await self._require_active()  # before the request is audited, or an MFA passcode is used up
        lacks_mfa = not set(decision.mfa_methods) <= set(validated_mfa)
        # `request.written` lists the keys that this request wrote on a node that then failed to respond. That attempt
        # has already consumed the MFA passcode, and this one only rebuilds the response.
        if lacks_mfa and not request.written and not approvals.has_passed_mfa(request, decision):
            if validated_mfa:  # the policies changed during the validation, which has used up the passcodes
                raise PolicyDenied
            return False
        request.met_conditions = decision.conditions
        request.is_allowed = True
        return True

    async def require_step_up_mfa(self, request: Request, method_names: Iterable[str]) -> None:
        """Validate the request's `X-Vault-MFA` for every method, on the active node. Raises PermissionDenied.

        The MFA methods are those of the namespace that issued the token, which stores the entity's MFA secrets and
        used passcodes. A login and a request therefore cannot use the same passcode.
        """
        entry = request.auth
        if entry is None:
            raise PermissionDenied
        identity = self._components.acl_resolver.get_identity_store(entry)
        context = identity.get_template_context(entry.entity_id) if entry.entity_id else None
        if context is None:
            raise PermissionDenied("permission denied: this path requires MFA, which needs a token with an entity")
        validator = MFAValidator(identity.mfa, ServiceEnvironment(now=self._components.now))
        scope = build_request_scope(entry, request.operation, self._components.namespace.path + request.path)
        user = LoginUser(context, request.remote_address, scope)
        await validator.validate_all(method_names, user, parse_request_headers(request.headers))
        self._components.takeover_hold.catch_up.require_not_running()  # its state may lack the used passcode
