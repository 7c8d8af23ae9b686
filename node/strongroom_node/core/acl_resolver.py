"""Resolves the ACL of a caller."""

from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.store import PolicyNotCompiled, PolicyStore
from strongroom_node.sdk.token import TokenEntry


class ACLResolver:
    """Compiles the policies of a token together with those of its entity."""

    def __init__(self, policies: PolicyStore, identity: IdentityStore) -> None:
        self._policies = policies
        self._identity = identity

    def get_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...], *, at_once: bool = True) -> ACL:
        """Return the caller's ACL. Unless `at_once` is set, raise PolicyNotCompiled if compiling would be slow.

        Use `at_once` for requests that have passed the policy check, whose policies are already compiled.
        """
        names = entry.policies if not identity_policies else (*entry.policies, *identity_policies)
        context = self._identity.get_template_context(entry.entity_id) if entry.entity_id else None
        return self._policies.get_acl(names, context, inline=at_once)

    async def load_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> ACL:
        """Return the ACL of any caller, yielding to other requests while a slow compilation runs."""
        try:
            return self.get_acl(entry, identity_policies, at_once=False)
        except PolicyNotCompiled:
            pass
        context = self._identity.get_template_context(entry.entity_id) if entry.entity_id else None
        await self._policies.precompile((*entry.policies, *identity_policies), context)
        return self.get_acl(entry, identity_policies)
