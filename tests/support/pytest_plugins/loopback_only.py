"""A pytest plugin that runs each test marked `loopback_only` in its own network namespace, which has only loopback.

Such a test cannot reach a public CA or name server, whatever a default says, and may listen on ports 53 and 80. Another
pytest process runs it there, with its fixtures.
"""

import os
import shutil
import socket
import subprocess
import sys

import pytest
from support.servers.conda import install_environment
from support.servers.debian import PROGRAMS, fetch
from support.servers.network_namespace import build_loopback_only_prefix

_MARK = "STRONGROOM_TEST_LOOPBACK_ONLY"


def pytest_itemcollected(item: pytest.Item) -> None:
    if not item.get_closest_marker("loopback_only"):
        return
    item.add_marker("integration")
    if _MARK in os.environ:
        assert [name for _, name in socket.if_nameindex()] == ["lo"]
        return
    item.setup = lambda: None
    item.runtest = lambda: _run_in_namespace(item)


def _run_in_namespace(item: pytest.Item) -> None:
    if os.geteuid() or not (shutil.which("unshare") and shutil.which("ip")):
        pytest.skip("needs root, unshare and ip")
    for name in PROGRAMS.keys() & item.fixturenames:
        fetch(name)
    if "initialized_terraform" in item.fixturenames:
        install_environment("vault")
    cache = item.config.cache.mkdir("loopback_only")  # keeps this run's failures apart from those of the outer one
    options = ["-m", "interop or not interop", "--verbosity=0", "-rs", "-o", f"cache_dir={cache}"]
    result = subprocess.run(
        [*build_loopback_only_prefix(), sys.executable, "-m", "pytest", *options, item.nodeid],
        cwd=item.config.rootpath,
        env={name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")} | {_MARK: "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    if result.returncode == 0 and "1 skipped" in result.stdout:
        pytest.skip(next(line for line in result.stdout.splitlines() if line.startswith("SKIPPED")))
    if result.returncode or "1 passed" not in result.stdout:
        pytest.fail(result.stdout, pytrace=False)
