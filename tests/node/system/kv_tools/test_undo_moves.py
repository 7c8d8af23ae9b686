"""The plan of `sys/undo` names the secrets that were moved since its time."""

import pytest
from support.harness.kv_tools import create_token, put
from support.harness.node import running_node

from strongroom_node.engines.kv import move_journal
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.system.kv_tools import undo_moves

WINDOW_SECONDS = 3600.0


@pytest.fixture
async def node():
    async with running_node(undo_window=WINDOW_SECONDS) as running:
        for name in ("old/a", "old/b", "older/c", "new/own"):
            await put(running, f"secret/{name}", "v")
        running.time += 1
        running.before = format_micros(seconds_to_micros(running.time))
        yield running


async def move(node, source, target, **options):
    node.time += 1
    await node.request("update", "sys/move", to=target, **{"from": source}, **options)


async def plan(node, path, token="root", **fields):
    return (
        await node.request("update", "sys/undo", token, {"path": path, "to": node.before, "dry_run": True} | fields)
    ).data


async def list_moves(node, path, token="root", **fields):
    return {row["path"]: row["original_path"] for row in (await plan(node, path, token, **fields))["moves"]}


@pytest.mark.parametrize("mount", ["secret", "other"])
async def test_move_is_found_from_its_source_and_its_target(node, mount):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    await move(node, "secret/old/", f"{mount}/new/")
    await move(node, "secret/older/", f"{mount}/newer/")
    expected = {f"{mount}/new/{name}": f"secret/old/{name}" for name in "ab"}
    assert await list_moves(node, "secret/old/") == await list_moves(node, f"{mount}/new/") == expected
    assert await list_moves(node, "secret/old/a") == {f"{mount}/new/a": "secret/old/a"}
    assert await list_moves(node, f"{mount}/new/", to=format_micros(seconds_to_micros(node.time))) == {}


async def test_chain_of_moves_leads_to_the_first_path(node):
    await move(node, "secret/old/", "secret/new/")
    await move(node, "secret/new/", "secret/last/")
    await move(node, "secret/last/b", "secret/old/b")
    assert await list_moves(node, "secret/") == {"secret/last/a": "secret/old/a", "secret/last/own": "secret/new/own"}


async def test_copied_later_and_replaced_secrets_are_not_listed(node):
    await move(node, "secret/old/a", "secret/new/copy", copy=True)
    await put(node, "secret/old/later", "v")
    await move(node, "secret/old/", "secret/new/")
    for name in "ab":
        await node.request("delete", f"secret/metadata/new/{name}")
    await put(node, "secret/new/a", "another secret")
    assert await list_moves(node, "secret/") == {}


@pytest.mark.parametrize("hidden", ["old", "new"])
@pytest.mark.parametrize("lacking", ["data", "metadata"])
async def test_move_is_hidden_unless_the_caller_may_list_and_read_both_paths(node, hidden, lacking):
    await move(node, "secret/old/a", "secret/new/a")
    rules = {"sys/undo": "update"}
    for folder in ("old", "new"):
        rules |= {f"secret/data/{folder}/*": "read", f"secret/metadata/{folder}/*": "list"}
    visible = "secret/new/" if hidden == "old" else "secret/old/"
    assert len(await list_moves(node, visible, await create_token(node, rules))) == 1
    del rules[f"secret/{lacking}/{hidden}/*"]
    assert await list_moves(node, visible, await create_token(node, rules)) == {}


async def test_moves_beyond_the_limit_are_counted(node, monkeypatch):
    monkeypatch.setattr(undo_moves, "MOVES_LISTED_MAX", 1)
    monkeypatch.setattr(move_journal, "RECORD_MOVES_MAX", 1)
    await move(node, "secret/old/", "secret/new/")
    data = await plan(node, "secret/old/")
    assert (len(data["moves"]), data["move_count"]) == (1, 2)


async def test_journal_is_purged_after_the_undo_window(node):
    await move(node, "secret/old/", "secret/new/")
    engine = node.core.components.router.find("secret/").engine
    node.time += WINDOW_SECONDS - 1
    assert await move_journal.purge_expired(engine) == node.time + 1
    assert len(await list_moves(node, "secret/old/")) == 2
    node.time += 1
    await move_journal.purge_expired(engine)
    with pytest.raises(NotFound):
        await plan(node, "secret/old/")
