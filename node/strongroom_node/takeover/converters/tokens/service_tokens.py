"""Convert a namespace's service tokens, parents first.

A token is *converted*, *obsolete* (dropped because no client can use it) or *omitted* (dropped because it
cannot be converted). If a token is dropped, its children are dropped too.
"""

import math
from typing import Final

from msgspec.structs import replace

from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.tokens import entries
from strongroom_node.takeover.converters.tokens.cubbyholes import CubbyholeConverter
from strongroom_node.takeover.converters.tokens.omissions import TOKENS, OmissionCounter, build_omission_path
from strongroom_node.takeover.converters.tokens.owners import OwnerIndex, OwnerToken
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record

_PREFIX: Final = "sys/token/id/"


class TokenConverter:
    """Converts the tokens of one namespace. The tokens of its ancestor namespaces must be converted first."""

    def __init__(
        self, namespace: SourceNamespace, owners: OwnerIndex, cubbyholes: CubbyholeConverter, omissions: OmissionCounter
    ) -> None:
        self._namespace = namespace
        self._owners = owners
        self._cubbyholes = cubbyholes
        self._omissions = omissions

    def convert_all(self) -> None:
        """Convert the tokens in key order. A token whose parent is not converted yet waits for a second pass."""
        for record in self._namespace.scan(_PREFIX):
            token, parent_token = _peek_ids(record)
            parent = self._find_parent(parent_token)
            if parent_token and (parent is None or parent.outcome == Outcome.PENDING):
                self._owners.add_unconverted(token, record)
            else:
                self._convert(record)
        for record in self._namespace.scan(_PREFIX):
            for pending in reversed(self._list_pending_ancestors(record)):
                self._convert(pending)

    def _find_parent(self, token: str) -> OwnerToken | None:
        try:
            return self._owners.find(token, self._namespace) if token else None
        except Omitted:
            return OwnerToken(Outcome.OMITTED)

    def _list_pending_ancestors(self, record: Record) -> list[Record]:
        """Return a token's record, followed by those of its pending ancestors, nearest first. A cycle ends the list."""
        chain = {record.number: record}
        while (
            (parent := self._find_parent(_peek_ids(record)[1])) and parent.record and parent.outcome == Outcome.PENDING
        ):
            record = parent.record
            if record.number in chain:
                break
            chain[record.number] = record
        return list(chain.values())

    def _convert(self, record: Record) -> None:
        token = ""
        salted_id = record.key.rpartition("/")[2]
        with self._namespace.item(build_omission_path(self._namespace.mounts["auth/token/"]), "tokens") as item:
            fields = item.read_json(record)
            token = fields.text("id", "ID")
            self._cubbyholes.add_owner(token, fields.text("cubbyhole_id"), salted_id)
            self._put_token(item, fields, token, salted_id)
        if not item.is_converted:
            self._owners.add_unconverted(token, record)
            self._omissions.count(item, TOKENS)

    def _put_token(self, item: Item, fields: JSONFields, token: str, salted_id: str) -> None:
        namespace = self._namespace
        entry, auth = entries.read_live_token(namespace, item, fields, salted_id)
        mount = entries.find_auth_mount(namespace, entry)
        item.path = build_omission_path(mount)
        # A token whose parent is missing stays valid, because old Vault versions left the parent ID in orphan tokens.
        parent = self._find_parent(fields.text("parent", "Parent"))
        if parent is not None and parent.outcome is Outcome.OBSOLETE:
            raise Obsolete
        if mount.omission:
            raise Omitted(mount.omission)
        if parent is not None and parent.outcome is not Outcome.CONVERTED:
            raise Omitted("its parent is omitted")
        entries.require_supported(namespace, entry, fields, auth)
        entry = entries.complete_entry(mount, item, entry, fields, auth, token)
        tokens = namespace.components.tokens
        if not token or not token.endswith(namespace.namespace.suffix) or tokens.is_stored(item.tx, entry.key):
            raise Omitted("its ID is not valid, or not unique")
        tokens.import_in_transaction(item.tx, entry if parent is None else replace(entry, parent=parent.key))
        # A catch-up could not notice the cubbyhole of a custom ID, a missing parent's fate, or a new mount at the path.
        has_known_parent = parent is not None or not fields.text("parent", "Parent")
        directory = fields.text("cubbyhole_id") if token.startswith(("hvs.", "s.")) else ""
        if directory and has_known_parent and entry.path.startswith(mount.entry.path):
            valid_until = entry.expire_time or math.inf
            mount.allow_reuse(
                item, valid_until=valid_until, owner_index=parent.log_index if parent else 0, directory=directory
            )


def _peek_ids(record: Record) -> tuple[str, str]:
    """Return a token's ID and its parent's ID. Both are empty for a corrupt record, which is omitted later."""
    try:
        fields = JSONFields.decode(record.peek())
        return fields.text("id", "ID"), fields.text("parent", "Parent")
    except Omitted:
        return "", ""
