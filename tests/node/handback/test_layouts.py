"""A handback writes or reports every stored field of the engines that it covers."""

import importlib
import pkgutil
from pathlib import Path

import msgspec
import pytest

from strongroom_node.handback import converters
from strongroom_node.handback.converters import registry
from strongroom_node.handback.layout import LAYOUTS, Layout, iter_changes
from strongroom_node.takeover.errors import Omitted

pytestmark = pytest.mark.pinned_table

PINNED_STRUCTS = Path(__file__).parents[2] / "vectors/struct_fields.txt"


@pytest.fixture(scope="module")
def modules():
    found = pkgutil.walk_packages(converters.__path__, f"{converters.__name__}.")
    return [importlib.import_module(module.name) for module in found]


def get_name(struct_type):
    return f"{struct_type.__module__}.{struct_type.__name__}"


def test_every_field_of_a_struct_is_declared(modules):
    undeclared = {
        get_name(kind): layout.undeclared_fields for kind, layout in LAYOUTS.items() if layout.undeclared_fields
    }
    assert undeclared == {}, "declare each field in the struct's Layout, and write or report it"


def test_every_struct_of_a_covered_engine_has_a_layout(modules):
    packages = [f"strongroom_node.engines.{name}." for name in registry.ENGINES]
    packages += [f"strongroom_node.auth.{name}." for name in registry.AUTH_METHODS]
    packages += ["strongroom_node.identity."] * ("identity" in registry.ENGINES)
    pinned = [line.split() for line in PINNED_STRUCTS.read_text().splitlines() if line.startswith(tuple(packages))]
    public = {name for name, encoding, *_ in pinned if encoding != "enum" and "._" not in name}
    decided = {*LAYOUTS, *(kind for module in modules for kind in getattr(module, "NOT_RETURNED", ()))}
    assert "strongroom_node.engines.kv.record.SecretMetadata" in public
    assert sorted(public - set(map(get_name, decided))) == [], "add a Layout, or list the struct in NOT_RETURNED"


def test_undeclared_field_omits_its_record_at_any_depth(monkeypatch):
    class Inner(msgspec.Struct):
        old: int = 0
        new: int = 0

    class Outer(msgspec.Struct):
        members: dict[str, tuple[Inner, ...]]
        note: str = ""

    monkeypatch.setattr("strongroom_node.handback.layout.LAYOUTS", {})
    outer = Layout(Outer, copied="members=Members", changed={"note": "no note"})
    with pytest.raises(Omitted, match="its Inner cannot return"):
        list(iter_changes(Outer({"a": (Inner(),)})))
    assert Layout(Inner, durations="old").undeclared_fields == ["new"]
    assert list(iter_changes(Outer({"a": (Inner(old=2),)}, "text"))) == ["no note"]
    assert outer.encode(Outer({"a": (Inner(old=2),)})) == {"Members": {"a": [{"old": 2_000_000_000}]}}
    with pytest.raises(Omitted, match="its field new cannot return"):
        list(iter_changes(Outer({"a": (Inner(new=1),)})))
