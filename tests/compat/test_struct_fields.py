"""The encoded form of every struct is part of the storage format or of a protocol between nodes.

msgspec ignores unknown fields, so a renamed field loses its data without an error. `vectors/struct_fields.txt` therefore
pins each struct's encoding and field names, and the values of the enums that structs contain.

For the same reason, an older node silently drops a new field, even one that restricts access. So each name that a
released type gains declares its storage format (`name@8`), or that an older node may ignore it (`name@ignorable`).
"""

import dataclasses
import enum
import importlib
import json
import pkgutil
import typing
from pathlib import Path

import msgspec
import pytest
from support.harness.node import running_node

import build_version
from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT
from strongroom_node.engines.registry import REQUIRED_FORMATS
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request

pytestmark = pytest.mark.pinned_table

PINNED = Path(__file__).parents[1] / "vectors" / "struct_fields.txt"
PACKAGES = ("strongroom_storage", "strongroom_cluster", "strongroom_node")
NEVER_ENCODED = (Request,)
RELEASES = PINNED.with_name("releases")
IGNORABLE = "ignorable"

RENAMED_TYPES: dict[str, str | None] = {
    "strongroom_node.ha.clock.monitor._ClockReport": "strongroom_node.ha.peers.report.PeerReport",
    "strongroom_node.engines.pki.x509.name_syntax.ParsedName": "strongroom_node.sdk.names.hosts.ParsedName",
    "strongroom_node.engines.transit.signature_options.SignatureOptions": (
        "strongroom_node.engines.transit.crypto.signature_options.SignatureOptions"
    ),
    "strongroom_node.sdk.acme._errors.ProblemDocument": "strongroom_node.sdk.acme.errors.ProblemDocument",
    "strongroom_node.sdk.acme._limits.Delay": "strongroom_node.sdk.acme.limits.Delay",
    "strongroom_node.sdk.acme._resources.ACMEAccount": "strongroom_node.sdk.acme.resources.ACMEAccount",
    "strongroom_node.sdk.acme._resources.ACMEAuthorization": "strongroom_node.sdk.acme.resources.ACMEAuthorization",
    "strongroom_node.sdk.acme._resources.ACMEChallenge": "strongroom_node.sdk.acme.resources.ACMEChallenge",
    "strongroom_node.sdk.acme._resources.ACMEIdentifier": "strongroom_node.sdk.acme.resources.ACMEIdentifier",
    "strongroom_node.sdk.acme._resources.ACMEOrder": "strongroom_node.sdk.acme.resources.ACMEOrder",
    "strongroom_node.sdk.acme._resources.Directory": "strongroom_node.sdk.acme.resources.Directory",
    "strongroom_node.sdk.internal._scim.SCIMWrite": "strongroom_node.sdk.internal.scim.SCIMWrite",
    "strongroom_node.sdk.names._hosts.ParsedName": "strongroom_node.sdk.names.hosts.ParsedName",
}
"""The current name of each released type that has moved, or None if it was removed."""

FIELD_WRITES: dict[str, list[tuple[str, dict[str, object]]]] = {}
"""The requests, as paths with their data, for each field that declares a format above `PREVIOUS_FORMAT`.

The last one stores the field, and the others prepare it.
"""


def parse_rows(text):
    rows = [line.split() for line in text.splitlines() if not line.startswith("#")]
    return {name: shape for name, *shape in rows}


ROWS = parse_rows(PINNED.read_text())
FIELD_FORMATS = {
    f"{name}.{field}": int(declaration)
    for name, shape in ROWS.items()
    for field, _, declaration in (word.partition("@") for word in shape)
    if declaration.isdigit() and int(declaration) > PREVIOUS_FORMAT
}


def list_undeclared_fields(rows, field_counts, storage_format):
    """Return the fields that a release's types have gained, unless they are ignorable or have a later format."""
    declarations = {IGNORABLE, *map(str, range(storage_format + 1, LATEST_FORMAT + 1))}
    return [
        f"{name}.{field}"
        for name, count in field_counts.items()
        for field in rows[name][1 + count :]
        if field.partition("@")[2] not in declarations
    ]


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
    return {name: [word.partition("@")[0] for word in shape] for name, shape in ROWS.items()}


@pytest.mark.integration
def test_fields_listed_in_the_struct_fields_file_keep_their_names_and_order(shapes, pinned):
    changed = {name: shapes.get(name) for name, shape in pinned.items() if shapes.get(name, [])[: len(shape)] != shape}
    assert not changed, 'rename a field with msgspec.field(name="old"), and add new fields last'


@pytest.mark.integration
def test_every_struct_and_field_is_listed_in_the_struct_fields_file(shapes, pinned):
    lines = [
        " ".join([name, *ROWS.get(name, []), *unlisted])
        for name, shape in shapes.items()
        if (unlisted := shape[len(pinned.get(name, [])) :])
    ]
    assert not lines, f"add to {PINNED.name}:\n" + "\n".join(lines)


@pytest.mark.parametrize(
    "version", sorted({build_version.RELEASE, *(path.parent.name for path in RELEASES.glob("*/structs.json"))})
)
def test_field_that_a_released_struct_gains_has_a_later_format_or_is_ignorable(version):
    release = json.loads((RELEASES / version / "structs.json").read_text())
    field_counts = {RENAMED_TYPES.get(name, name): count for name, count in release["field_counts"].items()}
    field_counts.pop(None, None)
    assert not field_counts.keys() - ROWS.keys(), "add these to RENAMED_TYPES"
    assert not list_undeclared_fields(ROWS, field_counts, release["storage_format"]), (
        f"{version} drops these fields. In {PINNED.name}, append @{IGNORABLE} if that is harmless, "
        f"or else @N, where {release['storage_format']} < N <= LATEST_FORMAT"
    )


@pytest.mark.parametrize(
    ("field", "is_declared"),
    [
        ("denied", False),
        ("denied@ignorable", True),
        ("denied@other", False),
        (f"denied@{LATEST_FORMAT - 1}", False),
        (f"denied@{LATEST_FORMAT}", True),
        (f"denied@{LATEST_FORMAT + 1}", False),
    ],
)
def test_declared_format_must_exist_and_be_later_than_that_of_the_release(field, is_declared):
    rows = parse_rows(f"Role map allowed {field}\nUnreleased map name")
    assert list_undeclared_fields(rows, {"Role": 1}, LATEST_FORMAT - 1) == ([] if is_declared else [f"Role.{field}"])


def test_every_field_with_a_new_format_has_a_write():
    assert FIELD_WRITES.keys() == FIELD_FORMATS.keys(), "add the requests that store the field to FIELD_WRITES"


@pytest.mark.parametrize(
    ("writes", "field_format"),
    [
        pytest.param([("sys/mounts/totp", {"type": "totp"})], LATEST_FORMAT + 1, id="simulated"),
        *(pytest.param(writes, FIELD_FORMATS.get(field), id=field) for field, writes in FIELD_WRITES.items()),
    ],
)
async def test_field_is_rejected_under_the_previous_format_and_stored_under_its_own(writes, field_format, monkeypatch):
    *preparations, (path, data) = writes
    if field_format > LATEST_FORMAT:
        monkeypatch.setitem(REQUIRED_FORMATS, data["type"], field_format)
    async with running_node() as node:
        barrier = node.core.store.barrier
        monkeypatch.setattr(barrier, "is_format_readable", lambda number: number < field_format)
        for other_path, other_data in preparations:
            await node.request("update", other_path, **other_data)
        epoch = barrier.backend.epoch
        with pytest.raises(BadRequest, match=rf"requires storage format {field_format}\b"):
            await node.request("update", path, **data)
        assert barrier.backend.epoch == epoch, "the rejected request has changed the store"
        monkeypatch.setattr(barrier, "is_format_readable", lambda number: number <= field_format)
        await node.request("update", path, **data)
        assert barrier.backend.epoch != epoch
