"""The gRPC services that a mount's plugin backend calls back into: storage, the system view and events."""

from collections.abc import Callable
from contextvars import Context
from typing import Any

from strongroom_node.plugin_host.backend import messages
from strongroom_node.plugin_host.backend.messages import NANOSECONDS_PER_SECOND
from strongroom_node.plugin_host.backend.requests import build_timestamp
from strongroom_node.plugin_host.backend.responses import decode_object
from strongroom_node.plugin_host.backend.storage import PluginStorage
from strongroom_node.plugin_host.backend_setup import reply_with
from strongroom_node.plugin_host.messages import Callbacks, NumberMessage, TextMessage
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.parsing.protobuf_messages import Empty
from strongroom_node.sdk.parsing.protobuf_struct import Struct, decode_struct
from strongroom_storage.transaction import Transaction


class MountCallbacks:
    """The callbacks of one plugin instance. They all fail once `is_alive` returns False."""

    def __init__(self, engine: Engine, *, is_alive: Callable[[], bool]) -> None:
        self._view = engine.view
        self._storage = PluginStorage(engine.view)
        self._mount = engine.mount
        self._system = engine.system
        self._is_alive = is_alive
        self.request_contexts: list[Context] = []
        """The `contextvars` contexts of the client requests in flight.

        A callback does not identify its request, so a storage write runs in the latest request's context, where the
        namespace's limits apply. The limits do not apply while only revocations or periodic work are in flight.
        """

    def build_grpc_methods(self) -> Callbacks:
        """Return the gRPC methods that the backend may call."""
        system = self._system
        mount = self._mount
        return {
            "/pb.Storage/Get": (TextMessage, self._get),
            "/pb.Storage/List": (TextMessage, lambda prefix: self._list(messages.ListPageArgs(prefix.value))),
            "/pb.Storage/ListPage": (messages.ListPageArgs, self._list),
            "/pb.Storage/Put": (messages.EntryMessage, self._put),
            "/pb.Storage/Delete": (TextMessage, self._delete),
            "/pb.SystemView/DefaultLeaseTTL": reply_with(lambda: _build_duration(system.default_lease_ttl())),
            "/pb.SystemView/MaxLeaseTTL": reply_with(lambda: _build_duration(system.max_lease_ttl())),
            "/pb.SystemView/Tainted": reply_with(lambda: NumberMessage(mount.tainted)),
            "/pb.SystemView/LocalMount": reply_with(lambda: NumberMessage(mount.local)),
            "/pb.SystemView/EntityInfo": (TextMessage, self._read_entity),
            "/pb.SystemView/GroupsForEntity": (TextMessage, self._list_groups),
            "/pb.SystemView/GeneratePasswordFromPolicy": (TextMessage, self._generate_password),
            "/pb.SystemView/ResponseWrapData": (messages.WrapDataArgs, self._wrap_data),
            "/pb.Events/SendEvent": (messages.SendEventArgs, self._send_event),
        }

    def _require_alive(self) -> None:
        """Reject a backend whose caches may be stale. Do not await between this check and the guarded access."""
        if not self._is_alive() or not self._system.is_mounted():
            raise Unavailable("this backend has been replaced or disabled, or its node is no longer active")

    # --- storage

    async def _get(self, key: TextMessage) -> messages.EntryMessage:
        self._require_alive()
        value = self._storage.get(key.value)
        return messages.EntryMessage(None if value is None else messages.StorageEntry(key.value, value))

    async def _list(self, page: messages.ListPageArgs) -> messages.StringList:
        self._require_alive()
        return messages.StringList(
            self._storage.list_page(page.prefix, page.after, page.limit if page.limit > 0 else -1)
        )

    async def _put(self, arguments: messages.EntryMessage) -> Empty:
        entry = arguments.entry or messages.StorageEntry()
        return await self._commit(lambda tx: self._storage.put(tx, entry.key, entry.value))

    async def _delete(self, key: TextMessage) -> Empty:
        return await self._commit(lambda tx: self._storage.delete(tx, key.value))

    async def _commit(self, write: Callable[[Transaction], None]) -> Empty:
        def submit() -> Transaction:
            with self._view.transaction() as tx:
                write(tx)
            return tx

        self._require_alive()
        tx = self.request_contexts[-1].run(submit) if self.request_contexts else submit()
        await tx.commit()
        return Empty()

    # --- events

    async def _send_event(self, arguments: messages.SendEventArgs) -> Empty:
        """Commit an event. The plugin's event ID is replaced with the event's position in the event log."""
        self._require_alive()
        event = arguments.event or messages.EventData()
        metadata = decode_struct(event.metadata or Struct())
        await self._system.events.send(arguments.event_type, metadata, entity_ids=event.entity_ids, note=event.note)
        return Empty()

    # --- system view

    def _get_entity_info(self, entity_id: str) -> dict[str, Any] | None:
        self._require_alive()
        return self._system.entity_info(entity_id) if entity_id else None

    async def _read_entity(self, entity_id: TextMessage) -> messages.EntityReply:
        if (info := self._get_entity_info(entity_id.value)) is None:
            return messages.EntityReply()
        namespace_id = self._system.namespace.id
        aliases = [
            messages.PluginAlias(
                mount_type=alias["mount_type"],
                mount_accessor=alias["mount_accessor"],
                name=alias["name"],
                metadata=alias["metadata"] or {},
                id=alias["id"],
                namespace_id=namespace_id,
                custom_metadata=alias["custom_metadata"] or {},
            )
            for alias in info["aliases"]
        ]
        return messages.EntityReply(
            messages.PluginEntity(info["id"], info["name"], aliases, info["metadata"], info["disabled"], namespace_id)
        )

    async def _list_groups(self, entity_id: TextMessage) -> messages.GroupsReply:
        info = self._get_entity_info(entity_id.value)
        namespace_id = self._system.namespace.id
        groups = () if info is None else info["groups"]
        return messages.GroupsReply(
            [messages.PluginGroup(group["id"], group["name"], group["metadata"], namespace_id) for group in groups]
        )

    async def _generate_password(self, policy: TextMessage) -> TextMessage:
        self._require_alive()
        if not policy.value:
            raise BadRequest("no password policy specified")
        return TextMessage(self._system.generate_password(policy.value))

    async def _wrap_data(self, arguments: messages.WrapDataArgs) -> messages.WrapDataReply:
        self._require_alive()
        if arguments.ttl < NANOSECONDS_PER_SECOND:
            raise BadRequest("the wrapping TTL must be at least one second")
        data = decode_object(self._mount.type, arguments.data)
        info = await self._system.wrap_data(data or {}, arguments.ttl / NANOSECONDS_PER_SECOND, is_jwt=arguments.is_jwt)
        created_at = build_timestamp(self._system.now())
        return messages.WrapDataReply(
            messages.PluginWrapInfo(
                info.ttl * NANOSECONDS_PER_SECOND, info.token, info.accessor, created_at, info.creation_path
            )
        )


def _build_duration(seconds: float) -> NumberMessage:
    return NumberMessage(int(seconds * NANOSECONDS_PER_SECOND))
