"""A pytest plugin that assigns every test to one stage of `.ci/run`, and selects that stage's tests with `--stage`.

The first rule that matches a test decides. The last rule matches all, so a new test cannot be forgotten.
`--scope=sweep` selects only the tests that are marked `sweep`, and `--scope=release` all others.
"""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from support.pytest_plugins.cost_record import find_recorded_seconds
from support.pytest_plugins.parts import is_main

TESTS = Path(__file__).resolve().parents[2]
GATE_STAGES = {"unit", "integration", "conformance", "interop", "ui", "site"}
GATE_TEST_SECONDS_MAX = 0.2
"""An integration test with a higher recorded CPU time leaves the gate. This limit sets the gate's duration."""

Predicate = Callable[[pytest.Item], bool]


class Rule(NamedTuple):
    stage: str
    matches: Predicate
    paths: str = ""
    """Files and directories below `tests`, separated by spaces. Empty for all."""

    def covers(self, path: Path) -> bool:
        return not self.paths or any(path.is_relative_to(TESTS / name) for name in self.paths.split())


def select(marked: str = "", unmarked: str = "", name: Callable[[str], bool] = lambda _name: True) -> Predicate:
    """Return a predicate for tests that have all markers in `marked` and none in `unmarked`."""

    def matches(item: pytest.Item) -> bool:
        marks = {mark.name for mark in item.iter_markers()}
        return marks.issuperset(marked.split()) and marks.isdisjoint(unmarked.split()) and name(item.name)

    return matches


def is_gate_scenario(name: str) -> bool:
    """Select the replays against one node, and four areas against a standby."""
    areas = ("kv2", "tokens", "leases", "wrapping")
    return "cluster" not in name or ("standby" in name and any(area in name for area in areas))


def is_costly(item: pytest.Item) -> bool:
    """Select the fast tests that cost too much for the gate, unless a marker keeps them there."""
    is_optional = select(unmarked="slow interop guarantee smoke pinned_table")
    return is_optional(item) and find_recorded_seconds(item) > GATE_TEST_SECONDS_MAX


ANY = select()
FAST = select(unmarked="slow interop")
SLOW = select("slow", "interop")
FAST_INTEROP = select("interop", "slow")
INTEROP = select("interop")
SWEEP = select("sweep")

RULES = (
    Rule("unit", lambda item: FAST(item) and is_main(item)),
    # Too expensive for the gate: checks of cost, simulations, comparisons with other programs, and large servers.
    Rule(
        "extended",
        FAST,
        "guards sim faults/test_sync.py node/system/kv_tools/test_cluster.py node/usage/test_cluster.py"
        " node/test_anonymous_budget.py node/system/test_crowds.py node/system/test_pauses.py"
        " compat/test_agent_templates.py compat/test_bao_client.py compat/test_import.py compat/test_openssh.py"
        " compat/test_transit_peer.py cluster/integrity/test_replacement.py node/sites/test_real_nodes.py"
        " packaging/test_ci_run.py packaging/test_sweep.py portable",
    ),
    Rule(
        "extended",
        FAST_INTEROP,
        "interop/takeover/test_rabbitmq.py interop/test_database_mysql.py interop/test_database_pgbouncer.py"
        " interop/test_disaster.py interop/test_http_proxies.py interop/test_kubernetes_engine.py"
        " interop/test_pki_contents.py",
    ),
    # The gate has the unit tests of extensions and offline tools, and their conformance scenarios.
    Rule(
        "extended",
        FAST,
        "node/engines node/auth node/agent node/sync node/takeover node/handback node/backup/object_stores"
        " node/system/kv_tools node/ha/join/clouds node/plugin_host node/seals/awskms",
    ),
    Rule("integration", FAST, "compat/test_releases.py compat/test_stored.py"),  # the stage `promises` omits them
    # Almost any change can break these checks of the whole tree, and of equal access through every route.
    Rule(
        "integration",
        FAST,
        "packaging/test_quoted_messages.py packaging/test_design_documents.py packaging/test_locks.py"
        " packaging/test_wheel.py"
        " node/core/test_reads_that_write.py node/server/test_startup_imports.py node/system/test_tool_access.py",
    ),
    Rule("integration", FAST, "node/restore/test_model.py"),  # the model of credentials, for half a minute
    Rule("costly", is_costly),
    Rule("integration", FAST),
    Rule("conformance", select(name=is_gate_scenario), "compat/test_conformance.py"),
    Rule(
        "interop",
        FAST_INTEROP,
        "interop/terraform interop/takeover interop/handback/test_kv.py interop/handback/test_system.py"
        " interop/test_openapi.py interop/test_vault_pki.py interop/test_vault_init.py interop/test_agent.py"
        " interop/test_agent_templates.py interop/test_proxy.py interop/test_vault_proxy_cache.py"
        " interop/test_client.py interop/test_namespaces.py interop/test_kubernetes.py interop/test_consul.py"
        " interop/test_consul_engine.py interop/test_seal_pkcs11.py interop/test_database_redis.py"
        " interop/test_libpq.py interop/test_parameter_constraints.py interop/test_snapshot_buckets.py"
        " interop/test_workflows.py interop/test_keystores.py",
    ),
    # The gate opens every page of the web UI, and tests its secrets and its isolation.
    Rule("ui", ANY, "ui/test_all_pages.py ui/test_origin.py ui/test_secrets.py ui/test_units.py"),
    Rule("site", SLOW, "node/manual"),
    Rule("pages", ANY, "ui jobs"),
    Rule(
        "compatibility",
        ANY,
        "compat/test_conformance.py interop/test_differences.py interop/handback interop/takeover interop/terraform"
        " interop/plugins",
    ),
    Rule("tutorials", SLOW, "examples packaging/test_tutorials.py packaging/test_task_pages.py"),
    Rule(
        "package",
        SLOW,
        "deploy/test_package.py deploy/test_container.py deploy/test_new_cluster.py deploy/test_upgrade.py"
        " deploy/test_incidents.py",
    ),
    Rule("deploy", SLOW, "deploy packaging/test_install.py packaging/test_client_package.py packaging/test_plugins.py"),
    Rule("faults", SLOW, "faults"),
    # A release does not run pytest in these two stages, so they take only tests of the sweep.
    Rule("robustness", SWEEP, "drills/robustness fuzz compat/test_schemathesis.py node/backup/test_invariants.py"),
    Rule("toolchains", SWEEP, "compat/test_acme_clients.py"),
    Rule("programs", INTEROP),
    Rule("remaining", ANY),
)
STAGES = tuple(dict.fromkeys(rule.stage for rule in RULES))


def find_stage(item: pytest.Item) -> str:
    """Return a test's stage. A release includes the gate, so a test of the sweep is never in a stage of the gate."""
    rules = [rule for rule in RULES if rule.stage not in GATE_STAGES] if SWEEP(item) else RULES
    return next(rule.stage for rule in rules if rule.covers(item.path) and rule.matches(item))


def find_scope(item: pytest.Item) -> str:
    return "sweep" if SWEEP(item) else "release"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stage", action="append", choices=STAGES, help="select the tests of a stage of .ci/run")
    parser.addoption("--scope", choices=("release", "sweep"), help="with --stage: select the tests of one command")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the modules that no rule of the stage covers."""
    if not config.option.stage or not collection_path.match("test_*.py"):
        return None
    return None if any(rule.covers(collection_path) for rule in RULES if rule.stage in config.option.stage) else True


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.stage:
        return
    selected, others = [], []
    for item in items:
        is_selected = find_stage(item) in config.option.stage and config.option.scope in (None, find_scope(item))
        (selected if is_selected else others).append(item)
    items[:] = selected
    config.hook.pytest_deselected(items=others)


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Accept a stage whose tests all belong to the other scope, or have passed before."""
    if session.config.option.scope and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
