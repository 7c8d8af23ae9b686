"""Decoding of `initialize` stanzas into the requests that configure a new cluster. No I/O."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.config.decode import iter_stanzas
from strongroom_node.config.initialize.sources import (
    ValueSource,
    convert_value,
    decode_value,
    iter_sources,
    require_known_keys,
)
from strongroom_node.config.report import NoticeCollector, SourceLocation
from strongroom_node.hcl import Block, HCLError, ObjectValue

OPERATIONS: Final = ("create", "update", "patch", "read", "list", "scan", "delete")

FIELD_TYPES: Final = {
    "when": "bool",
    "operation": "string",
    "path": "string",
    "token": "string",
    "data": "map",
    "headers": "map",
    "allow_failure": "bool",
}
"""The fields of a request, and the type that each is converted to."""

_NAME_PATTERN: Final = r"[A-Za-z_][A-Za-z0-9_-]*"


@dataclass(frozen=True, slots=True)
class SelfInitRequest:
    """One `request` block. `condition` is its stanza's `when`. `fields` and `condition` may contain `ValueSource`s."""

    stanza: str
    name: str
    fields: Mapping[str, Any] = field(repr=False)
    condition: Any = field(repr=False)
    location: SourceLocation = field(compare=False)
    parameter_locations: Mapping[str, SourceLocation] = field(default_factory=dict, compare=False, repr=False)

    @property
    def key(self) -> tuple[str, str]:
        """Return the names by which later requests refer to this one."""
        return self.stanza, self.name

    def __str__(self) -> str:
        """Return the location and names, for messages."""
        return self.locate_parameter("")

    def locate_parameter(self, name: str) -> str:
        """Return the location of a member of `data` and the request's names, for messages."""
        location = self.parameter_locations.get(name, self.location)
        return f'{location}: initialize "{self.stanza}", request "{self.name}"'


def decode_initialize(
    block: Block, earlier_requests: Sequence[SelfInitRequest], collector: NoticeCollector
) -> list[SelfInitRequest]:
    """Return the requests of a stanza, which may refer to `earlier_requests`. Raises HCLError."""
    stanza = _read_name(block, "initialize", {request.stanza for request in earlier_requests})
    require_known_keys(block.body, ("request", "when"))
    earlier_keys = {request.key for request in earlier_requests}
    condition = _decode_field(block.body, "when", earlier_keys, collector) if block.body.find_all("when") else True
    requests: list[SelfInitRequest] = []
    for request_block in iter_stanzas(block.body, "request"):
        name = _read_name(request_block, "request", {request.name for request in requests})
        fields = _decode_fields(request_block, earlier_keys, collector)
        data = request_block.body.find("data")
        parameters = data.items if isinstance(data, ObjectValue) else ()
        locations = {item.keys[0].text: collector.locate(item.position) for item in parameters}
        location = collector.locate(request_block.position)
        requests.append(SelfInitRequest(stanza, name, fields, condition, location, locations))
        earlier_keys.add((stanza, name))
    if not requests:
        raise HCLError(block.position, f'initialize "{stanza}" has no request')
    return requests


def _read_name(block: Block, kind: str, used_names: Collection[str]) -> str:
    if len(block.labels) != 1 or not re.fullmatch(_NAME_PATTERN, block.labels[0]):
        raise HCLError(block.position, f"{kind} requires exactly one name, matching {_NAME_PATTERN}")
    if block.labels[0] in used_names:
        raise HCLError(block.position, f'{kind} "{block.labels[0]}" is declared twice')
    return block.labels[0]


def _decode_fields(
    block: Block, earlier_keys: Collection[tuple[str, str]], collector: NoticeCollector
) -> dict[str, Any]:
    require_known_keys(block.body, FIELD_TYPES)
    fields = {item.name: _decode_field(block.body, item.name, earlier_keys, collector) for item in block.body.items}
    for name in ("operation", "path"):
        if not fields.get(name):
            raise HCLError(block.position, f"{name} is missing")
    if isinstance(fields["operation"], str) and fields["operation"] not in OPERATIONS:
        raise HCLError(
            block.body.find_all("operation")[0].position, f"operation must be one of {', '.join(OPERATIONS)}"
        )
    return fields


def _decode_field(
    body: ObjectValue, name: str, earlier_keys: Collection[tuple[str, str]], collector: NoticeCollector
) -> Any:
    """Decode a field, and check its type and that it refers only to the requests in `earlier_keys`."""
    item, *duplicates = body.find_all(name)
    if duplicates:
        raise HCLError(duplicates[0].position, f"{name} is set twice")
    if len(item.keys) > 1:
        raise HCLError(item.keys[1].position, f"{name} does not accept a label")
    value = decode_value(item.value, collector)
    for source in iter_sources(value):
        if source.kind in {"request", "response"} and source.request_key not in earlier_keys:
            stanza, request = source.request_key
            reason = f'there is no earlier request "{request}" in initialize "{stanza}"'
            raise HCLError(source.location.position or item.position, reason)
    try:
        return value if isinstance(value, ValueSource) else convert_value(value, FIELD_TYPES[name])
    except ValueError as error:
        raise HCLError(item.position, f"{name}: {error}") from None
