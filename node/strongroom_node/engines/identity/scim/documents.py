"""Read a client's users and groups as SCIM documents."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim.messages import Document
from strongroom_node.identity import groups, keys, scim
from strongroom_node.identity.scim import Kind, SCIMClient, SCIMResource
from strongroom_node.sdk.concurrency.pacing import KEY_COST, iter_time_sliced
from strongroom_node.sdk.internal.scim import BASE_PATH
from strongroom_node.sdk.parsing.timestamps import format_micros

if TYPE_CHECKING:
    from strongroom_node.engines.identity.scim.parser import Filter, Projection

_CORE_SCHEMA: Final = "urn:ietf:params:scim:schemas:core:2.0:"
_SCAN_BATCH_SIZE: Final = 100
"""Number of resources that a filter without an index loads and evaluates at a time."""
_KEY_BATCH_SIZE: Final = 5000
"""Number of keys that are skipped at a time on the way to a page."""


def build_location(engine: IdentityEngine, path: str) -> str:
    """Return the URL of a path below `identity/scim/v2/`."""
    return f"{engine.system.api_address().rstrip('/')}/v1/{engine.system.namespace.path}{BASE_PATH}{path}"


@dataclass(frozen=True, slots=True)
class Directory:
    """The users or the groups of one client. Nothing else is visible through it."""

    engine: IdentityEngine
    client: SCIMClient
    kind: Kind

    def read(self, resource_id: str) -> Document | None:
        """Return a resource without a group's members, or None if the client does not manage it."""
        store = self.engine.store
        resource = scim.get_resource(store.view, self.client, self.kind, resource_id)
        if resource is None:
            return None
        if self.kind == "group":
            group = store.get_group(resource_id)
            if group is None:
                return None
            display_name = resource.display_name or group.name
            return {**self._describe(group.id, resource, group.created, group.updated), "displayName": display_name}
        entity = store.read_entity_uncached(resource_id)
        if entity is None:
            return None
        document = {**self._describe(entity.id, resource, entity.created, entity.updated), "userName": entity.name}
        if "active" in document:
            document["active"] = not entity.disabled
        memberships = self._describe_memberships(entity.id)
        return {**document, "groups": memberships} if memberships else document

    def _describe(self, resource_id: str, resource: SCIMResource, created: int, updated: int) -> Document:
        resource_type = self.kind.title()
        extensions = (name for name in resource.attributes if name.startswith("urn:"))
        return {
            "schemas": [_CORE_SCHEMA + resource_type, *extensions],
            "id": resource_id,
            **resource.attributes,
            "meta": {
                "resourceType": resource_type,
                "created": format_micros(created),
                "lastModified": format_micros(max(updated, resource.updated)),
                "location": build_location(self.engine, f"{resource_type}s/{resource_id}"),
            },
        }

    def _describe_memberships(self, entity_id: str) -> list[Document]:
        store = self.engine.store
        return [
            {
                "value": group.id,
                "display": resource.display_name or group.name,
                "$ref": build_location(self.engine, f"Groups/{group.id}"),
            }
            for group_id in groups.list_direct_groups(store.view, entity_id)
            if (resource := scim.get_resource(store.view, self.client, "group", group_id))
            and (group := store.get_group(group_id))
        ]

    async def _read_all(self, resource_ids: list[str]) -> list[Document]:
        return [each async for resource_id in iter_time_sliced(resource_ids) if (each := self.read(resource_id))]

    async def render(self, resource_ids: list[str], projection: Projection | None) -> list[Document]:
        """Return resources as a response shows them, skipping those that the client does not manage."""
        documents = await self._read_all(resource_ids)
        if projection is not None:
            documents = await self.engine.system.run_blocking(projection.apply, documents)
        if self.kind == "group" and (projection is None or projection.has_members):
            prefix = build_location(self.engine, "Users/")
            for document in documents:
                member_ids = groups.list_members(self.engine.store.view, document["id"])
                document["members"] = [
                    {"value": member_id, "$ref": prefix + member_id}
                    async for member_id in iter_time_sliced(member_ids, KEY_COST)
                ]
        return documents

    async def list_page(self, offset: int, count: int) -> tuple[list[str], int]:
        """Return the IDs on a page and the number of all resources. Only keys are read."""
        view = self.engine.store.view
        prefix = scim.build_resource_prefix(self.client, self.kind)
        total = view.count(prefix)
        if offset >= total or not count:
            return [], total
        after = ""
        async for start in iter_time_sliced(range(0, offset, _KEY_BATCH_SIZE), _KEY_BATCH_SIZE * KEY_COST):
            after = max(view.list_page(prefix, after, min(_KEY_BATCH_SIZE, offset - start)), default=after)
        return view.list_page(prefix, after, count), total

    async def search(self, query_filter: Filter) -> list[str]:
        """Return the IDs of the resources that match a filter."""
        view = self.engine.store.view
        candidate_ids = self._list_candidates(query_filter.equalities)
        matching_ids: list[str] = []
        for start in range(0, len(candidate_ids), _SCAN_BATCH_SIZE):
            documents = await self._read_all(candidate_ids[start : start + _SCAN_BATCH_SIZE])
            for document in documents if query_filter.member_ids else ():
                member_ids = (each for each in query_filter.member_ids if groups.has_member(view, document["id"], each))
                document["members"] = [{"value": member_id} for member_id in member_ids]
            matches = await self.engine.system.run_blocking(query_filter.select, documents)
            matching_ids += (document["id"] for document in matches)
        return matching_ids

    def _list_candidates(self, equalities: dict[str, str]) -> list[str]:
        """Return the IDs that an index has for one of a filter's equalities, or else all of the client's IDs."""
        view = self.engine.store.view
        name_attribute, name_index = (
            ("username", keys.ENTITY_NAME) if self.kind == "user" else ("displayname", keys.GROUP_NAME)
        )
        if "id" in equalities:
            return [equalities["id"]]
        if name_attribute in equalities:
            index_entry = view.get(name_index + keys.encode_name(equalities[name_attribute]))
            prefix = scim.build_display_name_prefix(self.client, equalities[name_attribute])
            linked_ids = view.list_page(prefix, limit=1) if self.kind == "group" else []
            return linked_ids or ([] if index_entry is None else [keys.unpack_pair(index_entry)[0]])
        if "externalid" in equalities:
            return view.list_page(scim.build_external_id_prefix(self.client, self.kind, equalities["externalid"]))
        return view.list_page(scim.build_resource_prefix(self.client, self.kind))
