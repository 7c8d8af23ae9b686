"""The policies with which a recorded caller would send its requests again, for the preview of a policy change."""

from typing import TYPE_CHECKING

from msgspec.structs import replace

from strongroom_node.identity.records import Entity
from strongroom_node.sdk.request import Request
from strongroom_node.system.policy_tools.credentials import Caveat, CredentialIndex
from strongroom_node.usage.totals import Caller

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class SuccessorFinder:
    """Finds a caller's next logins and its live token. It scans the roles and the tokens only when it needs them."""

    def __init__(self, engine: SystemEngine, request: Request) -> None:
        self._engine = engine
        self._request = request
        self._index: CredentialIndex | None = None
        self._has_tokens = False

    async def find(self, caller: Caller) -> list[Caller]:
        """Return the caller with each list of policies that it has or will get, or as recorded if that is unknown."""
        components = self._engine.components
        entity = components.identity.get_entity(caller.entity_id)
        mount = components.mounts.get(caller.auth_mount)
        if entity is None or mount is None or mount.is_external:  # the mount may have moved
            return [caller]
        if self._index is None:
            self._index = CredentialIndex()
            await self._index.load_records(self._engine, self._request)
        policy_sets = self._list_login_policies(self._index, entity, caller)
        recorded = frozenset(caller.policies)
        if recorded not in policy_sets:
            if not self._has_tokens:
                await self._index.load_tokens(components, loose_policies=frozenset())
                self._has_tokens = True
            if any(frozenset(entry.policies) == recorded for entry in self._index.tokens.get(entity.id, ())):
                policy_sets.append(recorded)
        return [replace(caller, policies=tuple(sorted(names))) for names in dict.fromkeys(policy_sets)]

    def _list_login_policies(self, index: CredentialIndex, entity: Entity, caller: Caller) -> list[frozenset[str]]:
        credentials = index.list_credentials(self._engine.components, entity)
        logins = [each for each in credentials if not each.is_live]
        recorded = frozenset(caller.policies)
        if caller.auth_mount == "auth/token/":  # a caller that has created a child token can create another like it
            return [recorded] if logins else []
        if caller.role:  # the entity changes with a role ID, but the application stays
            role = index.roles.get(caller.auth_mount, {}).get(caller.role.lower())
            return [] if role is None else [frozenset(role.policy_names)]
        return [
            recorded
            if login.caveat is Caveat.POSSIBLE
            else (recorded & login.unknown_policies).union(login.entry.policies)
            for login in logins
            if login.mount_path == caller.auth_mount
        ]
