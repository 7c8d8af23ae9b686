"""The stored records of entities, aliases and groups. Times are microseconds since the epoch."""

import msgspec


class Alias(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The name of an entity or group in an auth method. `owner` is the ID of that entity or group.

    `metadata` comes from the auth method at each login, `custom_metadata` from the operator. `exact_case_name` is the
    name in the letter case that the auth method reports, and defaults to `name` if empty. A name that differs from it
    only in case belongs to a different caller.
    """

    id: str
    owner: str
    name: str
    mount_accessor: str
    mount_type: str = ""
    metadata: dict[str, str] | None = None
    custom_metadata: dict[str, str] | None = None
    created: int = 0
    updated: int = 0
    local: bool = False
    merged_from: tuple[str, ...] = ()
    exact_case_name: str = msgspec.field(default="", name="spelling")
    is_carried: bool = False
    """Whether a takeover carried the name. It then matches in any case, as it did in Vault, which does not record the
    case that the auth method reports."""
    removal_time: int = 0
    """When the alias of a deleted user is removed, in Unix microseconds; 0 for any other alias."""

    def has_spelling(self, name: str) -> bool:
        """Return whether a name that equals the alias's, ignoring case, also has the expected case."""
        return self.is_carried or (self.exact_case_name or self.name) == name


class Entity(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One caller across all auth methods. An entity has at most one alias per mount.

    An imported entity may reuse the ID of a deleted entity. Tokens older than `created` belong to the deleted one.
    """

    id: str
    name: str
    metadata: dict[str, str] | None = None
    policies: tuple[str, ...] = ()
    disabled: bool = False
    created: int = 0
    updated: int = 0
    merged_ids: tuple[str, ...] = msgspec.field(name="merged", default=())
    aliases: tuple[Alias, ...] = ()
    is_imported: bool = False
    policies_as_given: tuple[str, ...] = ()
    """The policies as the operator wrote them, if different from `policies`. Avoids a perpetual Terraform diff."""
    is_carried: bool = False
    """Whether the source of a takeover created the entity."""

    def get_alias(self, accessor: str) -> Alias | None:
        """Return the entity's alias on a mount, or None."""
        return next((alias for alias in self.aliases if alias.mount_accessor == accessor), None)


class Group(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A named set of entities and groups. Members are stored in separate indexes, so that a group can be large.

    `is_entity_list_set` and `is_group_list_set` distinguish an empty list from one that was never set. An external
    group has an alias, and the auth method determines its members.
    """

    id: str
    name: str
    type: str = "internal"
    metadata: dict[str, str] | None = None
    policies: tuple[str, ...] | None = None
    created: int = 0
    updated: int = 0
    modify_index: int = 1
    alias: Alias | None = None
    is_entity_list_set: bool = msgspec.field(name="members_given", default=False)
    is_group_list_set: bool = msgspec.field(name="groups_given", default=False)
    policies_as_given: tuple[str, ...] = ()
    """The policies as the operator wrote them, if different from `policies`. Avoids a perpetual Terraform diff."""


encode = msgspec.msgpack.Encoder().encode
decode_entity = msgspec.msgpack.Decoder(Entity).decode
decode_group = msgspec.msgpack.Decoder(Group).decode
