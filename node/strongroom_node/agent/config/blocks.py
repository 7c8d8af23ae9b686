"""Lookup and decoding of blocks, shared by the decoders of this package."""

from collections.abc import Collection
from typing import Any

from strongroom_node.config.decode import SettingReaders, build_dataclass_readers, decode_block, iter_stanzas
from strongroom_node.config.report import NoticeCollector, suggest_name
from strongroom_node.config.values import is_null
from strongroom_node.hcl import Block, HCLError, ObjectValue


def drop_items(body: ObjectValue, names: Collection[str] = ()) -> ObjectValue:
    """Return a block without the named items and without nulls, which generated JSON uses for unset values."""
    items = tuple(item for item in body.items if item.name.lower() not in names and not is_null(item.value))
    return ObjectValue(items, body.offset, body.source, body.is_json)


def list_blocks(parent: ObjectValue, name: str, labels: int = 0) -> list[Block]:
    """List the blocks called `name`. `labels` is the number of labels that such a block takes. Raises HCLError."""
    return [block._replace(body=drop_items(block.body)) for block in iter_stanzas(drop_items(parent), name, labels)]


def find_block(parent: ObjectValue, name: str, labels: int = 0) -> Block | None:
    """Return the only block called `name`, or None. Raises HCLError if there are several."""
    blocks = list_blocks(parent, name, labels)
    if len(blocks) > 1:
        raise HCLError(blocks[1].position, f'only one "{name}" block is allowed')
    return blocks[0] if blocks else None


def decode_fields(
    config_type: type[Any], body: ObjectValue, collector: NoticeCollector, nested_blocks: Collection[str] = ()
) -> dict[str, Any]:
    """Decode the settings that the dataclass `config_type` declares. See `decode_block` for unknown keys."""
    return decode_block(build_dataclass_readers(config_type), body, collector, nested_blocks)


def decode_strictly(
    readers: SettingReaders, body: ObjectValue, collector: NoticeCollector, nested_blocks: Collection[str] = ()
) -> dict[str, Any]:
    """Decode a block in which Vault rejects unknown keys. Raises HCLError."""
    valid_keys = {*readers, *nested_blocks}
    for item in body.items:
        if item.name.lower() not in valid_keys:
            raise HCLError(item.position, f'unknown field "{item.name}"', suggest_name(item, valid_keys))
    return decode_block(readers, body, collector, nested_blocks)


def read_type(block: Block, fields: dict[str, Any], name: str) -> str:
    """Return a block's type, from its `type` setting or its label. Raises HCLError if it has neither."""
    block_type: str = fields.get("type") or (block.labels[0] if block.labels else "")
    if not block_type:
        raise HCLError(block.position, f"{name} type must be specified")
    return block_type.lower()
