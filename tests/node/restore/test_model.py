"""Random histories of logins, leases, deletions, the trash and restores agree with the model of credentials."""

import os

import pytest
from support.harness.clusters.restores import SNAPSHOT
from support.suites.credentials.cluster import ModelCluster
from support.suites.credentials.fake_database import FakeDatabase
from support.suites.credentials.histories import THEMES, History, Step, check_histories, split_seeds
from support.suites.credentials.world import LOST, REVIVED

from strongroom_node.engines.transit import restore as transit_restore
from strongroom_node.restore.contents import NamespaceContents
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates

# A test has up to a minute of work, and then shrinks.
pytestmark = [pytest.mark.integration, pytest.mark.timeout(900), pytest.mark.usefixtures("log_only_errors")]

CREDENTIALS = ("token", "batch token", "lease", "password", "secret ID", "certificate", "ciphertext", "entity")
COMMON_CASES = frozenset(
    {
        *(f"ended {kind} stays ended" for kind in CREDENTIALS),
        *(f"later {kind} keeps working" for kind in CREDENTIALS),
        *("deleted role returns", "deleted CA returns", "lost key returns", "erased mount returns"),
        *("deleted user stays deleted", "secret is back", "returns from the trash", "renamed", "undo"),
        *("newer snapshot after an older one", "preview", "lockout is rejected"),
        "replaced user keeps its entity",
        *(f"{kind} {end} the trash" for kind in ("key", "secret") for end in ("returns from", "is erased from")),
    }
)
"""What the gate's histories must contain. If one becomes too rare, raise the weights of its operations."""


async def test_histories_agree_with_the_model():
    if seeds := os.environ.get("STRONGROOM_SEEDS"):
        await check_histories(range(*map(int, seeds.split())))
    else:
        await check_histories(range(3 * len(THEMES)), COMMON_CASES)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split_seeds(100, 520, 21))
async def test_more_histories_agree_with_the_model(seeds):
    assert (await check_histories(seeds))["newer snapshot after an older one"]


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split_seeds(1000, 1042, 14))
async def test_histories_on_postgresql_agree_with_the_model(postgres, seeds):
    assert (await check_histories(seeds, postgres_url=postgres.url))["newer snapshot after an older one"]


@pytest.mark.slow
@pytest.mark.parametrize("seeds", split_seeds(2000, 2021, 7))
@pytest.mark.parametrize("storage", ["raft", "postgresql"])
async def test_histories_with_failovers_agree_with_the_model(request, storage, seeds):
    postgres_url = request.getfixturevalue("postgres").url if storage == "postgresql" else ""
    assert (await check_histories(seeds, node_count=3, postgres_url=postgres_url))["failover"]


# --- planted bugs


async def do_nothing(*_arguments, **_keywords) -> None:
    pass


def plant_exact_restore(monkeypatch):
    request = ModelCluster.request

    async def request_exactly(cluster, operation, path, /, **fields):
        return await request(cluster, operation, path, **fields | ({"exact": True} if path == SNAPSHOT else {}))

    monkeypatch.setattr(ModelCluster, "request", request_exactly)


def plant_preview_that_restores(monkeypatch):
    request = ModelCluster.request

    async def restore_first(cluster, operation, path, /, **fields):
        if path == f"{SNAPSHOT}-preview":
            await request(cluster, operation, SNAPSHOT, **fields)
        return await request(cluster, operation, path, **fields)

    monkeypatch.setattr(ModelCluster, "request", restore_first)


def plant_rejection_that_drops_users(monkeypatch):
    request = ModelCluster.request

    async def drop_users_if_rejected(cluster, operation, path, /, **fields):
        try:
            return await request(cluster, operation, path, **fields)
        except BadRequest:
            if path == SNAPSHOT:
                cluster.database.users.clear()
            raise

    monkeypatch.setattr(ModelCluster, "request", drop_users_if_rejected)


def plant_silent_return(monkeypatch):
    report = RestoreStates.report

    def report_others(states, outcome, *arguments):
        if outcome is not Outcome.RETURNED:
            report(states, outcome, *arguments)

    monkeypatch.setattr(RestoreStates, "report", report_others)


def plant_no_op(owner, name: str):
    return lambda monkeypatch: monkeypatch.setattr(owner, name, do_nothing)


PLANTED_BUGS = {
    "exact restore": (plant_exact_restore, "password", REVIVED),
    "preview restores": (plant_preview_that_restores, "secret", LOST),
    "rejection drops users": (plant_rejection_that_drops_users, "lease", LOST),
    "returning role is not named": (plant_silent_return, "secret ID", REVIVED),
    "mounts are all data": (plant_no_op(RestoreRules, "apply"), "certificate", REVIVED),
    "tokens are data": (plant_no_op(NamespaceContents, "_keep_tokens_and_leases"), "token", REVIVED),
    "later policies are removed": (plant_no_op(NamespaceContents, "_keep_later_policies"), "policy", LOST),
    "lost key stays lost": (plant_no_op(transit_restore, "_return_key"), "key", "missing from returned_soft_deleted"),
    "revocation drops no user": (plant_no_op(FakeDatabase, "delete_users"), "lease", REVIVED),
}
"""How to plant each bug, and the kind of item and the rule by which the model must find it."""


@pytest.mark.sweep
@pytest.mark.parametrize(("plant", "kind", "rule"), PLANTED_BUGS.values(), ids=PLANTED_BUGS)
async def test_planted_bug_deviates_from_the_model(monkeypatch, plant, kind, rule):
    plant(monkeypatch)
    for seed in range(100):
        if (await History(seed, is_wanted=lambda each: (each.kind, each.rule) == (kind, rule)).run()).deviations:
            print(f"found by seed {seed}")
            return
    pytest.fail("no history found the bug")


async def test_deviating_history_shrinks_to_the_steps_that_it_needs(monkeypatch):
    plant_exact_restore(monkeypatch)
    names = ("enable", "create_user", "log_in_with_password", "save", "create_user", "change_password", "restore")
    history = History(0, is_wanted=lambda deviation: deviation.rule == REVIVED)
    outcome = await history.run([Step(number, name, {"kind": "userpass"}) for number, name in enumerate(names, 1)])
    assert str(await history.shrink(outcome)).splitlines()[:6] == [
        "  1. enable(root, userpass)",
        "  2. create_user(userpass1, ann)",
        "  4. save()",
        "  6. change_password(user2)",
        "  7. restore(backup4)",
        f"  => password password2 at auth/userpass/users/ann: {REVIVED}",
    ]
