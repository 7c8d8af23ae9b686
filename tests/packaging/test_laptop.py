"""The CLI and the agent on macOS and Windows: the locked wheels, and a simulation of each system's Python."""

import importlib.metadata
import os
import re
import subprocess
import sys
import tomllib
from functools import cache
from pathlib import Path

import pytest
from packaging.markers import Marker
from packaging.utils import canonicalize_name
from support.harness.clients.threaded_node import running_threaded_node
from support.servers.server import BINARY

pytestmark = pytest.mark.integration

PROJECT = Path(__file__).resolve().parents[2]
PACKAGES = {package["name"]: package for package in tomllib.loads((PROJECT / "uv.lock").read_text())["package"]}
SYSTEMS = {
    "macos": ("darwin", "arm64", r"macosx_\d+_\d+_(arm64|universal2)"),
    "macos-intel": ("darwin", "x86_64", r"macosx_\d+_\d+_(x86_64|universal2)"),
    "windows": ("win32", "AMD64", "win_amd64"),
}
LOAD_COMMANDS = """
from strongroom_node.cli.command import CommandGroup
from strongroom_node.cli.lookup import load_command
from strongroom_node.cli.tree import COMMANDS
def load(children):
    for name, node in children.items():
        try:
            isinstance(node, CommandGroup) or load_command(node)
        except ModuleNotFoundError:
            print(name)
        load(node.children)
load(COMMANDS)
"""
LOAD_AGENT = """
import importlib, pkgutil, strongroom_node.agent as agent
for module in pkgutil.walk_packages(agent.__path__, "strongroom_node.agent."):
    importlib.import_module(module.name)
import strongroom_node.http.server.tls
"""


def resolve(platform, machine, name="strongroom"):
    """Return the names of the locked packages that a system installs for a package."""
    names = set()
    for dependency in PACKAGES[name].get("dependencies", ()):
        marker = dependency.get("marker")
        if marker is None or Marker(marker).evaluate({"sys_platform": platform, "platform_machine": machine}):
            names |= {dependency["name"], *resolve(platform, machine, dependency["name"])}
    return names


@cache
def build_environment(system):
    platform, machine, _ = SYSTEMS[system]
    absent = PACKAGES.keys() - resolve(platform, machine) - {"strongroom"}
    distributions = importlib.metadata.packages_distributions()
    modules = [module for module, names in distributions.items() if canonicalize_name(names[0]) in absent]
    return {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(PROJECT / "tests/support/laptop"),
        "LAPTOP_PLATFORM": platform,
        "LAPTOP_MISSING_MODULES": " ".join(modules),
    }


def run_on(system, *command, code=0, **variables):
    environment = build_environment(system) | variables
    result = subprocess.run(command, env=environment, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.fixture(scope="module")
def node():
    with running_threaded_node() as node:
        node.write("sys/mounts/kv", type="kv-v2")
        node.write("kv/data/app", data={"A": "s3cret"})
        yield node


@pytest.mark.parametrize("system", SYSTEMS)
def test_laptop_gets_only_wheels_and_none_of_the_server(system):
    platform, machine, tag = SYSTEMS[system]
    names = resolve(platform, machine)
    assert not names & {"aiohttp", "asyncpg", "lmdb", "pysyncobj", "uvloop"}
    for name in names:
        urls = " ".join(wheel["url"] for wheel in PACKAGES[name]["wheels"])
        assert re.search(rf"-none-any\.whl|-(cp315|abi3)-{tag}", urls), name


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_linux_gets_every_dependency(machine):
    assert resolve("linux", machine) >= {dependency["name"] for dependency in PACKAGES["strongroom"]["dependencies"]}


@pytest.mark.parametrize(("system", "unavailable"), [("macos-intel", []), ("windows", ["import"])])
def test_commands_load(system, unavailable):
    assert run_on(system, sys.executable, "-c", LOAD_COMMANDS).split() == unavailable


@pytest.mark.parametrize("system", ["macos", "windows"])
def test_login_and_run_work(node, system, tmp_path):
    variables = {"HOME": str(tmp_path), "VAULT_ADDR": node.address}
    run_on(system, BINARY, "login", "root", **variables)
    command = ["run", "-watch", "-path=kv/app", "--", "/bin/sh", "-c", "echo $A; exit 3"]
    assert run_on(system, BINARY, *command, code=3, **variables) == "s3cret\n"


@pytest.mark.parametrize("words", ["server -dev", "agent -config=a", "operator import"])
def test_command_that_windows_cannot_run_says_so(words):
    assert "needs Linux" in run_on("windows", BINARY, *words.split(), code=1)


def test_agent_renders_a_template_on_macos(node, tmp_path):
    (tmp_path / "token").write_text("root")
    (tmp_path / "agent.hcl").write_text(f"""
        auto_auth {{ method "token_file" {{ config = {{ token_file_path = "{tmp_path}/token" }} }} }}
        template {{
          contents    = "{{{{ (secret `kv/app`).Data.data.A }}}}"
          destination = "{tmp_path}/out"
        }}""")
    run_on("macos", sys.executable, "-c", LOAD_AGENT)
    run_on("macos", BINARY, "agent", f"-config={tmp_path}/agent.hcl", "-exit-after-auth", VAULT_ADDR=node.address)
    assert (tmp_path / "out").read_text() == "s3cret"


@pytest.mark.slow
@pytest.mark.parametrize("system", ["macos", "windows"])
def test_portable_tests_pass(system):
    run_on(system, sys.executable, "-m", "pytest", "-c", "tests/portable/standalone.ini", "tests/portable")


NOT_IMPORTABLE_ON_WINDOWS = (
    "--ignore=tests/node/cli/importer",
    "--ignore=tests/node/cli/test_agent.py",
    "--ignore=tests/node/cli/launcher/test_broker.py",
)
NOT_ON_WINDOWS = """
    test_signal_releases_the_lock[SIGHUP]
    test_vault_import test_run.py test_server_options unix_socket unreachable_socket another_user
    password_prompt_does_not_echo write_to_a_full_disk malformed_signing_response form_post_callback_is_forwarded
    oidc_login_stores_the_token every_command_loads test_launchers.py test_allowances.py shows_a_qr_code
    readable_key_and_corrupt_state test_reader.py
"""
"""Keywords of the tests that need Linux commands, Unix sockets, owners, modes, a terminal, a browser or an extra."""


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("system", "arguments"),
    [
        ("macos", ["tests/node/agent", "--ignore=tests/node/agent/template"]),
        (
            "windows",
            [
                "tests/node/cli",
                "tests/client",
                *NOT_IMPORTABLE_ON_WINDOWS,
                "-k",
                f"not ({' or '.join(NOT_ON_WINDOWS.split())})",
            ],
        ),
    ],
    ids=["agent-on-macos", "cli-on-windows"],
)
def test_suites_pass(system, arguments):
    packages = "strongroom_client strongroom_node.cli strongroom_node.agent"
    command = [sys.executable, "-m", "pytest", "--tb=line", "-m", "not slow", *arguments]
    run_on(system, *command, LAPTOP_PACKAGES=packages, HOME=os.environ["HOME"])
