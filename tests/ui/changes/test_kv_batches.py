"""Actions on several secrets report what they did, and can be continued and undone."""

from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect

FAILURE = {"status": 503, "json": {"errors": ["no active node"]}}


def create_secrets(api, *names):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{name}" for name in names], data={"k": "v"})
    return mount


def list_live(api, mount, *names):
    return [name for name in names if api.read(f"{mount}/data/{name}")]


def mark_time(tab):
    """Wait for the next second, and return it as the text of a time field."""
    second = int(datetime.now(UTC).timestamp()) + 1
    tab.page.wait_for_function("(time) => Date.now() > time", arg=second * 1000)
    return datetime.fromtimestamp(second, UTC).astimezone().strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00")


def start_action(tab, route, action, *names):
    tab.go(route)
    for name in names:
        tab.page.get_by_label(f"Select {name}", exact=True).check()
    tab.page.get_by_role("group", name="Selection").get_by_role("button", name=action).click()
    return tab.page.get_by_role("dialog")


def plan_move(tab, mount, *names):
    dialog = start_action(tab, f"{mount}/", "Move", *names)
    dialog.get_by_label("Destination folder").fill(f"{mount}/new")
    tab.click("Show plan")
    return dialog


def undo(tab):
    tab.page.get_by_role("button", name="Undo").click()
    tab.expect_status("Undone.")


def test_deletion_skips_and_does_not_count_what_a_colleague_changed(tab, api):
    mount = create_secrets(api, "a", "b", "c")
    expect(start_action(tab, f"{mount}/", "Delete", "a", "b", "c")).to_contain_text("Delete 3 secrets?")
    api.write(f"{mount}/data/a", data={"k": "theirs"})
    api.send("DELETE", f"{mount}/data/c")
    tab.click("Delete")
    tab.expect_status("Deleted 1 secret. Skipped, because someone changed it meanwhile: a, c.")
    assert api.read(f"{mount}/data/a?version=1")
    undo(tab)
    assert list_live(api, mount, "a", "b", "c") == ["a", "b"]


def test_deletion_that_stops_halfway_can_be_undone(tab, api):
    mount = create_secrets(api, "a", "b", "c")
    dialog = start_action(tab, f"{mount}/", "Delete", "a", "b", "c")
    expect(dialog).to_be_visible()
    tab.allow("status of 503")
    tab.page.route(f"**/{mount}/delete/b", lambda route: route.fulfill(**FAILURE), times=1)
    tab.click("Delete")
    expect(dialog).to_contain_text("1 of 3 done")
    tab.click("Cancel")
    tab.expect_status("Deleted 1 secret. The deletion stopped at b.")
    undo(tab)
    assert list_live(api, mount, "a", "b", "c") == ["a", "b", "c"]


@pytest.mark.parametrize("is_applied", [False, True])
def test_move_that_stops_halfway_is_continued_and_its_undo_spares_other_secrets(tab, api, is_applied):
    mount = create_secrets(api, "a", "b", "sub/c", "new/sub/own")
    dialog = plan_move(tab, mount, "a", "b", "sub/")
    failures = [FAILURE]

    def fail_once(route):
        body = route.request.post_data_json
        if body.get("dry_run") or body["from"] != f"{mount}/b" or not failures:
            return route.continue_()
        if is_applied:
            route.fetch()
        return route.fulfill(**failures.pop())

    tab.allow("status of 503", "status of 404")
    with tab.page.route("**/v1/sys/move", fail_once):
        tab.click("Move")
        expect(dialog).to_contain_text("1 of 3 done")
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"Already moved to {mount}/new/a")
    tab.click("Move")
    tab.expect_status(f"Moved 3 secrets to {mount}/new.")
    moved = ["new/a", "new/b", "new/sub/c"]
    assert list_live(api, mount, *moved) == moved
    undo(tab)
    assert list_live(api, mount, "a", "b", "sub/c", "new/sub/own", *moved) == ["a", "b", "sub/c", "new/sub/own"]


@pytest.mark.parametrize("selected", ["old/", "new/"])
def test_return_to_a_time_moves_secrets_back(tab, api, selected):
    mount = create_secrets(api, "old/a", "old/b", "old/stays")
    time = mark_time(tab)
    for name in "ab":
        api.write("sys/move", **{"from": f"{mount}/old/{name}", "to": f"{mount}/new/"})
    api.write(f"{mount}/data/new/a", data={"k": "later"})
    dialog = start_action(tab, f"{mount}/", "Return to a time", selected)
    dialog.get_by_label("Time", exact=True).fill(time)
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"Move back to {mount}/old/b")
    tab.click("Apply")
    tab.expect_status("Returned 2 secrets")
    assert list_live(api, mount, "old/a", "old/b", "new/a", "new/b") == ["old/a", "old/b"]
    assert api.read(f"{mount}/data/old/a")["data"] == {"k": "v"}


def test_return_to_a_time_reverts_no_write_that_its_plan_did_not_show(tab, api):
    mount = create_secrets(api, "app/a", "app/b")
    time = mark_time(tab)
    api.write(f"{mount}/data/app/a", data={"k": "mistake"})
    dialog = start_action(tab, f"{mount}/", "Return to a time", "app/")
    dialog.get_by_label("Time", exact=True).fill(time)
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"{mount}/app/a")
    api.write(f"{mount}/data/app/b", data={"k": "theirs"})
    tab.click("Apply")
    expect(dialog).to_contain_text("was changed in the meantime")
    assert [api.read(f"{mount}/data/app/{name}")["data"]["k"] for name in "ab"] == ["mistake", "theirs"]
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"{mount}/app/b")
    tab.click("Apply")
    tab.expect_status("Returned 2 secrets")


def test_trash_undeletes_a_selection(tab, api):
    mount = create_secrets(api, "a", "b", "c")
    for name in "abc":
        api.send("DELETE", f"{mount}/data/{name}")
    start_action(tab, f"{mount}/?view=trash", "Undelete", "a", "c")
    tab.expect_status("Undeleted 2 secrets")
    assert list_live(api, mount, "a", "b", "c") == ["a", "c"]


def test_trash_erases_a_removed_secret_and_restores_a_selection(tab, api):
    mount = create_secrets(api, "a", "b", "leaked")
    time = mark_time(tab)
    for name in ("a", "b", "leaked"):
        api.send("DELETE", f"{mount}/metadata/{name}")
    tab.go(f"{mount}/?view=trash")
    tab.fill("Existed at", time)
    tab.click("Find")
    tab.click(f"Erase {mount}/leaked")
    tab.page.get_by_label("to confirm").fill("leaked")
    tab.click("Erase")
    expect(tab.page.get_by_role("table", name="Removed secrets").locator("tbody tr")).to_have_count(2)
    assert api.send("DELETE", f"sys/trash/secrets/{mount}/leaked")[0] == 404
    tab.page.get_by_label("Select all").check()
    for name in ("Restore", "Show plan", "Apply"):
        tab.click(name)
    tab.expect_status("Returned 2 secrets")
    assert list_live(api, mount, "a", "b", "leaked") == ["a", "b"]
