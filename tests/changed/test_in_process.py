"""The option `--in-process`, with which `make changed` runs the related tests."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

CONFTEST = """
from support.pytest_plugins.process_tracker import ProcessTracker

def pytest_configure(config):
    config.option.in_process = True
    config.option.quick = False
    config.pluginmanager.register(ProcessTracker(config))
"""
TESTS = """
import asyncio, subprocess, threading
import pytest

def start(then=lambda: None):
    subprocess.run(["true"])
    then()

@pytest.fixture
async def server():
    start()

@pytest.fixture
def stopped_by_process():
    yield
    start()

@pytest.fixture(scope="session")
def dev_server():
    start()

def test_process_after_dev_server(dev_server):
    start()

def test_dev_server(dev_server):
    pass

def test_function():
    start()

async def test_coroutine():
    start()

async def test_fixture(server):
    pass

def test_teardown(stopped_by_process):
    pass

def test_thread():
    has_run = threading.Event()
    threading.Thread(target=start, args=[has_run.set]).start()
    assert has_run.wait(30)

async def test_callback():
    has_run = asyncio.Event()
    asyncio.get_running_loop().call_soon(start, has_run.set)
    await asyncio.wait_for(has_run.wait(), 30)

async def test_task():
    async def supervise():
        start(has_run.set)

    has_run = asyncio.Event()
    task = asyncio.create_task(supervise())
    await asyncio.wait_for(has_run.wait(), 30)
    start()
"""


@pytest.mark.integration
def test_foreground_process_skips_its_test_but_the_dev_server_and_a_background_process_run(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_sample.py").write_text(TESTS)
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-v", "-p", "pytest_asyncio.plugin", "--asyncio-mode=auto"]
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert dict(re.findall(r"::test_(\w+) ([A-Z]+)", result.stdout)) == {
        **dict.fromkeys(("function", "coroutine", "fixture", "process_after_dev_server"), "SKIPPED"),
        **dict.fromkeys(("dev_server", "teardown", "thread", "callback", "task"), "PASSED"),
    }, result.stdout
