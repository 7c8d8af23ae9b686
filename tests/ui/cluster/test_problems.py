"""The cluster's problems on Home, in the top bar, on the login page and on the page of the audit devices."""

import re

import pytest
from playwright.sync_api import expect
from support.samples.ui.problems import HOSTILE_NAME, build_incident, describe_problems

from strongroom_node.problems.declared import nodes, security
from strongroom_node.problems.recurring import QuotedError, RecurringError, Visibility, build_notes

PROBLEMS = "**/v1/sys/problems"
QUORUM_LOST = describe_problems(nodes.QUORUM_LOST.report(voters=3, reachable=1, quorum=2))
REFRESH = "import('/ui/pages/problems/monitor.js').then(({ refreshHealth }) => refreshHealth())"


@pytest.fixture
def tab(tab, api):
    """The shared tab, with a new session afterwards, because a session retains its problems."""
    yield tab
    tab.page.unroute_all()
    tab.switch_token(api.token)


def serve(tab, pattern, data):
    tab.page.route(pattern, lambda route: route.fulfill(json={"data": data}))


def record_requests(tab):
    """Return a list that gains each request for `sys/problems`."""
    sent = []
    tab.page.route(PROBLEMS, lambda route: (sent.append(route.request.url), route.fallback()))
    return sent


def test_home_lists_problems_first_as_text_with_their_age_remedy_and_links(open_tab, api):
    tenant = api.create_namespace()
    incident = build_incident()
    [issuer] = [each for each in incident["problems"] if each["code"] == "issuer_expiring"]
    issuer["mount"] = f"{tenant.namespace}/pki/"
    tab = open_tab(bypass_csp=True)
    serve(tab, PROBLEMS, incident)
    tab.log_in(api.token)
    entries = tab.page.locator("main > .stack > .problems:first-child li")
    expect(entries.locator("strong")).to_have_text([each["summary"] for each in incident["problems"]])
    expect(entries.first).to_contain_text(re.compile("^Node n1 .*Repair the device.*Warningfor 1[01] minutes"))
    expect(entries.last).to_be_hidden()
    expect(tab.page.locator(".topbar .health")).to_have_text("Critical")
    expect(tab.page.locator("main img")).to_have_count(0)
    hostile = entries.filter(has_text=HOSTILE_NAME)
    expect(hostile.get_by_role("link", name="Issuers")).to_have_attribute(
        "href", f"#pki/issuers/?namespace={tenant.namespace}"
    )
    tab.page.get_by_text("2 more problems").click()
    tab.check_accessibility()
    runbook = entries.first.get_by_role("link", name="Runbook").get_attribute("href")
    assert "<h1" in tab.page.request.get(tab.address + runbook).text()
    assert runbook.endswith("/StrongroomAuditBehind.html")
    tab.click("Audit devices")
    tab.expect_title("Audit log")


def test_note_is_listed_below_the_health_status_and_leaves_the_cluster_healthy(open_tab, api):
    note = security.RECORD_REJECTED.report("no TLS", mount="db/", subject="db/config/a").describe()
    tab = open_tab()
    serve(tab, PROBLEMS, {"problems": [], "notes": [note]})
    tab.log_in(api.token)
    expect(tab.page.locator(".problems li")).to_contain_text([re.compile("db/config/a still works.*no TLS.*Note")])
    expect(tab.page.locator("main")).to_contain_text("No problems")
    expect(tab.page.locator(".topbar .health")).to_have_text("Healthy")


def test_recurring_error_is_shown_as_text_in_place_of_healthy(open_tab, api):
    errors = {"one": [RecurringError(QuotedError("it <b>broke</b>", "db/"), 9, 0)]}
    notes = [note.describe() for note in build_notes(errors, get_visibility=lambda _: Visibility.ALL)]
    tab = open_tab()
    serve(tab, PROBLEMS, {"problems": [], "notes": notes})
    tab.log_in(api.token)
    expect(tab.page.locator(".problems li")).to_contain_text([re.compile("9 times.*it <b>broke</b>.*Note")])
    expect(tab.page.locator("main")).not_to_contain_text("No problems")
    expect(tab.page.locator(".topbar .health")).to_have_text("Recurring errors")


@pytest.mark.parametrize(
    ("status", "reason"), [(404, "does not list them"), (403, 'needs "read"'), (500, "it broke"), (0, "no response")]
)
def test_failed_request_is_shown_as_unknown_until_one_succeeds(tab, api, status, reason):
    serve(tab, PROBLEMS, describe_problems())
    tab.go("")
    tab.expect_text("No problems")
    expect(tab.page.locator(".topbar .health")).to_have_text("Healthy")
    tab.allow("Failed to load resource")
    body = {"errors": ["it broke"]}
    tab.page.route(PROBLEMS, lambda route: route.fulfill(status=status, json=body) if status else route.abort())
    tab.go("")
    expect(tab.page.locator(".problems")).to_contain_text(reason)
    expect(tab.page.locator(".topbar .health")).to_have_text("Unknown")
    expect(tab.page.locator("main")).not_to_contain_text("No problems")

    serve(tab, PROBLEMS, describe_problems())
    tab.page.evaluate(REFRESH)
    expect(tab.page.locator(".topbar .health")).to_have_text("Unknown" if status == 403 else "Healthy")


def test_problems_are_requested_and_shown_only_if_the_token_may_read_them(tab, api):
    serve(tab, PROBLEMS, build_incident())
    tab.go("")
    tab.expect_text("cannot write")
    sent = record_requests(tab)
    tab.switch_token(api.create_token('path "sys/ha-status" { capabilities = ["read"] }'))
    expect(tab.page.locator(".problems li")).to_contain_text(['your token needs "read" on sys/problems'])
    expect(tab.page.locator("main")).not_to_contain_text("cannot write")
    tab.switch_token(api.create_token("# nothing"))
    expect(tab.page.locator("main [aria-busy=true], .problems, .topbar .health")).to_have_count(0)
    assert not sent
    tab.switch_token(api.create_token('path "sys/problems" { capabilities = ["read"] }'))
    expect(tab.page.locator(".topbar .health")).to_have_text("Critical")
    tab.expect_text("cannot write")


def test_poll_in_flight_does_not_continue_with_the_next_users_token(tab, api):
    tab.page.evaluate(REFRESH)
    held = []
    tab.page.route(f"{PROBLEMS}/public", lambda route: held.append(route), times=1)  # noqa: PLW0108 -- Playwright sets an attribute on it
    with tab.page.expect_request(f"{PROBLEMS}/public"):
        tab.page.evaluate(f"() => {{ window.poll = {REFRESH}; }}")
    sent = record_requests(tab)
    tab.switch_token(api.create_token("# nothing"))
    held[0].continue_()
    tab.page.evaluate("window.poll")
    assert not sent


def test_lost_quorum_is_shown_on_the_login_page_and_on_a_page_that_fails(open_tab, api):
    tab = open_tab(bypass_csp=True)
    tab.allow("status of 503")
    serve(tab, f"{PROBLEMS}/public", QUORUM_LOST)
    sent = record_requests(tab)
    tab.load()
    tab.expect_text("1 of 3 voters reachable")
    tab.check_accessibility()
    tab.log_in(api.token)
    expect(tab.page.locator(".problems li")).to_contain_text(["Start and unseal", "this node cannot check a token"])
    tab.page.route("**/v1/sys/internal/ui/mounts", lambda route: route.fulfill(status=503, json={"errors": ["wait"]}))
    tab.go("")
    tab.expect_text("This page failed to load")
    tab.expect_text("1 of 3 voters reachable")
    assert not sent


def test_devices_page_shows_the_state_and_error_of_each_node_and_what_is_unknown(tab):
    devices = {f"{name}/": {"path": f"{name}/", "type": "file", "options": {}} for name in ("file", "second")}
    serve(tab, "**/v1/sys/audit", devices)
    incident = build_incident()
    incident["problems"] = [each for each in incident["problems"] if each["code"] != "audit_failing"]
    serve(tab, PROBLEMS, incident)
    tab.go("sys/audit")
    states = tab.page.locator(".audit-delivery")
    expect(states).to_have_text([re.compile("^n1Failing for 1[01] minutesn2Unknown$"), "n2Unknown"])
    expect(tab.page.locator(".problems li")).to_contain_text(["no space left on device", "it runs another version"])
    tab.page.route(PROBLEMS, lambda route: route.fulfill(json={}))
    tab.go("sys/audit")
    expect(states).to_have_text(["Unknown"] * 2)
    tab.expect_text("Could not check the cluster")


def test_checklist_omits_an_item_that_is_listed_as_a_problem(tab):
    serve(tab, "**/v1/sys/audit", {})
    for problems, count in (((), 1), ((security.NO_AUDIT_DEVICE.report(),), 0)):
        serve(tab, PROBLEMS, describe_problems(*problems))
        tab.go("")
        tab.expect_text("No audit device is enabled" if problems else "No problems")
        tab.expect_text("Production checklist")
        expect(tab.page.locator(".home-checklist li", has_text="Enable an audit device")).to_have_count(count)
