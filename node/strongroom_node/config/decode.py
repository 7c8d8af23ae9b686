"""Decoding of HCL blocks into dataclass fields, each declared once with its type and default."""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import field, fields
from typing import Any, Final, NamedTuple

from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.values import is_null
from strongroom_node.hcl import Block, HCLError, ListValue, ObjectValue, Value, blocks

type SettingReaders = Mapping[str, tuple[str, Callable[[str, Value], Any]]]
"""Maps a setting's name to its field name and its reader, a function from `values.py` that parses the HCL value."""

_READER_KEY: Final = "read"
_ALIASES_KEY: Final = "aliases"
_SECRET_KEY: Final = "secret"


class Parameter(NamedTuple):
    """A setting of a block that is decoded into a mapping instead of a dataclass. The mapping omits unset settings.

    The configuration reference shows `description`. If that is None, the setting has no effect and causes a notice.
    """

    read: Callable[[str, Value], Any]
    description: str | None


def setting(
    read: Callable[[str, Value], Any],
    default: Any,
    *,
    aliases: tuple[str, ...] = (),
    is_secret: bool = False,
) -> Any:
    """Declare a field of a configuration dataclass. A secret field is hidden from `repr` and sanitized output.

    The field's docstring is its description in the configuration reference.
    """
    metadata = {_READER_KEY: read, _ALIASES_KEY: aliases, _SECRET_KEY: is_secret}
    if isinstance(default, (dict, list)):
        value_type = type(default)
        return field(default_factory=lambda: value_type(default), metadata=metadata, repr=not is_secret)
    return field(default=default, metadata=metadata, repr=not is_secret)


def build_dataclass_readers(config_class: type[Any]) -> dict[str, tuple[str, Callable[[str, Value], Any]]]:
    """Return the field name and reader for every setting name and alias of a dataclass."""
    readers: dict[str, tuple[str, Callable[[str, Value], Any]]] = {}
    for declaration in fields(config_class):
        read = declaration.metadata.get(_READER_KEY)
        if read is not None:
            for name in (declaration.name, *declaration.metadata[_ALIASES_KEY]):
                readers[name] = (declaration.name, read)
    return readers


def build_parameter_readers(parameters: Mapping[str, Parameter]) -> SettingReaders:
    """Return the readers for a block's parameters. Each value is decoded under its setting's own name."""
    return {name: (name, parameter.read) for name, parameter in parameters.items()}


def list_ignored_settings(parameters: Mapping[str, Parameter], settings: Collection[str]) -> list[str]:
    """Return the names in `settings` that are declared to have no effect."""
    return [name for name, parameter in parameters.items() if parameter.description is None and name in settings]


def list_secret_fields(config_class: type[Any]) -> frozenset[str]:
    """Return the names of the fields that hold secrets."""
    return frozenset(declaration.name for declaration in fields(config_class) if declaration.metadata.get(_SECRET_KEY))


def decode_block(
    readers: SettingReaders,
    block: ObjectValue,
    collector: NoticeCollector,
    nested_blocks: Collection[str] = (),
) -> dict[str, Any]:
    """Decode the settings of a block into field values. The caller decodes `nested_blocks`.

    Names are case-insensitive, as in Vault. A misspelled name or a value of the wrong type raises HCLError, and any
    other unknown name produces a notice. If a name is repeated, the last value wins. A null is skipped.
    """
    settings: dict[str, Any] = {}
    for item in block.items:
        if item.name.lower() in nested_blocks:
            continue
        reader = readers.get(item.name) or readers.get(item.name.lower())
        if reader is None:
            collector.report_unknown_key(item, {*readers, *nested_blocks})
            continue
        if len(item.keys) > 1:
            raise HCLError(item.keys[1].position, f"{item.name} does not accept a label")
        field_name, read = reader
        if not is_null(item.value):
            settings[field_name] = read(item.name, item.value)
    return settings


def find_case_variants(parent: ObjectValue, name: str) -> list[str]:
    """Return the distinct case variants of a name that occur in a block, in source order."""
    return list(dict.fromkeys(item.name for item in parent.items if item.name.lower() == name))


def iter_stanzas(parent: ObjectValue, name: str, labels: int = 1) -> Iterator[Block]:
    """Yield every block called `name`. Raises HCLError if an item of that name is not a block."""
    for variant in find_case_variants(parent, name):
        for item in parent.find_all(variant):
            elements = item.value.items if isinstance(item.value, ListValue) else (item.value,)
            for element in elements:
                if not isinstance(element, ObjectValue) and not is_null(element):
                    raise HCLError(element.position, f"{name} must be a block")
        yield from blocks(parent, variant, labels)
