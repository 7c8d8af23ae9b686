"""Fixtures every test may use."""

import functools
import gc
import importlib.metadata
import logging
import os
import signal
import socket
import sys
import urllib.request
from collections.abc import Iterator

import bcrypt
import pytest
import structlog
from hypothesis import HealthCheck, settings
from support.fakes.azure.tenant import FakeAzure, running_azure
from support.fakes.gcp import FakeGCP, build_google_environment, running_gcp
from support.harness.faults.pauses import gc_disabled
from support.pytest_plugins import (
    examples,
    key_ownership,
    loopback_only,
    parts,
    request_observer,
    restore_declarations,
    skips,
    stages,
    teardown_timeout,
)
from support.pytest_plugins.cost_record import CostRecorder
from support.pytest_plugins.cost_report import CostReport
from support.pytest_plugins.cpu_budget import CPUBudget
from support.pytest_plugins.credential_checks import CredentialChecks
from support.pytest_plugins.fork_server import ForkServer
from support.pytest_plugins.process_tracker import ProcessTracker
from support.pytest_plugins.sweep_progress import SweepProgress
from support.servers.databases.mariadb import MariaDB, running_mariadb
from support.servers.databases.postgres import Postgres, running_postgres
from support.servers.debian import PROGRAMS, Package, fetch, package
from support.servers.freeradius import RADIUSServer, running_freeradius
from support.servers.server import Server, running_dev
from support.servers.slapd import Directory, running_slapd

from strongroom_node.auth.userpass import passwords
from strongroom_node.problems import monitor
from strongroom_node.sdk.internal import entry_points

pytest.register_assert_rewrite(
    *(f"support.suites.{name}_suite" for name in ("client", "import", "object_store", "transit"))
)

# Wall-clock deadlines fail on a busy machine, not on a slow function.
settings.register_profile("default", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", settings.get_profile("default"), max_examples=10)
settings.load_profile("default")

SERVER_FIXTURES = frozenset({"dev_server", "slapd", "freeradius", "postgres", "mariadb", "database_server"})


# Test servers run as one process, except in the tests of workers (`support.harness.clusters.workers`).
os.environ["VAULT_WORKERS"] = "0"

# A background job, such as a lane of `.ci/run`, ignores SIGINT. The programs that tests interrupt would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# The default opener would keep the proxy of whichever test calls `urlopen` first, such as that of a fake cloud.
urllib.request.install_opener(urllib.request.build_opener(urllib.request.ProxyHandler({})))


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    for plugin in (parts, skips, stages):
        pluginmanager.register(plugin)
    parser.addoption(
        "--quick", action="store_true", help="fail a test that starts a process; use few Hypothesis examples"
    )
    parser.addoption("--cpu-budget", type=float, help="skip integration tests once they have used these CPU seconds")
    parser.addoption("--real-exec", action="store_true", help="do not fork `strongroom` from a preloaded parent")
    parser.addoption("--progress", metavar="FILE", help="omit the tests in FILE, and append those that pass")
    parser.addoption("--deadline", type=float, help="with --progress: start no test after this Unix time")
    parser.addoption("--costs", metavar="FILE", help="append each test's CPU time to FILE; list the costliest files")
    parser.addoption("--record-costs", action="store_true", help="with --costs: update tests/costs.txt")


def pytest_configure(config: pytest.Config) -> None:
    tracker = ProcessTracker(config)
    config.pluginmanager.register(tracker)
    if config.option.progress:
        config.pluginmanager.register(SweepProgress(config))
    if config.option.costs:
        config.pluginmanager.register(CostReport(config, tracker))
        if config.option.record_costs:
            config.pluginmanager.register(CostRecorder(config))
    if config.option.cpu_budget is not None:
        config.pluginmanager.register(CPUBudget(config))
    if sys.platform == "linux" and not config.option.real_exec:
        config.pluginmanager.register(ForkServer())
    config.pluginmanager.register(teardown_timeout)
    config.pluginmanager.register(request_observer)
    config.pluginmanager.register(key_ownership)
    config.pluginmanager.register(restore_declarations)
    config.pluginmanager.register(examples)
    config.pluginmanager.register(loopback_only)
    config.pluginmanager.register(CredentialChecks())
    # On newer Pythons, `gc.freeze` hides the reference that Hypothesis has to its own random generator.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random`")
    if config.option.quick:
        settings.load_profile("quick")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Disable the garbage collector while tests are collected, where it frees little and takes a fifth of the time."""
    with gc_disabled():
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the tests that use a shared server. Deselect those that need conda-forge, unless `-m` or a stage has them."""
    for item in items:
        if not SERVER_FIXTURES.isdisjoint(getattr(item, "fixturenames", ())):
            item.add_marker("integration")
    if "interop" not in config.option.markexpr and not config.option.stage:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("interop")])
        items[:] = [item for item in items if not item.get_closest_marker("interop")]


def pytest_collection_finish(session: pytest.Session) -> None:
    """Download the servers that tests need before the tests' timeouts start."""
    needed = {name for item in session.items for name in getattr(item, "fixturenames", ())}
    for name in needed & PROGRAMS.keys():
        fetch(name)
    gc.freeze()  # otherwise every full collection traverses all test modules and items


@pytest.fixture
def without_gc() -> Iterator[None]:
    """Disable the garbage collector for a test that compares CPU times."""
    with gc_disabled():
        yield


@pytest.fixture(scope="session")
def dev_server() -> Iterator[Server]:
    """Run one unsealed in-memory server per test process. Tests share it, so each creates its own mounts and names."""
    with running_dev() as server:
        yield server


@pytest.fixture(scope="session")
def slapd() -> Iterator[Directory]:
    """Run one LDAP directory per test process. Tests may change only their own entries."""
    with running_slapd() as directory:
        yield directory


@pytest.fixture(scope="session")
def freeradius() -> Iterator[RADIUSServer]:
    """Run one RADIUS server per test process."""
    with running_freeradius() as server:
        yield server


@pytest.fixture(scope="session")
def postgres() -> Iterator[Postgres]:
    """Run one PostgreSQL per test process. A test that disrupts the server starts its own with `running_postgres`."""
    with running_postgres() as server:
        yield server


@pytest.fixture(scope="session")
def mariadb() -> Iterator[MariaDB]:
    """Run one MariaDB per test process, for tests that do not disrupt it."""
    with running_mariadb() as server:
        yield server


@pytest.fixture
def azure(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeAzure]:
    with running_azure(monkeypatch) as fake:
        yield fake


@pytest.fixture
def gcp(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeGCP]:
    with running_gcp(monkeypatch) as fake:
        yield fake


@pytest.fixture(scope="session", autouse=True)
def _no_real_clouds() -> Iterator[None]:
    """Point login and metadata endpoints at a reserved port that refuses connections, for tests without a fake."""
    with socket.socket() as reserved, pytest.MonkeyPatch.context() as patch:
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        patch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", f"http://{address}")
        patch.setenv("AZURE_AUTHORITY_HOST", address)
        patch.setenv("AZURE_MSI_ENDPOINT", f"http://{address}")  # obstore reads these two
        patch.setenv("AWS_METADATA_ENDPOINT", f"http://{address}")
        patch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"http://{address}")
        for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):  # a developer's profile may assume a role
            patch.setenv(name, os.devnull)
        for name, value in build_google_environment(address).items():
            patch.setenv(name, value)
        yield


@pytest.fixture(scope="session", autouse=True)
def _cache_entry_points() -> Iterator[None]:
    """Scan the installed packages once for each `sys.path`, not for each of thousands of in-process nodes."""
    scan = functools.cache(lambda _path, group: importlib.metadata.entry_points(group=group))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(entry_points, "entry_points", lambda group: scan(tuple(sys.path), group))
        yield


@pytest.fixture(scope="session", autouse=True)
def _cheap_hashes() -> Iterator[None]:
    """Lower the bcrypt cost of in-process nodes, which only a few tests are about. Server processes keep theirs."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(passwords, "COST", 4)
        patch.setattr(passwords, "DUMMY_HASH", bcrypt.hashpw(b"nobody", bcrypt.gensalt(4)))
        yield


@pytest.fixture(scope="session", autouse=True)
def _check_problems_on_request() -> Iterator[None]:
    """Stop the periodic checks of in-process nodes, which would read storage in whichever test a machine delays."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(monitor, "START_DELAY_SECONDS", 86_400)
        yield


@pytest.fixture(params=["postgres", "mariadb"])
def database_server(request: pytest.FixtureRequest) -> Postgres | MariaDB:
    """Return the shared server of each database storage in turn."""
    return request.getfixturevalue(request.param)


@pytest.fixture(autouse=True)
def _own_logging() -> Iterator[None]:
    """Reset the logging configuration, which the simulator silences and servers replace."""
    structlog.reset_defaults()
    yield
    structlog.reset_defaults()


@pytest.fixture
def pebble() -> Package:
    """The program for `support.servers.public_ca.pebble`."""
    return package("pebble")


@pytest.fixture
def knot() -> Package:
    """The program for `support.servers.public_ca.zone`."""
    return package("knot")


@pytest.fixture
def haproxy() -> Package:
    return package("haproxy")


@pytest.fixture
def log_only_errors(_own_logging):
    """Keep the logs of hundreds of nodes from burying the history that a failure prints."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
