"""Resolves the token, the entity and the ACL of a caller."""

from collections.abc import Callable
from typing import NamedTuple

from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.acl import ACL, NO_RULES
from strongroom_node.policy.store import PolicyNotCompiled, PolicyStore
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.store import TokenStore


class PolicySource(NamedTuple):
    """The names of a caller's policies in one namespace, and the values for their templates."""

    namespace: Namespace
    store: PolicyStore
    names: tuple[str, ...]
    context: IdentityContext | None


class ACLResolver:
    """Compiles the policies of a token together with those of its entity.

    Look up a caller's token, entity and policies here, not in the namespace's own stores. Outside the root namespace, a
    subclass also resolves the tokens of ancestor namespaces, which those stores do not hold.
    """

    def __init__(self, policies: PolicyStore, identity: IdentityStore, tokens: TokenStore) -> None:
        self._policies = policies
        self.offload = policies.offload
        self._identity = identity
        self._tokens = tokens
        self._token_namespace_id = tokens.namespace.token_namespace_id
        self.lookup_token: Callable[[str], TokenEntry | None] = tokens.lookup
        """Returns the entry of a token that is valid in this namespace, or None."""

    def get_identity_policies(self, entry: TokenEntry) -> tuple[str, ...] | None:
        """Return a token's identity policies in its own namespace, or None if its entity no longer accepts it."""
        if not entry.entity_id:
            return ()
        entity = self._identity.resolve(entry.entity_id)
        if entry.creation_time < entity.tokens_valid_from and entry.entity_id not in entity.merged_ids:
            return None
        return entity.policies if entity.is_active and entry.entity_generation == entity.generation else None

    def get_token_store(self, entry: TokenEntry) -> TokenStore:  # noqa: ARG002 -- the subclass needs it
        """Return the store that holds a caller's token."""
        return self._tokens

    def get_identity_store(self, entry: TokenEntry) -> IdentityStore:  # noqa: ARG002 -- as above
        """Return the identity store of the namespace that issued a caller's token."""
        return self._identity

    def find_identity_store(self, entity_id: str) -> IdentityStore:  # noqa: ARG002 -- as above
        """Return an entity's store, to fill in an engine's identity templates. Never use it to find policies."""
        return self._identity

    def list_identity_stores(self) -> dict[str, IdentityStore]:
        """Return the identity stores of this namespace and its ancestors, by `Namespace.token_namespace_id`."""
        return {self._token_namespace_id: self._identity}

    def get_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...], *, inline: bool = True) -> ACL:
        """Return the caller's ACL. With `inline=False`, raise PolicyNotCompiled instead of compiling slowly.

        `inline=True` compiles on the event loop, however long that takes. Use it for requests that have passed the
        policy check, whose policies are already compiled.
        """
        if entry.namespace != self._token_namespace_id:
            return NO_RULES  # the token's policy names refer to another namespace's policies
        names = entry.policies if not identity_policies else (*entry.policies, *identity_policies)
        context = self._identity.get_template_context(entry.entity_id) if entry.entity_id else None
        return self._policies.get_acl(names, context, inline=inline)

    def list_policy_sources(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> list[PolicySource]:
        """Return the policies that `get_acl` compiles for a valid token, grouped by namespace.

        The namespace that issued the token comes first.
        """
        context = self._identity.get_template_context(entry.entity_id) if entry.entity_id else None
        return [PolicySource(self._tokens.namespace, self._policies, (*entry.policies, *identity_policies), context)]

    async def load_acl(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> ACL:
        """Return the ACL of any caller, yielding to other requests while a slow compilation runs."""
        try:
            return self.get_acl(entry, identity_policies, inline=False)
        except PolicyNotCompiled:
            pass
        context = self._identity.get_template_context(entry.entity_id) if entry.entity_id else None
        return await self._policies.precompile((*entry.policies, *identity_policies), context)

    async def compile_canonical_rules(self, acl: ACL, canonicalizer: PathCanonicalizer) -> None:
        """Compile an ACL's rules with canonical names in a thread, if that would block the event loop."""
        for layer_acl, qualified_canonicalizer in acl.list_acls_slow_to_compile(canonicalizer):
            layer_acl.cache_canonical_acl(
                qualified_canonicalizer, await self.offload(layer_acl.compile_canonical, qualified_canonicalizer)
            )
