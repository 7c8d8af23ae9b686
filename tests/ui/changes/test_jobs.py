"""An action and its undo send requests only under the login and in the namespace in which the action started."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API, Tab
from support.samples.ui.people import create_control_group

FAILURE = {"status": 503, "json": {"errors": ["no active node"]}}
RATE_LIMIT = {"status": 429, "headers": {"Retry-After": "30"}, "json": {"errors": ["rate limit quota exceeded"]}}
ALL = 'path "*" { capabilities = ["create", "read", "update", "delete", "list"] }'
WAITING = "The other namespace opens when"
LOG_IN = "async (token) => (await import('/ui/session.js')).logIn(token, { isOwned: false })"
LOG_OUT = "async () => (await import('/ui/session.js')).logOut()"
# The page handles the response before the browser fires `hashchange`.
SWITCH_WITH_RESPONSE = """([path, hash]) => {
  const original = window.fetch;
  window.fetch = async (url, options) => {
    const response = await original(url, options);
    if (!url.endsWith(path)) return response;
    const text = await response.text();
    window.fetch = original;
    location.hash = hash;
    return Object.assign(response, { text: async () => text });
  };
}"""


@dataclass(frozen=True)
class Namespaces:
    """Two namespaces with the same secrets in `kv/`, of which `deleted` is deleted. Only `other` has `marker`."""

    tab: Tab
    own: API
    other: API

    def go(self, route):
        self.tab.go(f"{route}{'&' if '?' in route else '?'}namespace={self.own.namespace}")

    def start(self, route, action, name):
        self.go(route)
        self.tab.page.get_by_label(f"Select {name}", exact=True).check()
        self.tab.page.get_by_role("group", name="Selection").get_by_role("button", name=action).click()

    def find_button(self, name, parent="dialog"):
        button = self.tab.page.locator(parent).get_by_role("button", name=name, exact=True)
        expect(button).to_be_visible()
        return button

    def switch_namespace(self):
        self.tab.page.evaluate("(hash) => { location.hash = hash; }", f"kv/?namespace={self.other.namespace}")

    def wait_for_other_namespace(self):
        expect(self.tab.page.locator("main[aria-busy=false] a", has_text="marker")).to_be_visible()

    def log_out_and_in(self):
        """Log in to the other namespace, and return the token."""
        token = self.other.create_token(ALL)
        self.tab.page.evaluate(LOG_OUT)
        self.tab.page.get_by_label("Method").select_option("token")
        self.tab.page.get_by_label("Namespace").fill(self.other.namespace)
        self.tab.page.get_by_label("Token").fill(token)
        self.tab.page.keyboard.press("Enter")
        self.tab.expect_title("Home")
        return token

    def replace_login(self):
        """Do what a login in another tab does, and return the token."""
        token = self.own.create_token(ALL)
        self.tab.page.evaluate(LOG_IN, token)
        self.tab.wait()
        return token


def create_namespaces(tab, api):
    own = api.create_namespace()
    other = api.create_namespace()
    for client in (own, other):
        client.write("sys/mounts/kv", type="kv-v2")
        client.write_many(["kv/data/app/a", "kv/data/app/b", "kv/data/deleted"], data={"k": "v"})
        client.send("DELETE", "kv/data/deleted")
    other.write("kv/data/marker", data={"k": "v"})
    return Namespaces(tab, own, other)


@pytest.fixture
def namespaces(tab, api):
    yield create_namespaces(tab, api)
    tab.page.unroute_all()


def read_state(api):
    paths = ("config", "metadata/app/a", "metadata/deleted", "metadata/new/a")
    return [api.read(f"kv/{path}") for path in paths]


def hold_request(tab, path, trigger):
    """Call `trigger`, and return the route of its first request for `path`, which stays in flight."""
    held = []
    url = re.compile(f"/v1/{path}")
    tab.page.route(url, lambda route: route.fallback() if held else held.append(route))
    with tab.page.expect_request(url):
        trigger()
    while not held:
        tab.page.evaluate("0")  # lets Playwright call the handler
    return held[0]


# Each of these prepares an action. It returns the path of a request that precedes the action's last write or its offer
# to undo, and the function that starts the action.


def prepare_move(namespaces):
    namespaces.start("kv/", "Move", "app/")
    namespaces.tab.page.get_by_label("New path").fill("kv/new/")
    namespaces.tab.click("Show plan")
    return "kv/metadata/app/", namespaces.find_button("Move").click


def prepare_deletion(namespaces):
    namespaces.start("kv/", "Delete", "app/")
    return "kv/metadata/app/a", namespaces.find_button("Delete").click


def prepare_bulk_undo(namespaces):
    prepare_deletion(namespaces)[1]()
    return "kv/undelete/app/a", namespaces.find_button("Undo", ".status").click


def prepare_bulk_undeletion(namespaces):
    return "kv/undelete/deleted", lambda: namespaces.start("kv/?view=trash", "Undelete", "deleted")


def prepare_return(namespaces):
    second = int(datetime.now(UTC).timestamp()) + 1
    namespaces.tab.page.wait_for_function("(time) => Date.now() > time", arg=second * 1000)
    for client in (namespaces.own, namespaces.other):
        client.write("kv/data/app/a", data={"k": "later"})
    namespaces.start("kv/", "Return to a time", "app/")
    time = datetime.fromtimestamp(second, UTC).astimezone().strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00")
    namespaces.tab.page.get_by_label("Time", exact=True).fill(time)
    namespaces.tab.click("Show plan")
    return "sys/undo", namespaces.find_button("Apply").click


def prepare_single_deletion(namespaces):
    namespaces.go("kv/app/a")
    return "kv/delete/app/a", namespaces.find_button("Delete", "main").click


def prepare_single_undeletion(namespaces):
    namespaces.go("kv/?view=trash")
    return "sys/capabilities-self", namespaces.find_button("Undelete deleted", "main").click


def prepare_single_undo(namespaces):
    namespaces.other.send("DELETE", "kv/data/app/a")
    prepare_single_deletion(namespaces)[1]()
    namespaces.tab.expect_text("Undelete")
    return "kv/data/app/a", namespaces.find_button("Undo", ".status").click


def prepare_undo_shortcut(namespaces):
    path, _ = prepare_single_undo(namespaces)
    return path, lambda: namespaces.tab.page.keyboard.press("Control+z")


def prepare_restore(namespaces):
    for client in (namespaces.own, namespaces.other):
        client.write("kv/data/app/a", data={"k": "later"})
    namespaces.go("kv/app/a?version=1")
    namespaces.tab.click("Restore")
    return "kv/data/app/a", namespaces.find_button("Restore").click


def prepare_form(namespaces):
    namespaces.go("kv/app/a?view=metadata")
    namespaces.tab.fill("Custom metadata", "a=b")
    return "kv/metadata/app/a", namespaces.find_button("Save", "main").click


BULK_ACTIONS = [prepare_move, prepare_deletion, prepare_bulk_undo, prepare_bulk_undeletion, prepare_return]
SINGLE_ACTIONS = [prepare_single_deletion, prepare_single_undeletion, prepare_single_undo, prepare_undo_shortcut]


def record_changes(tab):
    """Return a list that collects the token of each request that may change a secret."""
    tokens = []

    def record(route):
        if route.request.method != "GET":
            tokens.append(route.request.headers.get("x-vault-token"))
        route.fallback()

    tab.page.route(re.compile("/v1/(kv/|sys/move|sys/undo)"), record)
    return tokens


def assert_nothing_is_offered(tab):
    assert tab.page.get_by_role("button", name="Undo").count() == 0
    assert tab.page.get_by_role("dialog").count() == 0


@pytest.mark.parametrize("prepare", BULK_ACTIONS + SINGLE_ACTIONS)
def test_action_finishes_in_its_namespace_and_the_next_one_offers_no_undo(namespaces, prepare):
    path, trigger = prepare(namespaces)
    own_state = read_state(namespaces.own)
    other_state = read_state(namespaces.other)
    route = hold_request(namespaces.tab, path, trigger)
    namespaces.switch_namespace()
    namespaces.tab.expect_status(WAITING)
    route.fallback()
    namespaces.wait_for_other_namespace()
    assert read_state(namespaces.own) != own_state
    assert read_state(namespaces.other) == other_state
    assert_nothing_is_offered(namespaces.tab)


def test_action_stays_in_its_namespace_before_the_shell_notices_the_switch(namespaces):
    path, trigger = prepare_deletion(namespaces)
    namespaces.tab.page.evaluate(SWITCH_WITH_RESPONSE, [path, f"kv/?namespace={namespaces.other.namespace}"])
    trigger()
    namespaces.wait_for_other_namespace()
    assert not namespaces.own.read("kv/data/app/a")
    assert namespaces.other.read("kv/data/app/a")


def test_failure_during_a_namespace_switch_is_reported_without_its_undo(namespaces):
    route = hold_request(namespaces.tab, *prepare_bulk_undo(namespaces))
    namespaces.switch_namespace()
    namespaces.tab.expect_status(WAITING)
    namespaces.tab.allow("status of 503")
    route.fulfill(**FAILURE)
    namespaces.wait_for_other_namespace()
    namespaces.tab.expect_status("Not undone: 1 of 2 done")
    assert_nothing_is_offered(namespaces.tab)


def test_confirmation_that_was_loading_during_a_namespace_switch_acts_in_its_namespace(namespaces):
    route = hold_request(namespaces.tab, "kv/metadata/app/a", lambda: namespaces.start("kv/", "Delete", "app/"))
    namespaces.switch_namespace()
    route.fallback()
    namespaces.find_button("Delete").click()
    namespaces.wait_for_other_namespace()
    assert not namespaces.own.read("kv/data/app/a")
    assert namespaces.other.read("kv/data/app/a")


def test_enrollment_that_a_namespace_switch_cancels_is_removed_in_its_namespace(namespaces):
    totp = "identity/mfa/method/totp"
    method = namespaces.own.write(totp, issuer="Example", method_name="phone")["data"]["method_id"]
    entity = namespaces.own.write("identity/entity", name="ann")["data"]["id"]
    namespaces.go(f"identity/entity/id/{entity}")
    namespaces.tab.click("Enroll in phone")
    namespaces.find_button("Test and finish")
    namespaces.switch_namespace()
    namespaces.wait_for_other_namespace()
    assert namespaces.own.send("LIST", f"{totp}/{method}/entities")[0] == 404


def test_page_of_the_previous_namespace_disappears_at_once(namespaces):
    namespaces.go("kv/app/a")
    has_buttons = """async (hash) => {
      history.pushState(null, "", hash);
      dispatchEvent(new Event("hashchange"));
      await null;
      return Boolean(document.querySelector("main button"));
    }"""
    assert not namespaces.tab.page.evaluate(has_buttons, f"#kv/?namespace={namespaces.other.namespace}")
    namespaces.wait_for_other_namespace()


@pytest.mark.parametrize(
    ("prepare", "change_login"),
    [
        *((prepare, Namespaces.log_out_and_in) for prepare in BULK_ACTIONS + SINGLE_ACTIONS),
        *((prepare, Namespaces.replace_login) for prepare in (prepare_deletion, prepare_restore, prepare_form)),
    ],
)
def test_action_ends_with_its_login(namespaces, count_requests, prepare, change_login):
    tab = namespaces.tab
    path, trigger = prepare(namespaces)
    tokens = record_changes(tab)
    with count_requests(tab, "/v1/"):
        route = hold_request(tab, path, trigger)
        token = change_login(namespaces)
        route.fallback()
        tab.page.wait_for_function("() => !requestCounts.inFlight")
    assert token not in tokens
    assert not tab.page.get_by_role("status").inner_text()
    assert_nothing_is_offered(tab)


@pytest.mark.parametrize("prepare", [prepare_move, prepare_deletion, prepare_bulk_undo])
def test_action_that_waits_for_a_rate_limit_ends_with_its_login(open_tab, api, count_requests, prepare):
    tab = open_tab()
    tab.page.clock.install()
    tab.allow("status of 429")
    tab.log_in(api.token)
    namespaces = create_namespaces(tab, api)
    path, trigger = prepare(namespaces)
    tokens = record_changes(tab)
    with count_requests(tab, "/v1/"):
        route = hold_request(tab, path, trigger)
        tab.page.clock.pause_at(tab.page.evaluate("Date.now()") / 1000 + 10)  # the login must not need the timer
        route.fulfill(**RATE_LIMIT)
        tab.page.wait_for_function("() => !requestCounts.inFlight")
        token = namespaces.log_out_and_in()
        tab.page.clock.resume()
        tab.page.clock.fast_forward(30_000)
        tab.page.wait_for_function("() => !requestCounts.inFlight")
    assert token not in tokens
    assert not tab.page.get_by_role("status").inner_text()


def test_confirmation_that_was_loading_does_not_open_for_the_next_login(namespaces, count_requests):
    tab = namespaces.tab
    namespaces.go("kv/app/a?view=metadata")
    with count_requests(tab, "sys/(trash|capabilities-self)"):
        route = hold_request(tab, "sys/trash", lambda: tab.click("Delete all versions"))
        tab.page.wait_for_function("() => requestCounts.inFlight === 1")
        namespaces.log_out_and_in()
        route.fallback()
        tab.page.wait_for_function("() => !requestCounts.inFlight")
    assert_nothing_is_offered(tab)


def test_action_that_outlasts_its_login_sends_no_request_under_the_next_one(namespaces, count_requests):
    tab = namespaces.tab
    namespaces.go("kv/")
    # A passkey prompt or a timer does not end with the login.
    start_job = """async () => {
      const { write } = await import("/ui/api.js");
      const { promise, resolve } = Promise.withResolvers();
      const job = promise.then(() => write("kv/data/late", { data: {} })).catch(() => {});
      (await import("/ui/jobs.js")).addJob(job);
      window.resumeJob = () => resolve() ?? job;
    }"""
    tab.page.evaluate(start_job)
    with count_requests(tab, "/v1/"):
        tab.page.evaluate(LOG_IN, namespaces.own.create_token(ALL))
        tab.page.wait_for_function("() => !requestCounts.inFlight")
    tab.page.evaluate("resumeJob()")
    tab.wait()
    assert not namespaces.own.read("kv/data/late")


def test_namespace_switch_that_waits_for_an_action_ends_with_its_login(namespaces):
    route = hold_request(namespaces.tab, *prepare_deletion(namespaces))
    namespaces.switch_namespace()
    namespaces.tab.expect_status(WAITING)
    namespaces.replace_login()
    route.fallback()
    assert namespaces.tab.page.url.endswith(f"namespace={namespaces.own.namespace}")
    assert_nothing_is_offered(namespaces.tab)


def test_request_for_approval_is_not_withdrawn_by_the_next_login(tab, api, count_requests):
    group = create_control_group(api, '"update"')
    tab.switch_token(group.requester)
    tab.go(f"{group.mount}/app?view=edit")
    tab.page.get_by_label("Value 1", exact=True).fill("changed")
    for name in ("Review changes", "Save"):
        tab.click(name)
    expect(tab.page.get_by_role("dialog", name="Approval required")).to_be_visible()
    with count_requests(tab, f"{group.mount}/data/app|control-group/(deny|pending)"):
        route = hold_request(tab, f"{group.mount}/data/app", lambda: tab.click("Request approval"))
        denials = []
        tab.page.route("**/control-group/deny", lambda denial: denials.append(denial.request) or denial.fallback())
        tab.switch_token(group.approver)
        route.fallback()
        tab.page.wait_for_function("() => !requestCounts.inFlight")
    tab.page.unroute_all()
    assert not denials
