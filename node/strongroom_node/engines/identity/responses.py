"""The fields of this engine's responses, for OpenAPI, `path-help` and the web UI."""

from typing import Final

from strongroom_node.sdk.fields import AnyValue, Field, Map, StringList, Text

Fields = dict[str, Field]

RECORD: Final[Fields] = {
    "name": Text("Name of the record."),
    "id": Text("ID of the record."),
    "namespace_id": Text("ID of the namespace."),
}
ENTITY: Final[Fields] = {
    **RECORD,
    "policies": StringList("Policies of the entity."),
    "metadata": Map("Metadata of the entity."),
    "aliases": AnyValue("The entity's aliases, one for each auth method."),
    "group_ids": StringList("All groups of the entity."),
    "direct_group_ids": StringList("Groups that list the entity as a member."),
    "inherited_group_ids": StringList("Groups that the entity belongs to through its direct groups."),
    "merged_entity_ids": StringList("Entities that were merged into this one."),
}
GROUP: Final[Fields] = {
    **RECORD,
    "type": Text("`internal` or `external`."),
    "policies": StringList("Policies of the group."),
    "metadata": Map("Metadata of the group."),
    "alias": Map("The alias of an external group."),
    "member_entity_ids": StringList("Entities in the group."),
    "member_group_ids": StringList("Member groups of the group."),
    "parent_group_ids": StringList("Groups that contain this group."),
}
ALIAS: Final[Fields] = {
    **RECORD,
    "canonical_id": Text("ID of the entity or group."),
    "mount_path": Text("Path of the auth method."),
    "mount_type": Text("Type of the auth method."),
    "metadata": Map("Metadata that the auth method set."),
    "merged_from_canonical_ids": StringList("Entities that had this alias before a merge."),
}
MFA_METHOD: Final[Fields] = {**RECORD, "type": Text("Type of the method.")}
IDENTITY_TOKEN: Final[Fields] = {
    "token": Text("The signed JWT.", secret=True),
    "client_id": Text("Audience of the token."),
}
