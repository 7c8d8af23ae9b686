"""Cubbyholes, including those that hold wrapped responses."""

import hashlib
from typing import Final

import msgspec

from strongroom_node.core.wrapping import WrapRecord
from strongroom_node.takeover.context import Conversion, SourceMount, SourceNamespace
from strongroom_node.takeover.converters.tokens.owners import OwnerIndex
from strongroom_node.takeover.errors import FormatInvalid, Obsolete, Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record
from strongroom_node.tokens.policies import RESPONSE_WRAPPING_POLICY

_MOUNT: Final = "cubbyhole/"


class CubbyholeConverter:
    """Matches each cubbyhole's storage directory to its token. Convert the tokens before calling `convert`."""

    def __init__(self, conversion: Conversion, owners: OwnerIndex) -> None:
        self._owners = owners
        self._tokens_by_directory = conversion.create_index()
        """The token of each directory that has data; empty until the token is read."""
        self._mounts: list[tuple[SourceMount, bytes]] = []
        """The mounts that have data, each with the salt of its namespace's tokens."""
        for namespace in conversion.namespaces.values():
            mount = namespace.mounts[_MOUNT]
            for record in mount.scan():
                self._tokens_by_directory.put(record.name.partition("/")[0])
            if mount.store.has_records(mount.prefix):
                self._mounts.append((mount, _read_salt(namespace)))

    def add_owner(self, token: str, cubbyhole_id: str, salted_id: str) -> None:
        """Record a token as the owner of its cubbyhole directories.

        A directory is named after the token's `cubbyhole_id`. For a custom token ID, the name may instead be a hash,
        which differs for each mount.
        """
        directories = [cubbyhole_id]
        if not token.startswith(("hvs.", "s.")):
            directories += [_hash_directory(mount, salt, token, salted_id) for mount, salt in self._mounts]
        for directory in directories:
            if directory and self._tokens_by_directory.get(directory) is not None:
                self._tokens_by_directory.put(directory, token.encode())

    def convert(self, namespace: SourceNamespace) -> None:
        """Convert a namespace's cubbyholes.

        The takeover report lists all omitted secrets in one entry, because cubbyhole paths are private.
        """
        mount = namespace.mounts[_MOUNT]
        for record in mount.scan():
            with mount.item("", "cubbyhole_secrets") as item:
                self._put_secret(mount, item, record)

    def _put_secret(self, mount: SourceMount, item: Item, record: Record) -> None:
        value = item.read(record)
        directory, _, path = record.name.partition("/")
        token = self._tokens_by_directory.get(directory)
        owner = self._owners.find(token.decode(), mount.namespace) if token else None
        if owner is None or owner.outcome is Outcome.OBSOLETE:
            raise Obsolete
        if owner.outcome is not Outcome.CONVERTED:
            raise Omitted("the cubbyholes of omitted tokens are lost")
        fields = JSONFields.decode(value)
        tokens = mount.namespace.components.tokens
        tokens.register_owning_token(item.tx, owner.key)
        if (
            path == "wrapinfo"
            and (entry := tokens.get_stored(owner.key))
            and entry.policies == (RESPONSE_WRAPPING_POLICY,)
        ):
            item.track(fields)
            wrap_record = WrapRecord(
                fields.time("creation_time"), fields.seconds("creation_ttl"), fields.text("creation_path")
            )
            value = msgspec.json.encode(wrap_record)
        item.tx.put(f"{owner.key}/{path}", value)


def _read_salt(namespace: SourceNamespace) -> bytes:
    """Decrypt the token store's salt without marking its record as converted. Return b"" if that is not possible."""
    record = namespace.get("sys/token/salt")
    try:
        return b"" if record is None else record.peek()
    except FormatInvalid:
        return b""


def _hash_directory(mount: SourceMount, salt: bytes, token: str, salted_id: str) -> str:
    if not mount.namespace.namespace.is_root:
        salted_id = hashlib.sha1(salt + token.encode(), usedforsecurity=False).hexdigest()
    return hashlib.sha1((mount.entry.uuid + salted_id).encode(), usedforsecurity=False).hexdigest()
