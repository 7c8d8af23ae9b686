"""The client as applications get it: its public names, its types, and the README after an installation of its own."""

import os
import re
import subprocess
import sys
import tomllib
import zipfile
from functools import partial
from pathlib import Path

import pytest
from support.servers.server import clean_environment

import strongroom_client

PROJECT = Path(__file__).resolve().parents[2]
README = (PROJECT / "client" / "README.md").read_text()
INSTALL_TIMEOUT_SECONDS = 900

pytestmark = pytest.mark.integration


def read_blocks(language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", README, re.DOTALL)


def run_example(python, server, directory: Path) -> str:
    (directory / "example.py").write_text(read_blocks("python")[0])
    environment = clean_environment(directory, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
    command = [python, "-I", "-W", "error", "example.py"]
    result = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


def build_wheel(directory: Path) -> Path:
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory]
    subprocess.run(command, cwd=PROJECT / "client", check=True, capture_output=True)
    (wheel,) = directory.glob("*.whl")
    return wheel


def check_transit_without_and_with_its_extra(python: Path, server, directory: Path) -> None:
    program = """
from strongroom_client import BlockingClient
with BlockingClient() as vault:
    if "installed/" not in vault.read("sys/mounts"):
        vault.write("sys/mounts/installed", {"type": "transit"})
    vault.write("installed/keys/a", {"exportable": True})
    print(text := vault.transit("installed").encrypt("a", b"value", b""))
    print(vault.transit("installed", cache_seconds=60).decrypt("a", text, b""))
"""
    environment = clean_environment(directory, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
    run = partial(subprocess.run, [python, "-I", "-c", program], env=environment, capture_output=True, text=True)
    result = run()
    assert result.stdout.startswith("vault:v1:")
    assert 'SettingsInvalid: cache_seconds needs the client\'s extra "encryption"' in result.stderr
    (wheel,) = directory.glob("*.whl")
    subprocess.run([python, "-m", "pip", "install", f"strongroom-client[encryption] @ {wheel.as_uri()}"], check=True)
    assert run().stdout.endswith("b'value'\n")


def test_the_package_exports_only_its_documented_names():
    names = {"BlockingClient", "Client", "Secret", "Lease", "approle", "kubernetes", "jwt", "token"}
    assert set(strongroom_client.__all__) == names | {
        "RequestRejected",
        "NotFound",
        "OutcomeUnknown",
        "ApprovalRequired",
    }
    assert all(getattr(strongroom_client, name).__name__ == name for name in strongroom_client.__all__)
    assert not hasattr(strongroom_client, "Other")


def test_the_cli_and_its_logins_import_neither_asyncio_nor_h11():
    program = "import sys, strongroom_node.cli.main, strongroom_node.cli.commands.login; print(*sys.modules)"
    modules = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert "strongroom_client.auth.requests" in modules
    assert not modules & {"asyncio", "h11"}


def test_the_wheel_holds_only_the_client_and_needs_only_h11(tmp_path):
    with zipfile.ZipFile(build_wheel(tmp_path)) as wheel:
        names = {name for name in wheel.namelist() if ".dist-info/" not in name}
        assert any(name.endswith("/licenses/LICENSE") for name in wheel.namelist())
    sources = (PROJECT / "client").glob("strongroom_client/**/*.py")
    assert names == {"strongroom_client/py.typed", *(str(path.relative_to(PROJECT / "client")) for path in sources)}
    assert (PROJECT / "client" / "LICENSE").read_text() == (PROJECT / "LICENSE").read_text()
    ours, servers = (tomllib.loads((root / "pyproject.toml").read_text()) for root in (PROJECT / "client", PROJECT))
    assert ours["project"]["dependencies"] == [line for line in servers["project"]["dependencies"] if "h11" in line]


def test_readme_example_prints_the_documented_output(dev_server, tmp_path):
    assert run_example(sys.executable, dev_server, tmp_path) == read_blocks("text")[0]


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_TIMEOUT_SECONDS)
@pytest.mark.parametrize("source", ["wheel", "git"])
def test_installed_client_runs_the_readme_example_and_passes_strict_type_checks(dev_server, tmp_path, source):
    (install,) = read_blocks("sh")
    if source == "wheel":
        install = f"pip install {build_wheel(tmp_path)}"
    elif subprocess.run(["git", "clone", "-q", "--bare", PROJECT, tmp_path / "strongroom.git"], check=False).returncode:
        pytest.skip("the source is not a git repository")
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    environment = clean_environment(tmp_path, {"PATH": f"{tmp_path}/venv/bin{os.pathsep}{os.environ['PATH']}"})
    command = ["bash", "-euc", install.replace("https://HOST", f"file://{tmp_path}")]
    subprocess.run(command, cwd=tmp_path, env=environment, check=True)
    python = tmp_path / "venv/bin/python"
    assert not list((tmp_path / "venv").glob("lib/*/site-packages/strongroom_node"))
    assert run_example(python, dev_server, tmp_path) == read_blocks("text")[0]
    if source == "wheel":
        check_transit_without_and_with_its_extra(python, dev_server, tmp_path)
        misuse = "from strongroom_client import Other  # type: ignore[attr-defined]\n"
        misuse += "from strongroom_client import BlockingClient\nBlockingClient(url='')  # type: ignore[call-arg]\n"
        (tmp_path / "caller.py").write_text(read_blocks("python")[1] + misuse)
        command = [sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "example.py", "caller.py"]
        subprocess.run(command, cwd=tmp_path, check=True)
