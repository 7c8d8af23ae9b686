"""A pytest plugin that divides the tests of the long stages between a release and the sweep (`--scope`).

The cases of a test that differ only in their environment have one *behavior*. A release runs one of them, unless the
gate already does. It prefers Raft and the latest earlier release, and otherwise the seed decides. The sweep runs the rest.
A case that cannot run in its environment needs the marker `skip`, because a later `pytest.skip` is invisible here.
"""

import hashlib
from collections import defaultdict
from typing import NamedTuple

import pytest
from support.pytest_plugins.stages import TESTS, find_stage
from support.servers.released import RELEASE_COMMITS

GATE_STAGES = {"unit", "integration", "conformance", "interop", "ui", "site"}
COMPLETE_STAGES = {*GATE_STAGES, "costly"}
"""A release runs every case of these, so a test that leaves the gate for its cost still precedes each release."""

SWEEP_STAGES = {"reference", "robustness", "fuzz", "acme"}
"""The tests of tests, the long runs of the fuzzers, and the ACME clients, which take minutes to compile."""

SWEEP_FILES = {
    "interop/test_database_postgresql.py",
    "interop/test_mysql_storage.py",
    "interop/test_postgresql_storage.py",
}
"""These repeat other files' tests on further versions of a database."""

ROTATED_FILES = (
    "interop/handback/",
    "interop/plugins/",
    "interop/takeover/cutover/",
    "interop/terraform/test_lifecycle.py",
    "interop/test_object_stores.py",
    "interop/test_differences.py",
    "ui/connect/",
    "node/system/test_crowds.py",
    "deploy/test_injector.py",
    "interop/takeover/legacy/",
    "interop/test_mysql_storage_drills.py",
    "deploy/test_incidents.py",
    "compat/test_agent_templates.py",
    "interop/test_cli_flags.py",
    "interop/test_differential.py",
    "interop/test_metric_sinks.py",
    "interop/test_disaster.py",
    "interop/terraform/test_takeover.py",
    "interop/test_namespace_storages.py",
    "interop/test_external_keys.py",
    "ui/jobs/",
    "compat/test_conformance.py",
    "deploy/test_autoscaling.py",
    "deploy/test_container.py",
    "deploy/test_supervision.py",
    "deploy/test_failed_nodes.py",
    "deploy/test_install_script.py",
    "deploy/test_alerts.py",
    "interop/takeover/storages/",
    "jobs/",
    "deploy/orchestrators/",
    "interop/test_snapshot_buckets.py",
    "interop/test_backup_checks.py",
    "deploy/test_monitoring.py",
    "ui/passkeys/",
    "sim/test_simulator.py",
    "interop/test_pki_external_keys.py",
    "interop/test_kubernetes_engine.py",
    "interop/test_active_directory.py",
)
"""The most expensive tests of `integrations` and `hosts`. A release runs one in `ROTATION` of these entries.

A directory is one entry if its files share their servers.
"""
ROTATION = 4

STORAGES = {"raft", "file", "postgres", "postgresql", "mysql", "mariadb"}
STORAGE_PARAMETERS = {
    "storage",
    "storage_name",
    "database",
    "database_server",
    "site",
    "stage",
    "cluster",
    "shared_cluster",
}
SEED_PARAMETERS = {"seed", "run", "batch"}
RELEASE_AGES = {name: -number for number, names in enumerate(RELEASE_COMMITS.items(), 1) for name in names}
PREFERENCES = {"raft": -2, "postgres": -1, "postgresql": -1} | RELEASE_AGES


class Case(NamedTuple):
    behavior: tuple[object, ...]
    environment: tuple[str, ...]


def is_environment(name: str, value: object) -> bool:
    """Return whether a parameter names a storage, an earlier release, a takeover's source and target, or a seed."""
    if isinstance(value, str):
        is_release = name == "commit" or (name == "release" and value in RELEASE_COMMITS)
        return is_release or (name in STORAGE_PARAMETERS and value in STORAGES)
    if name == "server" and isinstance(value, tuple):
        return "vault_upgraded" not in value  # its old records are a behavior
    return name in SEED_PARAMETERS and type(value) is int


def describe_case(item: pytest.Item) -> Case:
    behavior: list[object] = [item.nodeid.partition("[")[0]]
    environment = []
    for name, value in item.callspec.params.items() if hasattr(item, "callspec") else ():
        if is_environment(name, value):
            environment.append(str(value))
        else:
            behavior.append(repr(value) if isinstance(value, str | int | float) else id(value))
    return Case(tuple(behavior) if environment else (item.nodeid,), tuple(environment))


def rank_environment(environment: tuple[str, ...], seed: int) -> list[tuple[int, bytes]]:
    """Order environments alike for all tests, so that they share their servers."""
    return [(PREFERENCES.get(name, 0), hashlib.sha256(f"{seed} {name}".encode()).digest()) for name in environment]


def select_release(items: list[pytest.Item], seed: int) -> set[pytest.Item]:
    """Return the tests that a release runs, in the gate or in a long stage."""
    omitted_files = {*SWEEP_FILES, *ROTATED_FILES} - set(ROTATED_FILES[len(RELEASE_COMMITS) % ROTATION :: ROTATION])
    behaviors = defaultdict(list)
    selected = set()
    for item in items:
        stage = find_stage(item)
        if stage in COMPLETE_STAGES:
            selected.add(item)
        elif stage in SWEEP_STAGES or item.path.relative_to(TESTS).as_posix().startswith(tuple(omitted_files)):
            continue
        if not item.get_closest_marker("skip"):
            behaviors[describe_case(item).behavior].append(item)
    for cases in behaviors.values():
        if selected.isdisjoint(cases):
            selected.add(
                min(cases, key=lambda item: (rank_environment(describe_case(item).environment, seed), item.nodeid))
            )
    return selected


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--scope", choices=("release", "sweep"), help="select the tests of one command of .ci/run")
    parser.addoption("--scope-seed", type=int, default=0, help="the seed that selects a release's environments")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Decide from all tests, whatever other options deselect, so that a test has the same scope in every run."""
    if not config.option.scope:
        return (yield)
    all_items = list(items)
    yield  # other hooks add markers
    release = select_release(all_items, config.option.scope_seed)
    is_release = config.option.scope == "release"
    config.hook.pytest_deselected(items=[item for item in items if (item in release) != is_release])
    items[:] = [item for item in items if (item in release) == is_release]
    return None


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Accept a stage whose tests all belong to the other scope, or have passed before."""
    if session.config.option.scope and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
