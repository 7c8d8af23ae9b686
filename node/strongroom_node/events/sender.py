"""The senders through which a namespace's components and mounts append to the event log."""

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, Final
from urllib.parse import unquote

from strongroom_node.events.event import PluginInfo, encode_event
from strongroom_node.events.log import EventLog
from strongroom_node.events.types import RESERVED_TYPE_PREFIXES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.system import EVENT_BYTES_MAX
from strongroom_storage.transaction import Transaction

_PATH_FIELDS: Final = ("path", "data_path")


class ScopedEventSender:
    """Implements `sdk.system.EventSender` for a mount. Without a mount, paths are relative to the namespace."""

    def __init__(self, log: EventLog, namespace: Namespace, mount: Mount | None = None) -> None:
        self._log = log
        self._namespace = namespace
        self._mount = mount

    @cached_property
    def _plugin(self) -> PluginInfo | None:
        return None if self._mount is None else _describe_mount(self._mount)

    def for_mount(self, mount: Mount) -> ScopedEventSender:
        """Return the sender of one of the namespace's mounts."""
        return ScopedEventSender(self._log, self._namespace, mount)

    @property
    def is_enabled(self) -> bool:
        """Return whether events may be recorded. False means that recording is certainly off."""
        return self._log.may_be_recording

    def emit(self, tx: Transaction, event_type: str, metadata: Mapping[str, Any]) -> None:
        """Add an event to a transaction on any view. Raises BadRequest if it is invalid or too large."""
        if self._log.may_be_recording:
            self._append(tx, event_type, metadata, (), "")

    def emit_to_audience(
        self, tx: Transaction, event_type: str, metadata: Mapping[str, Any], audience: tuple[str, ...]
    ) -> None:
        """Add an event of the core that only some subscribers may see. The caller limits its size."""
        self._log.append(tx, self._namespace, event_type, metadata, audience=audience)

    async def send(
        self, event_type: str, metadata: Mapping[str, Any], *, entity_ids: Sequence[str] = (), note: str = ""
    ) -> None:
        """Commit an event in its own transaction. Raises BadRequest, or NotActive on a standby."""
        if self._log.is_recording:
            with self._log.view.transaction() as tx:
                self._append(tx, event_type, metadata, entity_ids, note)
            await tx.commit()

    def _append(
        self, tx: Transaction, event_type: str, metadata: Mapping[str, Any], entity_ids: Sequence[str], note: str
    ) -> None:
        metadata = dict(metadata)
        if not event_type or len(encode_event((event_type, metadata, entity_ids, note))) > EVENT_BYTES_MAX:
            raise BadRequest(f"an event must have a type, and must not exceed {EVENT_BYTES_MAX} bytes")
        mount = self._mount
        if mount is not None:
            if mount.type != "kv" or mount.is_external:  # KV's types are fixed, and its paths are those of requests
                _validate_mount_event(event_type, metadata)
            for name in _PATH_FIELDS:
                if name in metadata:
                    metadata[name] = mount.path + metadata[name]
        self._log.append(tx, self._namespace, event_type, metadata, self._plugin, entity_ids, note)


def _validate_mount_event(event_type: str, metadata: Mapping[str, Any]) -> None:
    """Raise BadRequest if a consumer could take the event for one of the core, or of another mount or namespace."""
    if not (event_type.isascii() and event_type.isprintable()) or " " in event_type:
        raise BadRequest("an event type must be printable ASCII without spaces")
    if event_type.lower().startswith(RESERVED_TYPE_PREFIXES):
        raise BadRequest(f"the event type {event_type} is reserved for the server")
    for name in _PATH_FIELDS:
        path = metadata.get(name, "")
        # Consumers request these paths, and their HTTP clients resolve `..`.
        if not isinstance(path, str) or ".." in unquote(path).split("/"):
            raise BadRequest(f'the {name} of an event must be a string without ".." segments')


def _describe_mount(mount: Mount) -> PluginInfo:
    version = (mount.options or {}).get("version", "") if mount.type == "kv" else ""
    return PluginInfo(mount.plugin_kind, mount.accessor, mount.path, mount.type, mount.plugin_version, version)
