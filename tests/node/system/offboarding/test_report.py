"""The report lists what to rotate, and reveals nothing that the caller could not learn from other tools."""

import time

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import create_token
from support.samples.people import People

from strongroom_node.system.offboarding import known_values, report

BASE = {"sys/offboard/*": "read sudo", "identity/entity/*": "read"}
WHO = {**BASE, "sys/who": "update sudo"}
AUDIT = {**BASE, "sys/audit-find": "update sudo"}


async def read_report(people, rules=None):
    token = "root" if rules is None else await create_token(people.node, rules)
    return (await people.node.request("read", f"sys/offboard/{people.ann.entity_id}", token)).data


async def list_secrets(people, rules=None):
    return [row["path"] for row in (await read_report(people, rules))["secrets_to_rotate"]]


async def read_then_rotate(people, prefix=""):
    """Let Ann read `kv/db` and `kv/rotated`, which then changes. Only Bob reads `kv/bob`."""
    for name in ("rotated", "bob"):
        await people.write(f"{prefix}kv/data/{name}", data={"a": "old"})
    for name, auth in (("db", people.ann), ("rotated", people.ann), ("bob", people.bob)):
        await people.node.request("read", f"{prefix}kv/data/{name}", auth.client_token)
    await people.node.core.components.usage.process_counters.flush_all_nodes()
    people.node.time += 600
    await people.write(f"{prefix}kv/data/rotated", data={"a": "new"})


async def test_report_lists_the_secrets_that_the_person_knows_and_that_have_not_changed(people):
    node = people.node
    await people.write("sys/mounts/old", type="kv")
    await people.write("old/key", a="b")
    await people.write("kv/data/listed", data={"a": "b"})
    await people.write("kv/data/written", people.ann.client_token, data={"a": "b"})
    await node.request("read", "old/key", people.ann.client_token)
    await node.request("read", "kv/metadata/listed", people.ann.client_token)
    await node.request("delete", "kv/data/listed", people.ann.client_token)
    await node.expect_error("read", "kv/data/missing", people.ann.client_token)
    await node.expect_error("read", "kv/data/listed", (await people.log_in("ann", policies=["default"])).client_token)
    await read_then_rotate(people)
    rows = (await read_report(people))["secrets_to_rotate"]
    assert {row["path"]: bool(row["updated_time"]) for row in rows} == {
        "kv/data/db": True,
        "kv/data/written": True,
        "old/key": False,
    }


async def test_report_lists_secret_ids_and_says_that_there_is_no_audit_device(people):
    await people.write("sys/auth/approle", type="approle")
    await people.write("auth/approle/role/web")
    await people.write("auth/approle/role/web/secret-id", people.ann.client_token)
    data = await read_report(people)
    assert [(row["kind"], row["path"]) for row in data["surviving_credentials"]] == [
        ("secret ID", "auth/approle/role/web/secret-id")
    ]
    assert "no audit device writes to a file" in " ".join(data["limitations"])
    assert "cover 30 days" in " ".join(data["limitations"])


@pytest.mark.parametrize(
    ("rules", "paths"),
    [
        (BASE | {"kv/*": "read list"}, []),
        (WHO, []),
        (WHO | {"kv/*": "read list"}, ["kv/data/db"]),
        (WHO | {"kv/*": "read list", "kv/data/db": "deny"}, []),
        (WHO | {"kv/metadata/*": "list"}, ["kv/data/db", "kv/data/rotated"]),  # an omission would reveal the change
    ],
)
async def test_usage_counters_show_only_the_paths_and_metadata_that_the_caller_may_see(people, rules, paths):
    await read_then_rotate(people)
    assert await list_secrets(people, rules) == paths


async def test_report_says_that_usage_is_not_tracked(people):
    people.node.core.components.usage.process_counters.is_enabled = False
    assert "disable_usage_tracking" in " ".join((await read_report(people))["limitations"])


async def test_long_lists_keep_the_latest_rows_and_say_so(people, monkeypatch):
    monkeypatch.setattr(report, "ROWS_MAX", 1)
    await read_then_rotate(people)
    await people.node.request("read", "kv/data/bob", people.ann.client_token)
    data = await read_report(people)
    assert [row["path"] for row in data["secrets_to_rotate"]] == ["kv/data/bob"]
    assert "Only the latest 1 of 2 secrets are listed." in data["limitations"]


async def test_audit_log_adds_the_reads_in_child_namespaces_for_those_who_may_search_it(tmp_path, monkeypatch):
    monkeypatch.setattr(report, "ENTRIES_MAX", 2)
    async with run_audited_node(tmp_path) as node:
        node.time = time.time() - 1  # audit records have the real time
        people = await People(node).set_up()
        await read_then_rotate(people, "team/")
        await node.expect_error(
            "read", "team/kv/data/bob", (await people.log_in("ann", policies=["default"])).client_token
        )
        await people.write(f"team/kv/data/{people.ann.entity_id}", people.bob.client_token, data={"a": "b"})
        await wait_for_entries(node, tmp_path)
        readable = {"team/kv/*": "read list"}
        assert await list_secrets(people) == await list_secrets(people, AUDIT | readable) == ["team/kv/data/db"]
        assert await list_secrets(people, WHO | readable) == []
        assert await list_secrets(people, AUDIT) == ["team/kv/data/db", "team/kv/data/rotated"]
        assert await list_secrets(people, AUDIT | readable | {"team/kv/data/db": "deny"}) == []
        await people.write("sys/namespaces/api-lock/lock/team")
        assert await list_secrets(people, AUDIT | readable) == ["team/kv/data/db", "team/kv/data/rotated"]


async def test_requests_of_unknown_effect_are_listed_for_review_if_the_caller_may_see_them(people):
    ann = people.ann.client_token
    await people.write("sys/policies/acl/later", ann, policy='path "a" { capabilities = ["read"] }')
    await people.create_token(ann, type="batch", no_parent=True)
    await people.write("sys/capabilities-self", ann, paths=["a"])
    await people.write("cubbyhole/note", ann, a="b")
    for path in ("db/creds", "kv/data/db", "sys/mounts", "auth/token/lookup-self"):  # `db/` is a plugin
        await people.node.request("read", path, ann)
    await people.node.request("list", "sys/policies/acl", ann)
    await people.write("sys/remount", **{"from": "kv", "to": "moved"})
    paths = [row["path"] for row in (await read_report(people))["requests_to_review"]]
    assert paths == ["auth/token/create", "db/creds", "kv/data/db", "sys/policies/acl/later"]
    assert "db/creds" not in str(await read_report(people, WHO))


async def test_secret_whose_path_is_too_long_for_the_usage_counters_is_listed_by_its_prefix(people, monkeypatch):
    monkeypatch.setattr("strongroom_node.usage.counting.PATH_CHARACTERS_MAX", 20)
    await people.write("kv/data/shop/production/database", people.ann.client_token, data={"a": "b"})
    await people.node.request("read", "kv/data/shop/production/database", people.ann.client_token)
    rows = (await read_report(people))["requests_to_review"]
    assert {(row["operation"], row["path"]) for row in rows} == {("create", "kv/*"), ("read", "kv/*")}


async def test_tenant_gets_the_usage_counters_but_nothing_that_needs_the_audit_log(people):
    carol = await people.log_in("carol", "team/")
    await people.node.request("read", "team/kv/data/db", carol.client_token)
    await people.share(carol.client_token, "team/")
    admin = (await people.log_in("admin", "team/")).client_token
    data = (await people.node.request("read", f"team/sys/offboard/{carol.entity_id}", admin)).data
    assert [row["path"] for row in data["secrets_to_rotate"]] == ["kv/data/db"]
    assert (data["holdings"]["tokens"], data["holdings"]["shares"]) == (1, None)


async def test_read_of_a_mount_that_was_disabled_since_is_not_listed(people):
    await people.node.request("read", "kv/data/db", people.ann.client_token)
    await people.node.request("delete", "sys/mounts/kv")
    assert await list_secrets(people) == []


async def read_statuses(people, rules=None):
    rows = (await read_report(people, rules))["secrets_to_rotate"]
    return {row["path"].removeprefix("kv/data/"): (row["status"], *row["keys"]) for row in rows}


async def test_secret_stays_listed_after_any_change_that_is_no_rotation(people):
    node = people.node
    old = {"password": "hunter2", "tls": True}
    new = {"password": "correct-horse", "tls": True}
    later_versions = {
        "patched": [{**old, "owner": "billing"}],
        "rolled-back": [new, old],
        "nested": [{"db": {"passwords": ["hunter2"]}}],
        "embedded": [{"url": "postgres://app:hunter2@db/shop"}],
        "trimmed": [old] * 10,
        **{name: [new] for name in ("destroyed", "deleted", "rotated")},
        **{name: [] for name in ("removed", "recreated")},
    }
    for name in later_versions:
        await people.write(f"kv/data/{name}", data=old)
        await node.request("read", f"kv/data/{name}", people.ann.client_token)
    await node.core.components.usage.process_counters.flush_all_nodes()
    node.time += 600
    for name, versions in later_versions.items():
        for data in versions:
            await people.write(f"kv/data/{name}", data=data)
    await people.write("kv/destroy/destroyed", versions=[1])
    await people.write("kv/delete/deleted", versions=[1])
    for name in ("removed", "recreated"):
        await node.request("delete", f"kv/metadata/{name}")
    await people.write("kv/data/recreated", data=old)
    assert await read_statuses(people) == {
        **dict.fromkeys(("patched", "rolled-back"), ("partly changed", "password")),
        "nested": ("partly changed", "db"),
        "embedded": ("changed since; check", "url"),
        **dict.fromkeys(("trimmed", "destroyed", "deleted", "recreated"), ("changed since; check",)),
    }
    assert [row["path"] for row in (await read_report(people))["requests_to_review"]] == ["kv/data/removed"]
    assert (await read_report(people))["next_steps"][0] == "Rotate 3 secrets that they know."
    without_values = await read_statuses(people, WHO | {"kv/metadata/*": "read list"})
    assert without_values["patched"] == without_values["rotated"] == ("changed since; check",)


async def move_known_secrets(people):
    """Let Ann read three secrets, of which one is then copied, one moved with its folder, and one renamed."""
    node = people.node
    for name in ("copied", "shop/known", "shop/other", "renamed"):
        node.time += 1
        await people.write(f"kv/data/{name}", data={"password": name})
    for name in ("copied", "shop/known", "renamed"):
        await node.request("read", f"kv/data/{name}", people.ann.client_token)
    await node.core.components.usage.process_counters.flush_all_nodes()
    node.time += 600
    await people.write("sys/mounts/new", type="kv-v2")
    await people.write("kv/data/later", data={"password": "later"})
    await people.write("sys/move", **{"from": "kv/copied", "to": "new/copy", "copy": True})
    await people.write("sys/move", **{"from": "kv/shop/", "to": "new/store/"})
    await people.write("sys/move", **{"from": "kv/later", "to": "kv/known"})
    await people.write("kv/data/copied", data={"password": "second"})


async def read_sources(people, rules=None):
    rows = (await read_report(people, rules))["secrets_to_rotate"]
    return {row["path"]: (row["source"], row["status"]) for row in rows if row["source"]}


async def test_copied_and_moved_secrets_are_listed_under_their_new_paths_until_they_are_rotated(people):
    await move_known_secrets(people)
    assert await read_sources(people) == {
        "new/data/copy": ("kv/data/copied", "unchanged"),
        "new/data/store/known": ("kv/data/shop/known", "possibly moved; check"),
    }
    for name in ("copy", "store/known", "store/other"):
        await people.write(f"new/data/{name}", data={"password": "second"})
    assert await read_sources(people) == {}
    await people.write("sys/move", **{"from": "kv/renamed", "to": "kv/final"})
    assert await read_sources(people) == {"kv/data/final": ("kv/data/renamed", "possibly moved; check")}


async def test_secret_of_a_moved_mount_is_listed_under_its_new_path(people):
    await read_then_rotate(people)
    await people.write("sys/remount", **{"from": "kv", "to": "moved"})
    assert await read_sources(people) == {"moved/data/db": ("kv/data/db", "possibly moved; check")}


async def test_original_of_a_copy_that_the_person_read_is_listed_unless_it_changed_after_the_copy(people):
    for name in ("same", "changed"):
        people.node.time += 1
        await people.write(f"kv/data/{name}", data={"password": "first"})
        await people.write("sys/move", **{"from": f"kv/{name}", "to": f"kv/copy/{name}", "copy": True})
    people.node.time += 5
    await people.write("kv/data/changed", data={"password": "second"})
    for name in ("same", "changed"):
        await people.node.request("read", f"kv/data/copy/{name}", people.ann.client_token)
    assert await read_sources(people) == {"kv/data/same": ("kv/data/copy/same", "unchanged")}


async def test_new_paths_need_list_and_read_and_the_search_reports_its_time_limit(people, monkeypatch):
    await move_known_secrets(people)
    for old, new, count in (("read", "read list", 2), ("read", "read", 0), ("read", "list", 0), ("", "read list", 0)):
        assert len(await read_sources(people, WHO | {"kv/*": f"list {old}", "new/*": new})) == count
    monkeypatch.setattr(report, "MOVE_SEARCH_SECONDS", 0)
    assert "moved and copied secrets" in " ".join((await read_report(people))["limitations"])


async def test_copy_in_a_child_namespace_is_listed_unless_the_namespace_is_locked(tmp_path):
    async with run_audited_node(tmp_path) as node:
        node.time = time.time() - 1  # audit records have the real time
        people = await People(node).set_up()
        await node.request("read", "team/kv/data/db", people.ann.client_token)
        await people.write("team/sys/move", **{"from": "kv/db", "to": "kv/copy", "copy": True})
        await wait_for_entries(node, tmp_path)
        assert await read_sources(people) == {"team/kv/data/copy": ("team/kv/data/db", "unchanged")}
        await people.write("sys/namespaces/api-lock/lock/team")
        assert await read_sources(people) == {}


@pytest.mark.parametrize("value", [b"mysql -phunter22", b"<password>hunter22</password>", b"hunter22!"])
def test_password_inside_a_longer_value_is_not_rotated(value):
    current = b'{"a": "%s", "b": "hunter23"}' % value
    assert known_values.compare_versions(current, [b'{"a": "hunter22"}']) == ([], ["a"])


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize(
    ("opener", "status"), [("ann", "unchanged"), ("link", "opened by a link holder; check"), ("bob", None), ("", None)]
)
async def test_secret_of_an_opened_link_is_listed_unless_another_entity_opened_it(tmp_path, prefix, opener, status):
    async with run_audited_node(tmp_path) as node:
        people = await People(node).set_up()
        link = await people.share(people.bob.client_token, prefix)
        tokens = {"ann": people.ann.client_token, "bob": people.bob.client_token, "link": link}
        if opener:
            await people.write("sys/wrapping/unwrap", tokens[opener], **{"token": link} if opener != "link" else {})
        await people.write(f"{prefix}sys/remount", **{"from": "kv", "to": "moved"})
        await wait_for_entries(node, tmp_path)
        path = f"{prefix}moved/data/db"
        rows = (await read_report(people))["secrets_to_rotate"]
        assert {row["path"]: row["status"] for row in rows} == ({path: status} if status else {})
        assert await list_secrets(people, AUDIT | {path: "deny"}) == []
        node.time += 60
        await people.write(path, data={"password": "new"})
        assert await list_secrets(people) == []


async def test_link_exposes_the_values_that_the_secret_had_when_it_was_shared(tmp_path):
    async with run_audited_node(tmp_path) as node:
        people = await People(node).set_up()
        link = await people.share(people.bob.client_token)
        node.time += 60
        await people.write("kv/data/db", data={"password": "new"})
        await people.write("sys/wrapping/unwrap", people.ann.client_token, token=link)
        await wait_for_entries(node, tmp_path)
        assert await list_secrets(people) == []
        await people.write("sys/wrapping/unwrap", await people.share(people.bob.client_token))
        await wait_for_entries(node, tmp_path)
        assert "the links to 1 shared secret;" in (await read_report(people))["next_steps"][0]
