"""Simulate a later release, which has a new storage format and an engine that needs it."""

import functools
import importlib
import sys
from pathlib import Path
from types import ModuleType

import pytest

from strongroom_cluster.formats import LATEST_FORMAT

PROJECT = Path(__file__).resolve().parents[4]
NEW_ENGINE = "totp"
NEXT_FORMAT = LATEST_FORMAT + 1
_PROGRAM = """#!{python} -P
import sys
from strongroom_cluster import formats
formats.LATEST_FORMAT, formats.PREVIOUS_FORMAT = {latest}, {previous}
from strongroom_node.engines import registry
registry.REQUIRED_FORMATS = {{"{engine}": {latest}}}
from strongroom_node.cli.main import main
sys.exit(main())
"""


def write_later_release(folder: Path, releases_ahead: int = 1) -> Path:
    """Return the command of a release whose predecessors have each introduced one format."""
    latest = LATEST_FORMAT + releases_ahead
    command = folder / f"strongroom-{latest}"
    command.write_text(_PROGRAM.format(python=sys.executable, latest=latest, previous=latest - 1, engine=NEW_ENGINE))
    command.chmod(0o755)
    return command


def simulate_next_format(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the nodes in this process read `NEXT_FORMAT`."""
    for module in _import_readers_of_latest_format():
        monkeypatch.setattr(module, "LATEST_FORMAT", NEXT_FORMAT)


@functools.cache
def _import_readers_of_latest_format() -> list[ModuleType]:
    """Import all of them first: a module that a test imports would keep the simulated number afterwards."""
    modules = [
        importlib.import_module(".".join(file.relative_to(PROJECT / layer).with_suffix("").parts))
        for layer in ("cluster", "node")
        for file in (PROJECT / layer).rglob("*.py")
        if b"LATEST_FORMAT" in file.read_bytes()
    ]
    return [module for module in modules if "LATEST_FORMAT" in vars(module)]
