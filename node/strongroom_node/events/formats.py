"""The two forms in which an event is delivered: a CloudEvent in JSON, and Vault's `EventReceived` in protobuf."""

from dataclasses import dataclass
from typing import Annotated, Any

import msgspec

from strongroom_node.events.log import LoggedEvent
from strongroom_node.ha.index_header import format_index_header
from strongroom_node.plugin_host.backend.messages import EventData
from strongroom_node.sdk.parsing.protobuf_messages import encode_message
from strongroom_node.sdk.parsing.protobuf_struct import encode_struct
from strongroom_node.sdk.parsing.timestamps import format_rfc3339


@dataclass
class _EventPluginInfo:
    mount_class: Annotated[str, 1] = ""
    mount_accessor: Annotated[str, 2] = ""
    mount_path: Annotated[str, 3] = ""
    plugin: Annotated[str, 4] = ""
    plugin_version: Annotated[str, 5] = ""
    version: Annotated[str, 6] = ""


@dataclass
class _EventReceived:
    event: Annotated[EventData | None, 1] = None
    namespace: Annotated[str, 2] = ""
    event_type: Annotated[str, 3] = ""
    plugin_info: Annotated[_EventPluginInfo | None, 4] = None


def encode_json(logged_event: LoggedEvent, cluster_id: str) -> bytes:
    """Encode an event as a CloudEvent. As in Vault, empty fields are omitted."""
    event = logged_event.event
    metadata = _build_metadata(logged_event, cluster_id)
    event_data = {"id": event.id, "metadata": metadata, "entity_ids": event.entity_ids, "note": event.note}
    data = {
        "event": _omit_empty(event_data),
        "namespace": event.namespace,
        "event_type": event.type,
        "plugin_info": event.plugin,
    }
    return msgspec.json.encode(
        {
            "id": event.id,
            "source": f"vault://{cluster_id}",
            "specversion": "1.0",
            "type": "*",
            "data": _omit_empty(data),
            "datacontentype": "application/cloudevents",  # Vault's spelling
            "time": format_rfc3339(event.time),
        }
    )


def encode_protobuf(logged_event: LoggedEvent, cluster_id: str) -> bytes:
    """Encode an event as `logical.EventReceived`."""
    event = logged_event.event
    data = EventData(
        event.id, encode_struct(_build_metadata(logged_event, cluster_id)), list(event.entity_ids), event.note
    )
    plugin = None if event.plugin is None else _EventPluginInfo(**msgspec.structs.asdict(event.plugin))
    return encode_message(_EventReceived(data, event.namespace, event.type, plugin))


def _build_metadata(logged_event: LoggedEvent, cluster_id: str) -> dict[str, Any]:
    return {**logged_event.event.metadata, "vault_index": format_index_header(cluster_id, logged_event.log_index)}


def _omit_empty(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}
