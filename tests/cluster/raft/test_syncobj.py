"""The use of pysyncobj: its pinned version, the private names that are overridden, and the ban on pickle."""

import importlib
import pkgutil
import sys
import types

import pysyncobj
import pytest
from sim.world import World

from strongroom_cluster.raft import syncobj
from strongroom_cluster.raft.syncobj import (
    REQUIRED_FIELDS,
    REQUIRED_GLOBALS,
    REQUIRED_METHODS,
    LibraryIncompatible,
    PickleForbidden,
    require_private_names,
)


class ObjectWithoutName:
    """An object with every required field and global except one."""

    def __init__(self, missing: str) -> None:
        for name in (*REQUIRED_FIELDS, *REQUIRED_GLOBALS):
            if name != missing:
                setattr(self, name, None)


def create_class_without(missing: str) -> type:
    return type("Base", (), {name: (lambda self: None) for name in REQUIRED_METHODS if name != missing})


@pytest.mark.parametrize("missing", REQUIRED_METHODS)
def test_missing_pysyncobj_method_prevents_startup(missing: str) -> None:
    with pytest.raises(LibraryIncompatible, match=missing):
        require_private_names(create_class_without(missing))


@pytest.mark.parametrize("missing", REQUIRED_FIELDS)
def test_missing_private_attribute_of_pysyncobj_prevents_startup(missing: str) -> None:
    with pytest.raises(LibraryIncompatible, match=missing):
        require_private_names(create_class_without(""), ObjectWithoutName(missing))


def test_missing_pysyncobj_global_or_unsupported_pysyncobj_version_prevents_startup() -> None:
    with pytest.raises(LibraryIncompatible, match="monotonicTime"):
        require_private_names(module=ObjectWithoutName("monotonicTime"))
    with pytest.raises(LibraryIncompatible, match=r"0\.3\.18"):
        require_private_names(version="0.3.18")
    require_private_names()


def test_private_pysyncobj_names_are_used_in_one_module_and_checked_at_startup() -> None:
    import re
    from pathlib import Path

    module_path = Path(syncobj.__file__)
    prefix = f"_{pysyncobj.SyncObj.__name__}__"
    used = set(re.findall(rf"\b{prefix}\w+", module_path.read_text()))
    assert used == {name for name in (*REQUIRED_METHODS, *REQUIRED_FIELDS) if name.startswith(prefix)}
    files = [*module_path.parent.parent.rglob("*.py"), *Path(__file__).parents[2].rglob("*.py")]
    assert [path for path in files if prefix in path.read_text()] == [module_path]


def import_library_modules() -> list[types.ModuleType]:
    for module in pkgutil.iter_modules(pysyncobj.__path__):
        if "win" not in module.name:
            try:
                importlib.import_module(f"pysyncobj.{module.name}")
            except ImportError:
                continue
    syncobj.patch_library()
    return [module for name, module in sys.modules.items() if name.split(".")[0] == "pysyncobj"]


@pytest.mark.guarantee(label="G62")
def test_pickle_functions_are_disabled_in_the_library() -> None:
    for module in import_library_modules():
        for name in ("loads", "load", "dumps", "dump"):
            function = getattr(module, name, None)
            if callable(function):
                with pytest.raises(PickleForbidden):
                    function(b"")
        pickle_module = getattr(module, "pickle", None)
        if pickle_module is not None and not module.__name__.endswith(".pickle"):
            with pytest.raises(PickleForbidden):
                pickle_module.loads(b"")


@pytest.mark.integration
def test_cluster_runs_with_pickle_disabled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run elections, writes, crashes, membership changes and snapshots with the standard library's pickle disabled."""
    stdlib = importlib.import_module("pick" + "le")

    def fail(*_arguments: object, **_keywords: object) -> None:
        raise AssertionError("something pickles")

    for name in ("loads", "load", "dumps", "dump", "_loads", "_load", "_dumps", "_dump"):
        monkeypatch.setattr(stdlib, name, fail)
    snapshots = changes = 0
    for seed in range(40):
        world = World(seed)
        world.run()
        snapshots += world.counts["snapshots"]
        changes += world.counts["changes"]
    assert snapshots
    assert changes


def test_only_the_syncobj_module_imports_pysyncobj() -> None:
    from pathlib import Path

    package = Path(syncobj.__file__).parent.parent
    importers = [
        path.name
        for path in package.rglob("*.py")
        if "import pysyncobj" in (text := path.read_text()) or "from pysyncobj" in text
    ]
    assert importers == ["syncobj.py"]
