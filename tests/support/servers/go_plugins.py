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


@cache
def build_for_openbao(name: str) -> Path:
    """Build the directory `name` with OpenBao's SDK, whose requirements are in `openbao/`."""
    build_directory = build_plugin(name).with_name("openbao")
    shutil.copytree(MODULE / "openbao", build_directory, dirs_exist_ok=True)
    source = (MODULE / name / "main.go").read_text()
    (build_directory / "main.go").write_text(source.replace("hashicorp/vault/sdk", "openbao/openbao/sdk/v2"))
    binary = build_directory / f"{name}-openbao"
    subprocess.run(["go", "build", "-o", str(binary), "."], cwd=build_directory, check=True)
    return binary


def build_openbao_client(name: str) -> Path:
    """Build the program in `openbao/<name>`, which uses OpenBao's Go client."""
    if shutil.which("go") is None:
        pytest.skip("Go is not installed")
    binary = _ROOT / ".cache/plugins" / f"{name}-client"
    subprocess.run(["go", "build", "-o", str(binary), f"./{name}"], cwd=MODULE / "openbao", check=True)
    return binary
