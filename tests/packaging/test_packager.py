"""The checks and the SBOM of `make package`. tests/deploy/test_package.py installs its results."""

import inspect
import json
import subprocess
from pathlib import Path

import pytest
from support.harness.clients.template_signatures import FUNCTIONS

from packager.bytecode import compile_module, is_template_module
from packager.commands import FILES, require_programs
from packager.conda import read_lock, select_locked_records
from packager.sbom import build_sbom
from packager.tree import write_system_files

MODULE = b'''"""Module."""
LIMIT: int = 1
class Record:
    size: int = 2
    if LIMIT:
        name: str = ""
    async def read(self, /, key: str, *rest: int, flag: bool = True, **more: str) -> int:
        """Method."""
'''


@pytest.mark.parametrize(
    ("path", "has_docstrings", "has_annotations"),
    [
        ("site-packages/strongroom_node/core/a.py", False, False),
        ("site-packages/strongroom_node/agent/template/a.py", False, True),
        ("site-packages/aiohttp/a.py", True, True),
        ("asyncio/a.py", False, True),
    ],
)
def test_bytecode_keeps_the_annotations_of_classes_and_the_line_numbers(path, has_docstrings, has_annotations):
    module = {}
    exec(compile_module(MODULE, f"lib/python/{path}"), module)
    record = module["Record"]
    assert record.__annotations__ == {"size": int, "name": str}
    assert (module["LIMIT"], record.read.__code__.co_firstlineno) == (1, 7)
    assert bool(module["__doc__"]) == bool(record.read.__doc__) == has_docstrings
    assert ("__annotate__" in module) == bool(record.read.__annotations__) == has_annotations


def test_every_annotated_template_function_is_in_a_module_that_keeps_its_annotations():
    functions = (inspect.unwrap(function) for _, function in FUNCTIONS)
    files = {inspect.getfile(function) for function in functions if getattr(function, "__annotations__", None)}
    assert not {file for file in files if not is_template_module(Path(file).read_bytes(), file)}


def test_each_missing_build_tool_is_named_with_a_way_to_install_it(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match=r"needs micromamba: see .*\n.*needs strip: install the package binutils"):
        require_programs("micromamba", "strip")


def test_conda_package_with_another_hash_is_rejected():
    packages = read_lock("linux-64")
    records = [package._asdict() for package in packages]
    assert select_locked_records(packages, [*records, {"name": "tk", "sha256": "1" * 64}]) == records
    records[0]["sha256"] = "0" * 64
    with pytest.raises(SystemExit, match=f"hash differs .*: {packages[0].name}$"):
        select_locked_records(packages, records)


def test_debian_units_name_no_path_of_a_manual_installation(tmp_path):
    write_system_files(tmp_path, "/usr")
    units = "".join(path.read_text() for path in tmp_path.glob("lib/systemd/system/*"))
    commands = [line for line in units.splitlines() if line.startswith("Exec")]
    assert commands
    assert not [command for command in commands if "/usr/local" in command]


def test_sbom_lists_installed_wheels_and_the_libraries_inside_them(tmp_path):
    bundled = {"type": "library", "name": "openssl", "version": "3.5.0"}
    for name in ("strongroom", "Some_Library"):
        directory = tmp_path / f"{name}-1.0.dist-info"
        (directory / "sboms").mkdir(parents=True)
        (directory / "METADATA").write_text(f"Name: {name}\nVersion: 1.0\nLicense-Expression: MIT\n")
        (directory / "RECORD").write_text(f"{directory.name}/sboms/a.json,,\n")
        (directory / "sboms/a.json").write_text(json.dumps({"components": [bundled, bundled | {"bom-ref": "x"}]}))
    [component] = build_sbom(tmp_path, [])["components"]
    assert component["purl"] == "pkg:pypi/some-library@1.0"
    assert component["licenses"] == [{"expression": "MIT"}]
    assert component["components"] == [bundled]


@pytest.mark.parametrize(("exit_code", "is_kept"), [(0, True), (1, False), (2, False), (126, True), (137, True)])
def test_build_is_deleted_only_after_a_complete_search_for_its_processes(tmp_path, exit_code, is_kept):
    build = tmp_path / "lib/strongroom/builds/1.0-abcdef"
    build.mkdir(parents=True)
    script = f'prefix=$0; . "$1"; grep() {{ return {exit_code}; }}; remove_unused_builds'
    subprocess.run(["sh", "-euc", script, tmp_path, FILES / "builds.sh"], check=True)
    assert build.exists() == is_kept


def test_installation_locks_only_a_file_that_other_users_cannot_open(tmp_path):
    script = 'prefix=$0; . "$1"; lock_builds; flock -n "$base/builds" true; ! flock -n "$base/lock" true'
    subprocess.run(["sh", "-euc", script, tmp_path, FILES / "builds.sh"], check=True)
    assert (tmp_path / "lib/strongroom/lock").stat().st_mode & 0o777 == 0o600
