"""`sys/audit-find` finds a secret's requests after its mount was moved, replaced or disabled."""

import re

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces

AUDITOR = {"sys/audit-find": "update sudo"}


@pytest.fixture
async def node(tmp_path):
    async with run_audited_node(tmp_path) as running:
        running.folder = tmp_path
        await create_namespaces(running, "a")
        for mount in ("sys/mounts/kv", "sys/mounts/other", "a/sys/mounts/kv"):
            await running.request("update", mount, type="kv-v2")
        for path in ("kv/data/db", "other/data/db", "a/kv/data/db"):
            await write(running, path)
        yield running


async def write(node, path):
    node.time += 1
    await node.request("update", path, data={"k": "v"})


async def move(node, source, target):
    await node.request("update", "sys/remount", **{"from": source, "to": target})


async def find(node, path, token="root", **fields):
    await wait_for_entries(node, node.folder)
    return await node.request("update", "sys/audit-find", token, path=path, **fields)


async def list_paths(node, path, token="root", reasons=()):
    data = (await find(node, path, token)).data
    assert [row["reason"] for row in data["uncovered"]] == list(reasons)
    return [entry["path"] for entry in reversed(data["entries"])]


@pytest.mark.parametrize("namespace", ["", "a/"])
@pytest.mark.parametrize("is_root", [False, True])
async def test_current_path_finds_the_requests_under_every_earlier_path_of_the_mount(node, namespace, is_root):
    token = "root" if is_root else await create_token(node, AUDITOR)
    for source, target in (("kv", "interim"), ("interim", "team/moved")):
        await move(node, namespace + source, namespace + target)
        await write(node, f"{namespace}{target}/data/db")
    await node.request("update", f"{namespace}sys/mounts/kv", type="kv-v2")
    await write(node, f"{namespace}kv/data/db")
    expected = [f"{namespace}{mount}/data/db" for mount in ("kv", "interim", "team/moved")]
    for path in ("team/moved/db", "team/moved/data/db", "team/moved/d*", "team/moved/*", "team/*", "te*"):
        assert await list_paths(node, namespace + path, token) == expected, path
    assert await list_paths(node, f"{namespace}team/moved/d", token) == []


@pytest.mark.parametrize("change", ["moved", "disabled", "replaced by version 1", "namespace deleted"])
async def test_secret_is_found_under_the_name_that_it_had(node, change):
    if change == "moved":
        await move(node, "a/kv", "a/moved")
    else:
        await node.request("delete", "sys/namespaces/a" if change == "namespace deleted" else "a/sys/mounts/kv")
    if change == "replaced by version 1":
        await node.request("update", "a/sys/mounts/kv", type="kv")
    reasons = ["the mount a/kv/ has moved; search below a/moved/ for later requests"] if change == "moved" else []
    for path in ("a/kv/db", "a/kv/d*"):
        assert await list_paths(node, path, reasons=reasons) == ["a/kv/data/db"]


async def test_name_is_expanded_only_at_the_mount_of_the_record(node):
    await write(node, "kv/data/app/data/db")
    await write(node, "kv/data/metadata/key")
    assert await list_paths(node, "kv/data/app/db") == []
    assert await list_paths(node, "kv/metadata/key") == ["kv/data/metadata/key"]


async def test_requests_to_a_moved_auth_method_and_kv_version_1_mount_are_found(node):
    await node.request("update", "sys/auth/old", type="userpass")
    await node.request("update", "sys/mounts/old", type="kv")
    for prefix in ("auth/", ""):
        await node.request("update", f"{prefix}old/users/ann", password="pw")
        await move(node, f"{prefix}old", f"{prefix}new")
        for path in ("new/users/ann", "new/*"):
            assert await list_paths(node, prefix + path) == [f"{prefix}old/users/ann"]


@pytest.mark.parametrize("denied_mount", ["kv", "moved"])
async def test_deny_on_the_recorded_or_the_current_path_hides_an_entry(node, denied_mount):
    await move(node, "kv", "moved")
    token = await create_token(node, AUDITOR | {f"{denied_mount}/data/db": "deny"})
    for path in ("kv/*", "moved/*"):
        data = (await find(node, path, token)).data
        assert (data["entries"], data["hidden"]) == ([], 1)


async def test_denied_name_in_a_former_mount_is_reported_and_not_searched(node):
    await move(node, "kv", "moved")
    response = await find(node, "kv/db", await create_token(node, AUDITOR | {"kv/data/*": "deny"}))
    assert (response.data["entries"], response.data["hidden"]) == ([], 0)
    assert response.warnings[0].startswith("kv/data/db was not searched")


async def share_and_open(node, *paths, is_older):
    for path in paths:
        link = await node.request("update", "sys/wrapping/share", path=path, data={"k": "v"})
        await node.request("update", "sys/wrapping/unwrap", link.wrap_info.token)
    await wait_for_entries(node, node.folder)
    if is_older:  # as release 0.6.0 records a link
        log = node.folder / "audit.log"
        log.write_text(re.sub(r'("shared_at":"[^"]+")[^}]+', r"\1", log.read_text()))


@pytest.mark.parametrize(
    ("is_older", "is_path_reused", "limit"), [(False, True, 1), (True, True, 100), (True, False, 1)]
)
async def test_share_links_follow_their_mount(node, is_older, is_path_reused, limit):
    await share_and_open(node, "kv/data/db", "other/data/db", is_older=is_older)
    await move(node, "kv", "moved")
    if is_path_reused:
        await node.request("update", "sys/mounts/kv", type="kv-v2")
    pages = [(await find(node, "moved/db", limit=limit)).data]
    while pages[-1]["next"]:
        pages.append((await find(node, "moved/db", limit=limit, after=pages[-1]["next"])).data)
    assert sorted((entry["operation"], entry["path"]) for page in pages for entry in page["entries"]) == [
        (operation, "kv/data/db") for operation in ("create", "open-share", "share")
    ]


async def test_older_link_is_found_without_another_entry_of_its_mount(node):
    node.time += 100
    await share_and_open(node, "kv/data/db", is_older=True)
    await move(node, "kv", "moved")
    [opened, *_] = (await find(node, "kv/db")).data["entries"]
    entries = (await find(node, "moved/db", **{"from": opened["time"]})).data["entries"]
    assert {entry["operation"] for entry in entries} == {"share", "open-share"}


async def test_older_link_of_a_denied_mount_changes_neither_the_cursor_nor_the_hidden_count(node):
    await share_and_open(node, "other/data/db", is_older=True)
    token = await create_token(node, AUDITOR | {"other/*": "deny"})
    data = (await find(node, "secret/db", token, limit=1)).data
    assert (data["entries"], data["hidden"], data["next"]) == ([], 0, "")


async def test_time_before_a_secret_was_moved_to_its_path_is_uncovered(node):
    await node.request("update", "sys/move", **{"from": "kv/db", "to": "kv/renamed"})
    data = (await find(node, "kv/renamed")).data
    [period] = data["uncovered"]
    assert (period["to"], "previous path" in period["reason"]) == (data["entries"][0]["time"], True)
    token = await create_token(node, AUDITOR | {"kv/data/renamed": "deny"})
    assert (await find(node, "kv/r*", token)).data["uncovered"] == []
    token = await create_token(node, AUDITOR | {"kv/destroy/renamed": "deny"})
    assert (await find(node, "kv/renamed", token, to="2020-01-01T00:00:00Z")).data["uncovered"] == []


@pytest.mark.parametrize("is_copy", [False, True])
async def test_move_of_a_secret_is_reported_unless_the_search_covers_both_paths(node, is_copy):
    await node.request("update", "sys/move", copy=is_copy, **{"from": "kv/db", "to": "kv/new/db"})
    time = (await find(node, "kv/db")).data["entries"][0]["time"]
    departure = [] if is_copy else [(time, None)]
    for path, periods in {"kv/db": departure, "kv/db*": departure, "kv/new/*": [(None, time)], "kv/*": []}.items():
        assert [(row["from"], row["to"]) for row in (await find(node, path)).data["uncovered"]] == periods, path


@pytest.mark.parametrize("namespace", ["", "a/"])
async def test_import_is_found_under_its_secret(node, namespace):
    history = {"created": 1, "updated": 1, "current": 1, "versions": [{"created": 1, "data": "{}"}]}
    await node.request("update", f"{namespace}sys/import/secret/kv/imported", history=history)
    await move(node, f"{namespace}kv", f"{namespace}moved")
    [entry] = (await find(node, f"{namespace}moved/imported")).data["entries"]
    assert (entry["operation"], entry["path"]) == ("create", f"{namespace}kv/data/imported")
