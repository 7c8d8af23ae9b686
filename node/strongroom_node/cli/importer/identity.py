"""Entities, groups and their aliases, which keep their IDs."""

from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import Collection, ImportContext, RecordIntent, drop_empty
from strongroom_node.cli.importer.servers import ReadOnlyServer


def _strip_namespace(record_id: str) -> str:
    """Remove the suffix that OpenBao gives to an ID in a namespace. The target's IDs are plain UUIDs."""
    return record_id.partition(".")[0]


class _IdentityCollection(Collection):
    """Items whose names are the source's IDs."""

    def _build_path(self, server: ReadOnlyServer, name: str) -> str:
        return self.prefix + (name if server is self.context.source else _strip_namespace(name))


class IdentityRecords(_IdentityCollection):
    """Entities or groups, with their aliases but without memberships. `record_type` is `entity` or `group`."""

    def __init__(self, context: ImportContext, kind: str, record_type: str) -> None:
        super().__init__(context, kind, f"identity/{record_type}/id/")
        self._record_type = record_type

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read the configurable fields. An alias's `metadata` is left out, because every login rewrites it."""
        record = await server.read(self._build_path(server, name))
        if record is None or _strip_namespace(record["id"]) != _strip_namespace(name):
            return None  # the ID of a merged entity resolves to the entity it was merged into
        aliases = [
            drop_empty(
                {field: alias.get(field) for field in ("id", "name", "mount_accessor", "custom_metadata", "local")}
            )
            for alias in record.get("aliases") or filter(None, [record.get("alias")])
        ]
        return drop_empty(
            {field: record.get(field) for field in ("name", "type", "metadata", "disabled")}
            | {
                "policies": sorted({policy.strip().lower() for policy in record.get("policies") or ()} - {""}),
                "aliases": sorted(aliases, key=lambda alias: alias["id"]),
            }
        )

    async def build_comparable_states(self, name: str, source: Body, target: Body | None) -> tuple[Body, Body | None]:
        """Translate the aliases' accessors, and drop the aliases of auth methods that are not imported."""
        accessors, aliases = self.context.accessors, []
        if name != _strip_namespace(name):
            self.report_omission(
                name, "the ID's namespace suffix is dropped; use kv move for secrets whose paths contain the ID"
            )
        for alias in source.get("aliases", ()):
            if alias["mount_accessor"] in accessors:
                accessor = accessors[alias["mount_accessor"]]
                aliases.append({**alias, "id": _strip_namespace(alias["id"]), "mount_accessor": accessor})
            else:
                self.report_omission(name, f"the alias on {alias['mount_accessor']}: that auth method is not imported")
        return drop_empty({**source, "aliases": aliases}), target

    def may_restrict(self, item: Body | None) -> bool:
        """Return whether the record is disabled or has a policy."""
        return item is None or "disabled" in item or "policies" in item

    async def write(self, name: str, source: Body, target: Body | None, _record_intent: RecordIntent) -> None:
        """Create or replace the record under its ID."""
        desired, _ = await self.build_comparable_states(name, source, target)
        await self.context.target.write(f"sys/import/{self._record_type}/{_strip_namespace(name)}", desired)

    async def delete(self, name: str) -> None:
        """Delete the record."""
        await super().delete(_strip_namespace(name))


class GroupMembers(_IdentityCollection):
    """The members of groups. They are written after all groups, which may contain each other."""

    may_list_absent_items = True  # a group without members

    def __init__(self, context: ImportContext) -> None:
        super().__init__(context, "group member lists", "identity/group/id/", "group members")

    def build_report_path(self, name: str) -> str:
        """Return the member list's path in reports, which must differ from the path of the group itself."""
        return f"{self.prefix}{name} (members)"

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read the members. Those of an external group are left out, because each login sets them."""
        group = await server.read(self._build_path(server, name))
        if group is None:
            return None
        fields = ("member_group_ids",) if group["type"] == "external" else ("member_group_ids", "member_entity_ids")
        members = {field: sorted(map(_strip_namespace, group.get(field) or ())) for field in fields}
        return members if any(members.values()) else None

    def may_restrict(self, _item: Body | None) -> bool:
        """Return True, because the members get the policies of the group and of its ancestors."""
        return True

    async def write(self, name: str, source: Body, target: Body | None, record_intent: RecordIntent) -> None:
        """Replace the members."""
        await super().write(_strip_namespace(name), source, target, record_intent)

    async def delete(self, name: str) -> None:
        """Remove all members."""
        members = await self.read(self.context.target, name)
        await self.context.target.write(self.prefix + _strip_namespace(name), {field: [] for field in members or ()})
