"""The dialogs that delete a secret, key, mount or namespace say whether it stays in the trash, and can erase it."""

from typing import NamedTuple

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique

ERASE = "Erase it permanently instead"
FINAL = "This cannot be undone."
RESTORABLE = "It stays in the trash for 3d."


class Item(NamedTuple):
    name: str
    route: str
    button: str
    action: str
    trash_path: str


def create_item(api, kind):
    name = unique("gone")
    if kind == "secret":
        api.write(f"sys/mounts/{name}", type="kv-v2")
        api.write(f"{name}/data/a", data={"k": "v"})
        return Item("a", f"{name}/a?view=metadata", "Delete all versions", "Delete", f"sys/trash/secrets/{name}/a")
    if kind == "key":
        api.write(f"sys/mounts/{name}", type="transit")
        api.write(f"{name}/keys/a")
        api.write(f"{name}/keys/a/config", deletion_allowed=True)
        return Item("a", f"{name}/keys/a", "Delete", "Delete", f"sys/trash/keys/{name}/keys/a")
    path = f"{kind}/{name}"
    if kind == "namespaces":
        api.write(f"sys/{path}")
        return Item(name, f"sys/{path}", "Delete", "Delete", f"sys/trash/{path}")
    api.write(f"sys/{path}", type="kv" if kind == "mounts" else "userpass")
    return Item(name, f"sys/{path}/tune", "Disable", "Disable", f"sys/trash/{path}")


def open_dialog(tab, item):
    tab.go(item.route)
    tab.click(item.button)
    tab.page.get_by_label("to confirm").fill(item.name)
    return tab.page.get_by_role("dialog")


@pytest.mark.parametrize("kind", ["secret", "key", "mounts", "auth", "namespaces"])
@pytest.mark.parametrize("should_erase", [False, True])
def test_dialog_says_whether_the_item_stays_in_the_trash(tab, api, kind, should_erase):
    item = create_item(api, kind)
    dialog = open_dialog(tab, item)
    dialog.get_by_label(ERASE).set_checked(should_erase)
    expect(dialog).to_contain_text(FINAL if should_erase else RESTORABLE)
    expect(dialog).not_to_contain_text(RESTORABLE if should_erase else FINAL)
    tab.click(item.action)
    tab.expect_status("It is erased permanently." if should_erase else RESTORABLE)
    assert api.send("DELETE", item.trash_path)[0] == (404 if should_erase else 204)


def test_dialog_says_that_a_deletion_is_final_without_an_undo_window(open_tab, api):
    tab = open_tab()
    tab.page.route("**/v1/sys/trash?*", lambda route: route.fulfill(json={"data": {"undo_window": 0}}))
    tab.log_in(api.token)
    dialog = open_dialog(tab, create_item(api, "mounts"))
    expect(dialog).to_contain_text(FINAL)
    expect(dialog.get_by_label(ERASE)).to_have_count(0)


@pytest.mark.parametrize(("capability", "text"), [("read", RESTORABLE), ("deny", "could not be read")])
def test_dialog_offers_no_erasure_that_the_token_may_not_request(open_tab, api, capability, text):
    item = create_item(api, "secret")
    rules = 'path "+/metadata/a" { capabilities = ["read", "delete"] }\n'
    rules += f'path "sys/trash" {{ capabilities = ["{capability}"] }}'
    tab = open_tab()
    tab.allow("status of 403")
    tab.log_in(api.create_token(rules))
    dialog = open_dialog(tab, item)
    expect(dialog).to_contain_text(text)
    expect(dialog.get_by_label(ERASE)).to_have_count(0)


@pytest.mark.parametrize(
    ("data", "metadata", "text"),
    [
        ('"read"', '"list"', "Your token may not restore it"),
        ('"read", "create"', '"list"', "You can restore it under Trash."),
        ('"read", "create"', '"update"', "/a under Trash."),
    ],
)
def test_dialog_promises_only_a_restore_that_the_token_could_do(open_tab, api, data, metadata, text):
    item = create_item(api, "secret")
    rules = f'path "+/data/*" {{ capabilities = [{data}] }}\n'
    rules += f'path "+/metadata/*" {{ capabilities = ["read", "delete", {metadata}] }}'
    tab = open_tab()
    tab.log_in(api.create_token(rules))
    expect(open_dialog(tab, item)).to_contain_text(text)


def test_retry_of_a_failed_erasure_spares_the_mount_that_has_taken_the_path(open_tab, api):
    item = create_item(api, "mounts")
    tab = open_tab()
    tab.allow("status of 400")
    failure = {"status": 400, "json": {"errors": ["failed"]}}
    tab.page.route("**/v1/sys/trash/mounts/**", lambda route: route.fulfill(**failure), times=1)
    tab.log_in(api.token)
    dialog = open_dialog(tab, item)
    dialog.get_by_label(ERASE).check()
    tab.click(item.action)
    expect(dialog).to_contain_text("It was deleted, but not erased")
    api.write(f"sys/mounts/{item.name}", type="kv")
    tab.click(item.action)
    tab.expect_status("It is erased permanently.")
    assert f"{item.name}/" in api.read("sys/mounts")
    assert api.send("DELETE", item.trash_path)[0] == 404


@pytest.mark.parametrize("kind", ["secret", "key"])
def test_erasure_in_the_dialog_spares_an_earlier_entry_of_the_path(tab, api, kind):
    item = create_item(api, kind)
    mount = item.route.partition("/")[0]
    if kind == "key":
        api.send("DELETE", f"{mount}/keys/a")
        api.write(f"{mount}/keys/a")
        api.write(f"{mount}/keys/a/config", deletion_allowed=True)
    else:
        api.send("DELETE", f"{mount}/metadata/a")
        api.write(f"{mount}/data/a", data={"k": "later"})
    (earlier,) = api.read(f"sys/trash/entries?prefix={mount}/")["entries"]
    open_dialog(tab, item).get_by_label(ERASE).check()
    tab.click(item.action)
    tab.expect_status("It is erased permanently.")
    assert [entry["id"] for entry in api.read(f"sys/trash/entries?prefix={mount}/")["entries"]] == [earlier["id"]]


def test_dialog_promises_no_restore_to_a_token_that_may_not_open_the_trash(open_tab, api):
    item = create_item(api, "secret")
    rules = 'path "+/data/*" { capabilities = ["read", "create"] }\n'
    rules += 'path "+/metadata/*" { capabilities = ["read", "delete", "list"] }\n'
    rules += 'path "sys/trash/entries" { capabilities = ["deny"] }'
    tab = open_tab()
    tab.log_in(api.create_token(rules))
    expect(open_dialog(tab, item)).to_contain_text("Your token may not open Trash")


def test_deletion_of_a_version_1_secret_is_confirmed_as_final(tab, api):
    mount = api.mount("kv")
    api.write(f"{mount}/a", k="v")
    tab.go(f"{mount}/a")
    tab.click("Delete")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text(FINAL)
    tab.click("Delete")
    expect(dialog.get_by_label("to confirm")).to_be_visible()
    assert api.read(f"{mount}/a") == {"k": "v"}
