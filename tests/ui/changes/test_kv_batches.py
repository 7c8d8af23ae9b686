"""Actions on several secrets report what they did, and can be continued and undone."""

from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.samples.ui.people import create_person

FAILURE = {"status": 503, "json": {"errors": ["no active node"]}}
RATE_LIMIT = {"status": 429, "headers": {"Retry-After": "30"}, "json": {"errors": ["rate limit quota exceeded"]}}
NAMES = [f"s{number:02}" for number in range(14)]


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


def open_with_clock(open_tab, api):
    tab = open_tab()
    tab.page.clock.install()
    tab.allow("status of 429")
    tab.log_in(api.token)
    return tab


def wait_for_responses(tab, count):
    """Wait until the page has handled this many of the requests that `count_requests` counts."""
    tab.page.wait_for_function("(count) => requestCounts.total === count && !requestCounts.inFlight", arg=count)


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
    expect(dialog).to_contain_text(f"2 of 3 done, and possibly {mount}/b. Stopped at {mount}/b: no active node")
    tab.click("Cancel")
    tab.expect_status("Deleted 2 secrets. The deletion stopped at b.")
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
        expect(dialog).to_contain_text("2 of 3 done")
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"Already moved to {mount}/new/a")
    tab.click("Move")
    tab.expect_status(f"Moved 3 secrets to {mount}/new.")
    moved = ["new/a", "new/b", "new/sub/c"]
    assert list_live(api, mount, *moved) == moved
    undo(tab)
    assert list_live(api, mount, "a", "b", "sub/c", "new/sub/own", *moved) == ["a", "b", "sub/c", "new/sub/own"]


def test_each_step_of_a_move_has_six_requests_in_flight(tab, api, count_requests):
    mount = create_secrets(api, *NAMES)
    start_action(tab, f"{mount}/", "Move", *NAMES).get_by_label("Destination folder").fill(f"{mount}/new")
    with count_requests(tab, "sys/move") as plan:
        tab.click("Show plan")
        expect(tab.page.get_by_role("table", name="Plan")).to_be_visible()
    with count_requests(tab, "sys/move") as move:
        tab.click("Move")
        tab.expect_status("Moved 14 secrets")
    with count_requests(tab, "sys/move") as reversal:
        undo(tab)
    assert plan == move == reversal == {"total": 14, "peak": 6}
    assert list_live(api, mount, *NAMES) == NAMES


def test_deletion_lists_six_subfolders_at_a_time(tab, api, count_requests):
    mount = create_secrets(api, *(f"app/{name}/db" for name in NAMES))
    with count_requests(tab, r"app/s\d+/\?") as lists:
        expect(start_action(tab, f"{mount}/", "Delete", "app/")).to_contain_text("Delete 14 secrets?")
    assert lists == {"total": 14, "peak": 6}


def test_token_with_limited_uses_sends_one_request_at_a_time(tab, api, count_requests):
    mount = create_secrets(api, *NAMES)
    tab.switch_token(api.write("auth/token/create", num_uses=1000)["auth"]["client_token"])
    expect(start_action(tab, f"{mount}/", "Delete", *NAMES)).to_be_visible()
    with count_requests(tab, "/delete/") as deletions:
        tab.click("Delete")
        tab.expect_status("Deleted 14 secrets.")
    assert deletions == {"total": 14, "peak": 1}


def test_login_page_says_how_far_a_deletion_got_before_its_token_ended(open_tab, api):
    mount = create_secrets(api, "a", "b", "c")
    token = api.write("auth/token/create", num_uses=1000)["auth"]["client_token"]
    tab = open_tab()
    tab.log_in(token)
    expect(start_action(tab, f"{mount}/", "Delete", "a", "b", "c")).to_be_visible()

    def revoke_first(route):
        api.write("auth/token/revoke", token=token)
        route.continue_()

    tab.allow("status of 403")
    tab.page.route(f"**/{mount}/delete/c", revoke_first)
    tab.click("Delete")
    tab.expect_text("was revoked. The action in progress has stopped, with at least 2 of 3 items done.")
    assert list_live(api, mount, "a", "b", "c") == ["c"]


def test_deletion_waits_for_a_rate_limit_and_then_checks_the_secret_again(open_tab, api, count_requests):
    mount = create_secrets(api, "a")
    tab = open_with_clock(open_tab, api)
    expect(start_action(tab, f"{mount}/", "Delete", "a")).to_be_visible()
    tab.page.route(f"**/{mount}/delete/a", lambda route: route.fulfill(**RATE_LIMIT), times=1)
    with count_requests(tab, "/delete/"):
        tab.click("Delete")
        wait_for_responses(tab, 1)
    api.write(f"{mount}/data/a", data={"k": "theirs"})
    tab.page.clock.fast_forward(30_000)
    tab.expect_status("Skipped, because someone changed it meanwhile: a.")


def test_return_to_a_time_checks_its_plan_again_after_a_rate_limit(open_tab, api, count_requests):
    mount = create_secrets(api, "a")
    tab = open_with_clock(open_tab, api)
    time = mark_time(tab)
    api.write(f"{mount}/data/a", data={"k": "mistake"})
    dialog = start_action(tab, f"{mount}/", "Return to a time", "a")
    dialog.get_by_label("Time", exact=True).fill(time)
    tab.click("Show plan")
    expect(dialog).to_contain_text(f"{mount}/a")
    tab.page.route(
        "**/v1/sys/undo",
        lambda route: route.continue_() if route.request.post_data_json.get("dry_run") else route.fulfill(**RATE_LIMIT),
    )
    with count_requests(tab, "sys/undo"):
        tab.click("Apply")
        wait_for_responses(tab, 2)
    api.write(f"{mount}/data/a", data={"k": "theirs"})
    tab.page.clock.fast_forward(30_000)
    expect(dialog).to_contain_text("was changed in the meantime")


@pytest.mark.parametrize("is_applied", [False, True])
def test_undo_that_stops_halfway_can_be_continued(tab, api, is_applied):
    mount = create_secrets(api, *NAMES)
    plan_move(tab, mount, *NAMES)
    tab.click("Move")
    tab.expect_status("Moved 14 secrets")

    def fail(route):
        if is_applied:
            route.fetch()
        route.fulfill(**FAILURE)

    tab.allow("status of 503", "status of 404")
    with tab.page.route("**/v1/sys/move", fail):
        tab.page.get_by_role("button", name="Undo").click()
        tab.expect_status(f"Not undone: 0 of 14 done, and possibly {mount}/new/s00, ")
    assert list_live(api, mount, *NAMES) == (NAMES[:6] if is_applied else [])
    undo(tab)
    assert list_live(api, mount, *NAMES) == NAMES


def test_deletion_opens_one_prompt_at_a_time_and_stops_if_it_is_canceled(tab, api, count_requests):
    mount, method = create_secrets(api, *NAMES), unique("totp")
    api.write("identity/mfa/method/totp", method_name=method, issuer="shop")
    approval = 'control_group { factor "review" { identity { group_names = ["security"]\n approvals = 1 } } }'
    rules = f"""
        path "{mount}/*" {{ capabilities = ["read", "list", "delete"] }}
        path "{mount}/delete/s00" {{ capabilities = ["update"]\n {approval} }}
        path "{mount}/delete/*" {{ capabilities = ["update"]\n mfa_methods = ["{method}"] }}
    """
    tab.switch_token(create_person(api, unique("Ann Lee"), rules)[1])
    dialog = start_action(tab, f"{mount}/", "Delete", *NAMES).first
    expect(dialog).to_be_visible()
    prompts = tab.page.locator("[aria-labelledby=approval-title], [aria-labelledby=step-up-title]")
    tab.allow("status of 403")
    with count_requests(tab, "/delete/") as deletions:
        tab.click("Delete")
        wait_for_responses(tab, 6)
        expect(prompts).to_have_count(1)
        tab.page.keyboard.press("Escape")
        expect(dialog).to_contain_text("0 of 14 done. Stopped at")
    expect(prompts).to_have_count(0)
    assert deletions["total"] == 6
    assert list_live(api, mount, *NAMES) == NAMES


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
    for name in ("a", "b", "leaked"):
        api.send("DELETE", f"{mount}/metadata/{name}")
    tab.go(f"{mount}/?view=trash")
    tab.click(f"Erase {mount}/leaked")
    tab.page.get_by_label("to confirm").fill("leaked")
    tab.click("Erase")
    expect(tab.page.get_by_role("table", name="Removed secrets").locator("tbody tr")).to_have_count(2)
    assert api.send("DELETE", f"sys/trash/secrets/{mount}/leaked")[0] == 404
    tab.page.get_by_label("Select all").check()
    tab.click("Restore")
    tab.click("Restore")
    tab.expect_status("Restored 2 entries")
    assert list_live(api, mount, "a", "b", "leaked") == ["a", "b"]
