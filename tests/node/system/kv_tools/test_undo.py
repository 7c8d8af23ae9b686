"""`sys/undo` returns secrets to the values of an earlier time, or says why it cannot."""

import asyncio
import random

import pytest
from support.harness.kv_tools import create_token, dump_folder, get, put
from support.harness.node import running_node

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.undo import SecretUndoer
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.system import scans
from strongroom_node.system.kv_tools import undo as undo_module

WINDOW_SECONDS = 72 * 3600.0
OPERATOR = {
    "sys/undo": "update",
    "secret/metadata/team/*": "list",
    "secret/data/team/*": "create read update delete",
    "secret/undelete/team/*": "update",
}


@pytest.fixture
async def node():
    async with running_node(undo_window=WINDOW_SECONDS) as running:
        yield running


def mark(node):
    """Return a time that lies between all earlier and all later changes."""
    node.time += 2
    return format_micros(seconds_to_micros(node.time - 1))


async def undo(node, to, path="secret/team/", token="root", **options):
    node.time += 1
    return (await node.request("update", "sys/undo", token, path=path, to=to, **options)).data


def summarize(data):
    """Return the changes and the problems, by the last segment of their path."""
    changes = {one["path"].rpartition("/")[2]: (one["restored_from"], one["action"]) for one in data["changes"]}
    return changes, {one["path"].rpartition("/")[2]: one["reason"] for one in data["problems"]}


async def reject(node, kind, *arguments, **options):
    before = await dump_folder(node, "secret/")
    with pytest.raises(kind) as raised:
        await undo(node, *arguments, **options)
    assert await dump_folder(node, "secret/") == before
    return raised.value.messages[0]


@pytest.fixture
async def mistake(node):
    """Change, delete, remove and create one secret each, and return the time before."""
    for name in ("changed", "deleted", "removed", "same"):
        await put(node, f"secret/team/{name}", "older", name)
    await put(node, "secret/teammate", "before")
    before = mark(node)
    await put(node, "secret/team/changed", "wrong")
    await put(node, "secret/team/created", "wrong")
    await put(node, "secret/teammate", "after")
    await node.request("delete", "secret/data/team/deleted")
    await node.request("delete", "secret/metadata/team/removed")
    return before


async def test_each_kind_of_change_is_undone_with_the_documented_policy(node, mistake):
    token, before = await create_token(node, OPERATOR), await dump_folder(node, "secret/")
    plan = await undo(node, mistake, token=token, dry_run=True)
    assert await dump_folder(node, "secret/") == before
    assert summarize(plan)[0] == {
        "changed": (None, "roll_back"),
        "created": (None, "delete"),
        "deleted": (None, "undelete"),
        "removed": ("trash", None),
    }
    assert (plan["changes"][0]["version"], plan["changes"][0]["new_version"]) == (2, 4)
    assert await undo(node, mistake, token=token) == plan
    for name in ("changed", "deleted", "removed", "same"):
        assert (await get(node, f"secret/team/{name}"), await get(node, f"secret/team/{name}", version=1)) == (
            name,
            "older",
        )
    assert (await get(node, "secret/team/created"), await get(node, "secret/teammate")) == (None, "after")
    assert (await undo(node, mistake))["changes"] == []


async def test_an_undo_can_be_undone(node, mistake):
    after_mistake = mark(node)
    await undo(node, mistake)
    await undo(node, after_mistake)
    values = [await get(node, f"secret/team/{name}") for name in ("changed", "created", "deleted", "removed")]
    assert values == ["wrong", "wrong", None, None]


async def test_undo_of_a_single_secret_needs_only_read_and_update(node, mistake):
    token = await create_token(node, {"sys/undo": "update", "secret/data/team/changed": "read update"})
    await undo(node, mistake, "secret/team/changed", token)
    assert await get(node, "secret/team/changed") == "changed"
    for name in ("same", "none"):
        message = await reject(node, PermissionDenied, mistake, f"secret/team/{name}", token)
        assert message == f'permission denied: the token lacks "read" on secret/data/team/{name}'
    assert '"list" on secret/metadata/team/' in await reject(node, PermissionDenied, mistake, token=token)


async def test_undo_by_delete_or_undelete_needs_read_on_metadata_but_not_on_data(node, mistake):
    rules = OPERATOR | {"secret/data/team/*": "update delete", "secret/metadata/team/*": "list read"}
    assert summarize(await undo(node, mistake, token=await create_token(node, rules), partial=True)) == (
        {"created": (None, "delete"), "deleted": (None, "undelete")},
        {"changed": "denied"},
    )


async def test_undo_plan_does_not_reveal_a_folder_that_the_caller_cannot_discover_by_listing(node, mistake):
    await put(node, "secret/team/hr/layoffs/public/db", 1)
    rules = OPERATOR | {"secret/metadata/team/*": "read", "secret/metadata/team/": "list"}
    token = await create_token(node, rules | {"secret/metadata/team/hr/+/public/*": "list"})
    assert "layoffs" not in repr(await undo(node, mistake, token=token, dry_run=True))
    assert (await undo(node, mistake, "secret/team/hr/layoffs/public/", token))["changes"]


async def test_plan_does_not_reveal_whether_a_written_value_equals_the_old_one(node):
    await put(node, "secret/team/db", "password")
    before = mark(node)
    await put(node, "secret/team/db", "password")
    assert summarize(await undo(node, before, dry_run=True))[0] == {"db": (None, "roll_back")}


async def test_one_unrestorable_secret_prevents_all_changes_unless_the_undo_is_partial(node, mistake):
    await node.request("update", "secret/destroy/team/same", versions=[2])
    await put(node, "secret/team/removed", "another secret")
    await put(node, "secret/team/deleted", *range(10))
    message = await reject(node, BadRequest, mistake)
    assert "3 problems, the first at secret/team/deleted: the version at that time was trimmed" in message
    changes, problems = summarize(await undo(node, mistake, partial=True))
    assert (changes.keys(), await get(node, "secret/team/changed")) == ({"changed", "created"}, "changed")
    assert problems == {"deleted": "trimmed", "removed": "path_reused", "same": "destroyed"}
    await node.request("update", "sys/move", to="secret/aside", **{"from": "secret/team/removed"})
    await undo(node, mistake, "secret/team/removed")
    assert await get(node, "secret/team/removed") == "removed"


async def test_a_version_that_was_already_destroyed_is_not_reported_as_a_problem(node):
    await put(node, "secret/team/db", "leaked")
    await node.request("update", "secret/destroy/team/db", versions=[1])
    assert summarize(await undo(node, mark(node))) == ({}, {})


async def test_undo_to_a_time_before_the_retained_history_is_reported_as_incomplete(node, monkeypatch):
    monkeypatch.setattr(record, "DELETION_PERIODS_MAX", 2)
    await put(node, "secret/team/db", "value")
    times = []
    for _ in range(3):
        await node.request("delete", "secret/data/team/db")
        times.append(mark(node))
        await node.request("update", "secret/undelete/team/db", versions=[1])
    assert summarize(await undo(node, times[0], dry_run=True)) == ({}, {"db": "history_incomplete"})
    assert summarize(await undo(node, times[1], dry_run=True)) == ({"db": (None, "delete")}, {})


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ({"secret/data/team/*": "create read update"}, '"delete" on secret/data/team/created'),
        ({"secret/data/team/changed": "update", "secret/metadata/team/*": "list read"}, '"read" on secret/data/team/c'),
        ({"secret/data/team/changed": "read"}, '"update" on secret/data/team/changed'),
        ({"secret/data/team/same": "create"}, '"read" on secret/data/team/same'),  # even though it is unchanged
        ({"secret/undelete/team/deleted": "read"}, '"update" on secret/undelete/team/deleted'),
        ({"secret/undelete/team/changed": "read"}, '"update" on secret/undelete/team/changed'),
    ],
)
async def test_one_denied_path_stops_the_whole_undo(node, mistake, rules, message):
    await node.request("update", "secret/delete/team/changed", versions=[2])
    assert message in await reject(node, PermissionDenied, mistake, token=await create_token(node, OPERATOR | rules))


async def test_rollback_is_denied_under_a_rule_with_parameter_constraints(node, mistake):
    rule = 'capabilities = ["read", "update"] denied_parameters = { "data" = [{ "value" = "changed" }] }'
    token = await create_token(node, OPERATOR, f'path "secret/data/team/changed" {{ {rule} }}')
    assert "has constraints" in await reject(node, PermissionDenied, mistake, token=token)


async def test_restoring_a_secret_with_non_default_metadata_needs_update_on_its_metadata_path(node):
    await put(node, "secret/team/db", 1)
    await node.request("update", "secret/metadata/team/db", max_versions=2)
    before = mark(node)
    await node.request("delete", "secret/metadata/team/db")
    token = await create_token(node, OPERATOR)
    message = await reject(node, PermissionDenied, before, token=token)
    assert message.endswith('secret/team/: the token lacks "update" on the metadata of a removed secret below it')
    assert '"update" on secret/metadata/team/db' in await reject(
        node, PermissionDenied, before, "secret/team/db", token
    )
    await undo(node, before, token=await create_token(node, OPERATOR | {"secret/metadata/team/*": "list update"}))
    assert await get(node, "secret/team/db") == 1


async def test_undo_rolls_back_rather_than_deletes_a_secret_created_before_the_clock_jumped_backwards(node):
    node.time += 7200
    await put(node, "secret/team/db", 1)
    node.time -= 7200
    unknown = mark(node)
    assert summarize(await undo(node, unknown, dry_run=True)) == ({}, {"db": "out_of_order"})
    await put(node, "secret/team/db", 2)
    noted = mark(node)
    await put(node, "secret/team/db", 3)
    await undo(node, noted)
    assert await get(node, "secret/team/db") == 2
    node.time += 86_400
    assert summarize(await undo(node, unknown, dry_run=True)) == ({}, {"db": "out_of_order"})


async def test_undo_does_not_reveal_the_names_or_changes_of_secrets_that_the_token_cannot_read(node, mistake):
    token = await create_token(node, OPERATOR | {"secret/data/team/hr/*": "deny"})
    await put(node, "secret/team/hr/first", 1)
    recently = mark(node)
    plans = [await undo(node, time, token=token, dry_run=True) for time in (mistake, recently)]
    assert [summarize(plan)[1] for plan in plans] == [{"": "denied"}] * 2
    await put(node, "secret/team/hr/first", 2)
    await put(node, "secret/team/hr/second", 1)
    assert [await undo(node, time, token=token, dry_run=True) for time in (mistake, recently)] == plans
    assert "hr/" not in await reject(node, PermissionDenied, mistake, token=token) + repr(plans)
    await undo(node, mistake, token=token, partial=True)
    assert (await get(node, "secret/team/hr/first"), await get(node, "secret/team/changed")) == (2, "changed")


@pytest.mark.parametrize(
    ("rules", "kind"),
    [
        ({"secret/data/team/*": "create update delete"}, PermissionDenied),
        ({"secret/data/team/*": "create update delete", "secret/metadata/team/*": "list read"}, NotFound),
        ({"secret/data/team/*": "read update delete"}, NotFound),
        ({"secret/undelete/team/*": "deny"}, NotFound),
    ],
)
async def test_undo_reveals_no_removed_secret_to_a_caller_who_cannot_restore_it(node, mistake, rules, kind):
    token = await create_token(node, OPERATOR | rules)
    response = await node.request("update", "sys/undo", token, path="secret/team/", to=mistake, partial=True)
    assert "team/removed" not in repr(response.data)
    assert response.warnings[0].startswith("removed secrets are skipped where the token lacks")
    assert await get(node, "secret/team/removed") is None
    removed, unknown = [await reject(node, kind, mistake, f"secret/team/{name}", token) for name in ("removed", "none")]
    assert removed.replace("team/removed", "team/none") == unknown


async def test_undo_beyond_the_transaction_limit_needs_the_partial_option(node, mistake, monkeypatch):
    monkeypatch.setattr(undo_module, "CHANGES_MAX", 3)
    monkeypatch.setattr(undo_module, "PARTIAL_BATCH_SECRETS", 2)
    assert "use -partial" in await reject(node, BadRequest, mistake)
    results = [await undo(node, mistake, partial=True) for _ in range(3)]
    assert [(len(result["changes"]), result["remaining"]) for result in results] == [(3, 1), (1, 0), (0, 0)]


@pytest.mark.parametrize(("saved_entries", "scan_count"), [(1, 1), (0, 2)])
async def test_partial_undo_resumed_with_its_cursor_has_linear_total_cost(node, monkeypatch, saved_entries, scan_count):
    monkeypatch.setattr(scans, "CACHED_TABLE_ENTRIES_MAX", saved_entries)
    await put(node, "secret/team/05-removed", "restored")
    before = mark(node)
    await node.request("delete", "secret/metadata/team/05-removed")
    for number in range(39):
        await put(node, f"secret/team/{number:02}", "created")
    planned, trash_scans, plan, iter_trash = [], [], SecretUndoer.plan, undo_module.iter_trash
    monkeypatch.setattr(undo_module, "CHANGES_MAX", 4)
    monkeypatch.setattr(SecretUndoer, "plan", lambda *arguments: planned.append(1) or plan(*arguments))
    monkeypatch.setattr(undo_module, "iter_trash", lambda engine: trash_scans.append(1) or iter_trash(engine))
    results = [await undo(node, before, partial=True)]
    while results[-1]["next"]:
        results.append(await undo(node, before, partial=True, after=results[-1]["next"]))
    assert [result["remaining"] for result in results] == list(range(36, -1, -4))
    assert (len(planned) < 3 * 40, len(trash_scans)) == (True, scan_count)
    assert (await undo(node, before, dry_run=True))["changes"] == []
    assert await get(node, "secret/team/05-removed") == "restored"
    assert "not a valid cursor" in await reject(
        node, BadRequest, before, "secret/", partial=True, after=results[0]["next"]
    )
    assert 'requires "partial"' in await reject(node, BadRequest, before, after=results[0]["next"])


@pytest.mark.guarantee(label="G53")
async def test_cursor_does_not_reveal_the_sort_position_of_a_hidden_secret(node, mistake, monkeypatch):
    monkeypatch.setattr(undo_module, "CHANGES_MAX", 3)
    await put(node, "secret/team/private", 1)
    token = await create_token(node, OPERATOR | {"secret/data/team/private": "deny"})
    first = await undo(node, mistake, token=token, partial=True)
    second = await undo(node, mistake, token=token, partial=True, after=first["next"])
    assert (first["problem_count"], second["problem_count"], len(second["changes"])) == (1, 0, 1)


@pytest.mark.parametrize("to", ["", "yesterday", "2023-01-01T00:00:00", "2999-01-01T00:00:00Z", "0001-01-01T00:00:00Z"])
async def test_undo_target_must_be_an_rfc_3339_timestamp_in_the_past(node, mistake, to):
    assert (await reject(node, BadRequest, to)).startswith('"to" must be')


async def test_undo_reports_that_undo_window_is_zero():
    async with running_node(undo_window=0) as node:
        await put(node, "secret/team/db", 1)
        before = mark(node)
        assert "undo_window is 0" in (await node.request("update", "sys/undo", path="secret", to=before)).warnings[0]
        await node.request("delete", "secret/metadata/team/db")
        assert "undo_window is 0" in await reject(node, NotFound, before)


@pytest.mark.parametrize("delay", range(6))
async def test_a_concurrent_write_never_leaves_an_undo_partially_applied(node, mistake, delay):
    async def write():
        for _ in range(delay):
            await asyncio.sleep(0)
        await put(node, "secret/team/removed", "concurrent")

    result, _ = await asyncio.gather(undo(node, mistake), write(), return_exceptions=True)
    assert isinstance(result, (dict, BadRequest))
    assert await get(node, "secret/team/changed") == ("changed" if isinstance(result, dict) else "wrong")
    assert await get(node, "secret/team/removed") == "concurrent"


class History:
    """Makes random changes, and observes through the API what each secret returned after each."""

    def __init__(self, node, seed):
        self.node, self.random = node, random.Random(seed)
        self.names = [f"secret/team/{number % 5}/{number}" for number in range(50)]
        self.current = dict.fromkeys(self.names)
        """For each name, the readable value with its version and the secret's incarnation, or None."""
        self.incarnations = dict.fromkeys(self.names, 0)
        self.states = []

    async def observe(self, name):
        value = await get(self.node, name)
        version = None if value is None else (await self.read_metadata(name))["current_version"]
        self.current[name] = None if value is None else (value, version, self.incarnations[name])

    async def read_metadata(self, name):
        return (await self.node.request("read", name.replace("/", "/metadata/", 1))).data

    async def change(self, value):
        name = self.random.choice(self.names)
        kind = self.random.choices(("put", "latest", "delete", "undelete", "destroy", "remove"), (55, 12, 8, 18, 5, 2))[
            0
        ]
        if kind == "put":
            await put(self.node, name, value)
        elif kind in {"latest", "remove"}:
            await self.node.request("delete", name.replace("/", "/data/" if kind == "latest" else "/metadata/", 1))
            self.incarnations[name] += kind == "remove"
        else:
            versions = self.random.sample(range(1, 13), 2 if kind == "destroy" else 6)
            await self.node.request("update", name.replace("/", f"/{kind}/", 1), versions=versions)
        await self.observe(name)
        self.states.append((mark(self.node), dict(self.current), dict(self.incarnations)))


@pytest.mark.integration
@pytest.mark.parametrize("seed", [1, 2])
async def test_undo_restores_the_values_at_random_times_after_random_changes(node, seed):
    await node.request("update", "secret/config", max_versions=12)
    history, reasons, actions = History(node, seed), set(), set()
    restored_count = 0
    for value in range(1000):
        await history.change(value)
    for time, expected, incarnations in history.random.sample(history.states, 10):
        plan = await undo(node, time, dry_run=True)
        problems = {problem["path"]: problem["reason"] for problem in plan["problems"]}
        for name, reason in problems.items():
            if reason == "path_reused":
                assert history.incarnations[name] > 0
            elif history.incarnations[name] == incarnations[name] == 0:
                versions = (await history.read_metadata(name))["versions"]
                if reason == "destroyed":
                    assert versions[str(expected[name][1])]["destroyed"]
                else:
                    assert reason == "trimmed"
                    assert "1" not in versions
                    assert expected[name] is None or str(expected[name][1]) not in versions
        assert await undo(node, time, partial=True) == plan
        for name in set(history.names) - problems.keys():
            assert await get(node, name) == (expected[name] and expected[name][0]), (name, time)
        assert (await undo(node, time, dry_run=True))["changes"] == []
        restored_count += len(history.names) - len(problems)
        reasons |= set(problems.values())
        actions |= {change["action"] for change in plan["changes"]}
    assert restored_count > 250, "most of the 500 cases compare a value"
    assert reasons == {"destroyed", "trimmed", "path_reused"}
    assert actions >= {"roll_back", "undelete", "delete"}


@pytest.mark.parametrize("wrapping", ["", 'min_wrapping_ttl = "1m"'])
async def test_rollback_does_not_reveal_a_version_that_the_caller_may_not_read(node, wrapping):
    await put(node, "secret/team/db", "old")
    before = mark(node)
    await put(node, "secret/team/db", "new")
    latest_only = f'capabilities = ["read", "update"] denied_parameters = {{ "version" = [] }} {wrapping}'
    rules = OPERATOR | {"secret/metadata/team/*": "list read"}
    token = await create_token(node, rules, f'path "secret/data/team/db" {{ {latest_only} }}')
    assert summarize(await undo(node, before, token=token, partial=True)) == ({}, {"db": "denied"})
    assert await get(node, "secret/team/db") == "new"


async def test_undo_writes_nothing_into_a_mount_that_was_disabled_during_its_scan(node, monkeypatch):
    await put(node, "secret/a", "old")
    time = format_micros(seconds_to_micros(node.time))
    node.time += 10
    await put(node, "secret/a", "new")
    apply = undo_module.FolderUndo._apply

    async def disable_and_apply(undo, changes):
        await node.request("delete", "sys/mounts/secret")
        await apply(undo, changes)

    monkeypatch.setattr(undo_module.FolderUndo, "_apply", disable_and_apply)
    error = await node.expect_error("update", "sys/undo", "root", {"path": "secret/a", "to": time})
    assert "no handler for route" in str(error)
