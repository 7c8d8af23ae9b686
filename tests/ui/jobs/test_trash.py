"""The Trash page brings back what was deleted, without a time or a command."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique


def log_in_as_developer(open_tab, api, mount, extra=""):
    rules = f'path "{mount}/data/*" {{ capabilities = ["create", "read", "update"] }}\n'
    rules += f'path "{mount}/metadata/*" {{ capabilities = ["read", "list", "delete"] }}\n'
    tab = open_tab()
    tab.log_in(api.create_token(rules + extra))
    return tab


def test_developer_restores_the_latest_value_of_a_secret_that_they_deleted(open_tab, api):
    mount = api.mount("kv-v2")
    for value in ("old", "latest"):
        api.write(f"{mount}/data/team/db", data={"k": value})
    tab = log_in_as_developer(open_tab, api, mount)
    tab.go(f"{mount}/team/db?view=metadata")
    tab.click("Delete all versions")
    tab.page.get_by_label("to confirm").fill("db")
    tab.click("Delete")
    tab.expect_status("It stays in the trash")
    tab.page.get_by_role("navigation").get_by_role("link", name="Trash").first.click()
    expect(tab.page.get_by_role("button", name=f"Erase {mount}/team/db")).to_have_count(0)
    tab.click(f"Restore {mount}/team/db")
    tab.click("Restore")
    tab.expect_status(f"Restored {mount}/team/db.")
    assert api.read(f"{mount}/data/team/db")["data"] == {"k": "latest"}


@pytest.mark.parametrize("may_move", [False, True])
def test_secret_whose_path_is_in_use_is_offered_another_one_only_if_the_token_may_move(open_tab, api, may_move):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/db", data={"k": "deleted"})
    api.send("DELETE", f"{mount}/metadata/db")
    api.write(f"{mount}/data/db", data={"k": "new"})
    tab = log_in_as_developer(open_tab, api, mount, 'path "sys/move" { capabilities = ["update"] }' * may_move)
    tab.go("sys/trash")
    tab.click(f"Restore {mount}/db")
    if may_move:
        tab.click("Restore")
        tab.expect_status(f"to {mount}/db-restored.")
        assert [api.read(f"{mount}/data/{name}")["data"]["k"] for name in ("db", "db-restored")] == ["new", "deleted"]
    else:
        expect(tab.page.get_by_role("dialog")).to_contain_text("needs update on sys/move, which your token lacks")


@pytest.mark.parametrize("is_taken", [False, True])
@pytest.mark.parametrize(
    ("table", "fields"), [("mounts", {"type": "kv"}), ("auth", {"type": "userpass"}), ("namespaces", {})]
)
def test_administrator_restores_a_mount_or_namespace(tab, api, table, fields, is_taken):
    name = unique("gone")
    path = f"{'auth/' * (table == 'auth')}{name}/"
    api.write(f"sys/{table}/{name}", **fields)
    before = api.read(f"sys/{table}/{name}")
    api.send("DELETE", f"sys/{table}/{name}")
    if is_taken:
        api.write(f"sys/{table}/{name}", **fields)
    tab.go("sys/trash")
    tab.click(f"Restore {path}")
    tab.click("Restore")
    tab.expect_status(f"Restored {path}")
    assert api.read(f"sys/{table}/{name}{'-restored' * is_taken}")["uuid"] == before["uuid"]


def test_filter_finds_a_key_whose_entries_are_erased_one_by_one(tab, api):
    mount = api.mount("transit")
    for name in ("orders", "orders", "cards"):
        api.write(f"{mount}/keys/{name}")
        api.write(f"{mount}/keys/{name}/config", deletion_allowed=True)
        api.send("DELETE", f"{mount}/keys/{name}")
    tab.go("sys/trash")
    tab.fill("Path starts with", f"{mount}/keys/o")
    tab.click("Filter")
    rows = tab.page.get_by_role("table", name="Trash").locator("tbody tr")
    expect(rows).to_have_count(2)
    rows.first.get_by_role("button", name="Erase").click()
    tab.page.get_by_label("to confirm").fill("orders")
    tab.click("Erase")
    expect(rows).to_have_count(1)
    tab.click(f"Restore {mount}/keys/orders")
    tab.click("Restore")
    tab.expect_text("Nothing in the trash matches")
    assert api.read(f"{mount}/keys/orders")["latest_version"] == 1
