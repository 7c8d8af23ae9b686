"""The stored form of an event, and the IDs that order events. No I/O."""

import re
from hashlib import blake2b
from typing import Any, Final

import msgspec

from strongroom_storage.crypto.entropy import random_bytes, random_uuid

_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_SEQUENCE_DIGITS: Final = 12
_RUN: Final = slice(9, 23)
"""The three middle groups of a UUID, which have 42 random bits."""


class PluginInfo(msgspec.Struct, frozen=True, omit_defaults=True):
    """The mount that emitted an event, under Vault's field names. `version` is a KV mount's `version` option."""

    mount_class: str
    mount_accessor: str
    mount_path: str
    plugin: str
    plugin_version: str = ""
    version: str = ""


class Event(msgspec.Struct, frozen=True, array_like=True):
    """The record of a committed change. It contains names and paths, but never a secret value.

    `namespace` is the namespace's path, such as `a/b/`, or "" for root. `time` is in Unix seconds.
    """

    id: str
    time: float
    type: str
    namespace_id: str = ""
    namespace: str = ""
    metadata: dict[str, Any] = {}
    plugin: PluginInfo | None = None
    entity_ids: tuple[str, ...] = ()
    note: str = ""
    audience: tuple[str, ...] = ()
    """For a control group's event: who may see its request. It is not delivered."""

    @property
    def path(self) -> str:
        """Return the API path in the event's namespace that subscribers need access to, or "" if there is none."""
        path = self.metadata.get("path") or self.metadata.get("data_path")
        return path if isinstance(path, str) else ""

    @property
    def tenant(self) -> str:
        """Return the name of the event's top-level namespace; "" for root."""
        return self.namespace.partition("/")[0]

    @property
    def tenant_key(self) -> str:
        """Return a short digest of `tenant`, for storage keys and counters; "" for root."""
        return self.tenant and blake2b(self.tenant.encode(), digest_size=8).hexdigest()


encode_event: Final = msgspec.msgpack.Encoder().encode
decode_event: Final = msgspec.msgpack.Decoder(Event).decode


def generate_run() -> str:
    """Generate the ID of a *run*: the events that one active node appends to one history.

    It distinguishes events that share a sequence number, as they can after a restore or a DR promotion.
    """
    return random_uuid()[_RUN]


def generate_event_id(sequence: int, run: str = "") -> str:
    """Generate a UUID that ends with the event's run, by default a new one, and its sequence number."""
    return f"{random_bytes(4).hex()}-{run or generate_run()}-{sequence:0{_SEQUENCE_DIGITS}x}"


def parse_run(event_id: str) -> str:
    """Return the run of a valid event ID."""
    return event_id[_RUN]


def parse_sequence(event_id: str) -> int:
    """Return the sequence number of a valid event ID."""
    return int(event_id[-_SEQUENCE_DIGITS:], 16)


def is_event_id(text: str) -> bool:
    """Return whether a text has the form of an event ID."""
    return _ID.fullmatch(text) is not None
