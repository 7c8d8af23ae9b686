"""The content of the wheel, and the imports of its command."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from strongroom_node.cli.manual_links import list_manual_files

pytestmark = pytest.mark.integration

PROJECT = Path(__file__).resolve().parents[2]
PACKAGES = {"strongroom_storage", "strongroom_cluster", "strongroom_node", "strongroom_client"}
DEPLOY = "strongroom_node/deploy/"
DOCS = "strongroom_node/docs/"
MODULES_MAX = 125
"""Includes the standard library's modules, which are the majority."""
SERVER_SIDE = (
    "strongroom_storage",
    "strongroom_cluster",
    "aiohttp",
    "cryptography",
    "lmdb",
    "uvloop",
    "msgpack",
    "prometheus_client",
)

IMPORTED = """
import sys
before = set(sys.modules)
import strongroom_node.cli.main
print(*sorted(set(sys.modules) - before))
"""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> zipfile.ZipFile:
    folder = tmp_path_factory.mktemp("wheel")
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder],
        cwd=PROJECT,
        check=True,
        capture_output=True,
    )
    (built,) = folder.glob("*.whl")
    return zipfile.ZipFile(built)


def test_wheel_holds_the_four_packages_and_nothing_else(wheel: zipfile.ZipFile) -> None:
    roots = {name.split("/")[0] for name in wheel.namelist()}
    assert {root for root in roots if not root.endswith(".dist-info")} == PACKAGES
    assert len(roots) == len(PACKAGES) + 1


def test_wheel_contains_only_code_type_markers_data_files_and_the_licence(wheel: zipfile.ZipFile) -> None:
    names = wheel.namelist()
    assert {f"{package}/py.typed" for package in PACKAGES} <= set(names)
    assert any(name.endswith(".dist-info/licenses/LICENSE") for name in names)
    inside = [name for name in names if name.split("/")[0] in PACKAGES and not name.startswith((DEPLOY, DOCS))]
    ui = PROJECT / "node" / "strongroom_node" / "ui"
    data_files = {f"strongroom_node/engines/gcp/{name}.txt" for name in ("resource_types", "regional_hosts")}
    theme = ui.with_name("manual") / "theme"
    data_files |= {f"strongroom_node/manual/theme/{path.name}" for path in theme.iterdir()}
    notes = (f"release-notes/{path.name}" for path in (PROJECT / "release-notes").iterdir())
    data_files |= {f"strongroom_node/{name}" for name in ("CHANGELOG.md", "SECURITY.md", *notes)}
    ui_files = {f"strongroom_node/ui/{path.relative_to(ui)}" for path in ui.rglob("*") if path.is_file()}
    assert {name for name in inside if not name.endswith((".py", ".typed"))} == ui_files | data_files


def test_wheel_holds_every_module_of_the_tree(wheel: zipfile.ZipFile) -> None:
    in_tree = {
        path.relative_to(PROJECT / layer).as_posix()
        for layer in ("storage", "cluster", "node", "client")
        for package in (PROJECT / layer).glob("strongroom_*")
        for path in package.rglob("*.py")
    }
    assert in_tree <= set(wheel.namelist())


def test_wheel_holds_the_deployment_files(wheel: zipfile.ZipFile) -> None:
    in_tree = {path.relative_to(PROJECT / "deploy") for path in (PROJECT / "deploy").rglob("*") if path.is_file()}
    assert {Path(name.removeprefix(DEPLOY)) for name in wheel.namelist() if name.startswith(DEPLOY)} == in_tree


def test_wheel_contains_the_manual_pages(wheel: zipfile.ZipFile) -> None:
    expected = {f"{DOCS}{path.relative_to(PROJECT / 'docs')}" for path in list_manual_files(PROJECT / "docs")}
    assert {name for name in wheel.namelist() if name.startswith(DOCS)} == expected


def test_the_web_ui_loads_from_the_wheel(wheel: zipfile.ZipFile, tmp_path: Path) -> None:
    wheel.extractall(tmp_path)
    assets = "ui.load_assets(disable_session_storage=False)"
    program = f"from strongroom_node.http import ui; print(ui.DIRECTORY, *{assets}.uncompressed)"
    result = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True)
    directory, *paths = result.stdout.split()
    assert Path(directory).is_relative_to(tmp_path)
    assert {"/ui/", "/ui/app.js", "/ui/pages/kv/index.js"} <= set(paths)


def test_wheel_declares_the_strongroom_entry_point(wheel: zipfile.ZipFile) -> None:
    (entry_points,) = (name for name in wheel.namelist() if name.endswith("entry_points.txt"))
    assert "strongroom = strongroom_node.cli.main:main" in wheel.read(entry_points).decode()


def test_cli_imports_no_heavy_module() -> None:
    """Readiness probes run the command every few seconds, and imports dominate its run time."""
    result = subprocess.run([sys.executable, "-c", IMPORTED], capture_output=True, text=True, check=True)
    imported = result.stdout.split()
    assert not [name for name in imported if name.split(".")[0] in SERVER_SIDE]
    assert len(imported) < MODULES_MAX
