"""The encoded form of every struct is part of the storage format or of a protocol between nodes.

msgspec ignores unknown fields, so a renamed field loses its data without an error. `vectors/struct_fields.txt` therefore
pins each struct's encoding and field names, and the values of the enums that structs contain.
"""

import dataclasses
import enum
import importlib
import pkgutil
import typing
from pathlib import Path

import msgspec
import pytest

from strongroom_node.sdk.request import Request

pytestmark = pytest.mark.pinned_table

PINNED = Path(__file__).parents[1] / "vectors" / "struct_fields.txt"
PACKAGES = ("strongroom_storage", "strongroom_cluster", "strongroom_node")
NEVER_ENCODED = (Request,)


def find_structs():
    for package in map(importlib.import_module, PACKAGES):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith("__main__"):
                for value in vars(importlib.import_module(module.name)).values():
                    if isinstance(value, type) and issubclass(value, msgspec.Struct) and is_ours(value):
                        yield value


def is_ours(kind):
    return kind.__module__.startswith(PACKAGES)


def collect_shapes(kind, shapes):
    """Add the encoding and the names of `kind`, and of every type that it contains."""
    for argument in typing.get_args(kind):
        collect_shapes(argument, shapes)
    if not isinstance(kind, type) or not is_ours(kind) or (name := f"{kind.__module__}.{kind.__name__}") in shapes:
        return
    if issubclass(kind, enum.Enum):
        shapes[name] = ["enum", *(str(member.value) for member in kind)]
        return
    if issubclass(kind, msgspec.Struct):
        config = kind.__struct_config__
        tag = "" if config.tag is None else f":{config.tag_field}={config.tag}"
        shapes[name] = [("array" if config.array_like else "map") + tag, *kind.__struct_encode_fields__]
    elif dataclasses.is_dataclass(kind):
        shapes[name] = ["map", *(field.name for field in dataclasses.fields(kind))]
    elif issubclass(kind, tuple):
        shapes[name] = ["array", *kind._fields]
    else:
        return
    for hint in typing.get_type_hints(kind).values():
        collect_shapes(hint, shapes)


@pytest.fixture(scope="module")
def shapes():
    collected = {}
    for struct in find_structs():
        if struct not in NEVER_ENCODED:
            collect_shapes(struct, collected)
    return collected


@pytest.fixture(scope="module")
def pinned():
    rows = [line.split() for line in PINNED.read_text().splitlines() if not line.startswith("#")]
    return {name: shape for name, *shape in rows}


@pytest.mark.integration
def test_fields_listed_in_the_struct_fields_file_keep_their_names_and_order(shapes, pinned):
    changed = {name: shapes.get(name) for name, shape in pinned.items() if shapes.get(name, [])[: len(shape)] != shape}
    assert not changed, 'rename a field with msgspec.field(name="old"), and add new fields last'


@pytest.mark.integration
def test_every_struct_and_field_is_listed_in_the_struct_fields_file(shapes, pinned):
    lines = [" ".join([name, *shape]) for name, shape in shapes.items() if len(pinned.get(name, [])) < len(shape)]
    assert not lines, f"add to {PINNED.name}:\n" + "\n".join(lines)
