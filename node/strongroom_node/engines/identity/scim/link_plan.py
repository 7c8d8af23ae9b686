"""Plan how existing entities and groups become the resources of a SCIM client. Nothing is written here."""

from dataclasses import dataclass
from typing import Any, Literal

from strongroom_node.engines.identity.scim import logins
from strongroom_node.engines.identity.scim.groups import find_pushed_group, is_display_name_taken
from strongroom_node.engines.identity.scim.messages import is_valid_name
from strongroom_node.identity import keys, scim
from strongroom_node.identity.records import Entity, Group
from strongroom_node.identity.scim import Kind, SCIMClient
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced


@dataclass(frozen=True, slots=True)
class LinkStep:
    """What happens to one entity or group."""

    action: Literal["link", "merge", "nest", "rename-alias", "unlink", "skip"]
    record: Entity | Group
    new_name: str = ""
    """The new name of a linked entity, or of the alias."""
    user: Entity | None = None
    """The provisioned user into which the entity is merged."""
    pushed_group: Group | None = None
    """The provider's group that replaces the group's members."""
    reason: str = ""

    @property
    def kind(self) -> Kind:
        """Return the kind of the record."""
        return "user" if isinstance(self.record, Entity) else "group"

    def describe(self, client: SCIMClient) -> dict[str, Any]:
        """Return the step as the plan shows it."""
        return {
            "action": self.action,
            "kind": self.kind,
            "id": self.record.id,
            "name": self.record.name,
            "alias": get_alias_name(client, self.record),
            "policies": list(self.record.policies or ()),
            "new_name": self.new_name,
            "into": self.user and {"id": self.user.id, "name": self.user.name, "disabled": self.user.disabled},
            "member_group": self.pushed_group and {"id": self.pushed_group.id, "name": self.pushed_group.name},
            "reason": self.reason,
        }


def get_alias_name(client: SCIMClient, record: Entity | Group) -> str:
    """Return the name of an object's alias on the client's auth method, or ""."""
    alias = record.get_alias(client.alias_mount_accessor) if isinstance(record, Entity) else record.alias
    return alias.name if alias is not None and alias.mount_accessor == client.alias_mount_accessor else ""


class LinkPlanner:
    """Plans the steps for one client."""

    def __init__(self, store: IdentityStore, client: SCIMClient) -> None:
        self._store = store
        self._client = client
        self._repairs: dict[str, LinkStep] = {}
        self._linked_ids: set[str] = set()

    async def plan(self, records: list[Entity | Group], limit: int) -> list[LinkStep]:
        """Return the steps for these objects, or else up to `limit` steps for those of the client's auth method."""
        await self._find_repairs()
        if records:
            return [await self._plan_record(record) async for record in iter_time_sliced(records)]
        view = self._store.view
        steps = list(self._repairs.values())[:limit]
        async for entity_id in logins.iter_alias_owners(view, keys.ALIAS_NAME, self._client):
            if len(steps) == limit or entity_id in self._repairs or scim.is_provisioned(view, entity_id):
                continue
            entity = self._store.read_entity_uncached(entity_id)
            if entity is not None and view.get(scim.DEACTIVATED + entity_id) is None:
                steps.append(await self._plan_record(entity))
        async for group_id in logins.iter_alias_owners(view, keys.GROUP_ALIAS_NAME, self._client):
            group = self._store.get_group(group_id)
            if len(steps) < limit and group is not None and scim.get_owner(view, "group", group_id) is None:
                steps.append(await self._plan_record(group))
        return steps

    async def _find_repairs(self) -> None:
        """Find the provisioned users to which the person's logins do not lead."""
        store = self._store
        client = self._client
        claimed_names: set[str] = set()
        async for user_id in logins.iter_names(store.view, scim.build_resource_prefix(client, "user")):
            user = store.read_entity_uncached(user_id)
            name = "" if user is None else logins.get_expected_name(store, client, user)
            if user is None or not is_valid_name(name):
                continue
            if (duplicate := logins.find_duplicate(store, client, user)) is not None:
                self._repairs[duplicate.id] = self._plan_merge(user, duplicate)
            elif user.disabled and not logins.is_unmatched(store, client, user):
                continue  # its alias blocks the name under which the person logged in
            elif keys.encode_name(name) not in claimed_names and not store.get_entity_by_alias(
                client.alias_mount_accessor, name
            ):
                claimed_names.add(keys.encode_name(name))
                self._repairs[user.id] = LinkStep("rename-alias", user, name)

    def _plan_merge(self, user: Entity, duplicate: Entity) -> LinkStep:
        if duplicate.id in self._repairs:
            return LinkStep("skip", duplicate, reason="several provisioned users have its login name")
        other_accessors = {alias.mount_accessor for alias in user.aliases} - {self._client.alias_mount_accessor}
        if any(map(duplicate.get_alias, other_accessors)):
            return LinkStep(
                "skip", duplicate, reason="it and its provisioned user have aliases on one other auth method"
            )
        return LinkStep("merge", duplicate, user=user)

    async def _plan_record(self, record: Entity | Group) -> LinkStep:
        if record.id in self._repairs:
            return self._repairs[record.id]
        view = self._store.view
        if isinstance(record, Group):
            pushed = find_pushed_group(self._store, self._client, record)
            if pushed is not None and pushed.alias is None:
                return LinkStep("nest", record, pushed_group=pushed)
            reason = await self._find_group_obstacle(record)
            return LinkStep("skip" if reason else "link", record, reason=reason)
        if scim.is_provisioned(view, record.id) or view.get(scim.DEACTIVATED + record.id) is not None:
            return LinkStep("skip", record, reason="it is a user, a deleted user or the principal of a SCIM client")
        self._linked_ids.add(record.id)
        # A provider searches for the `userName`, which is the entity's name.
        name = get_alias_name(self._client, record) if self._client.alias_attribute == "userName" else ""
        is_free = is_valid_name(name) and self._store.get_entity_by_name(name) is None
        return LinkStep("link", record, name if is_free else "")

    async def _find_group_obstacle(self, group: Group) -> str:
        view = self._store.view
        if scim.get_owner(view, "group", group.id) is not None:
            return "a SCIM client already manages it"
        alias_name = get_alias_name(self._client, group)
        with view.transaction() as tx:
            is_taken = is_display_name_taken(tx, self._client, alias_name or group.name, group.id)
        if is_taken or view.list_page(scim.build_external_id_prefix(self._client, "group", alias_name), limit=1):
            return "the provider has already created another group for it, to which its policies must be moved"
        if group.type == "external":
            return "" if alias_name else "it has no alias on the client's auth method"
        # Neither the provider nor an administrator would ever remove the following members.
        if view.list_page(f"{keys.GROUP_CHILD}{group.id}/", limit=1):
            return "it has member groups"
        async for member_id in logins.iter_names(view, f"{keys.GROUP_MEMBER}{group.id}/"):
            if member_id not in self._linked_ids and scim.get_resource(view, self._client, "user", member_id) is None:
                return "it has members that the client does not manage"
        return ""
