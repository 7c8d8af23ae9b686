"""Build the Go plugins in `tests/interop/plugins/go`."""

import shutil
import subprocess
from functools import cache
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[3]
MODULE = _ROOT / "tests/interop/plugins/go"


@cache
def build_plugin(name: str, package: str = "") -> Path:
    """Build the directory `name`, or a package of a required module. The first build takes minutes."""
    if shutil.which("go") is None:
        pytest.skip("Go is not installed")
    binary = _ROOT / ".cache/plugins" / name
    subprocess.run(["go", "build", "-o", str(binary), package or f"./{name}"], cwd=MODULE, check=True)
    return binary
