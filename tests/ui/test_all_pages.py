"""Checks of the whole UI. They walk the page registry, so they cover every page that is added to it."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from support.harness.clients.browser import Tab, limit_cases
from support.harness.namespaces import EVERYTHING
from support.samples.ui.examples import LONG_NAME, MARKED_SECRET, build_long_nodes, create_long_names

LIST_ROUTES = """async () => {
  const { PAGES, isAvailable } = await import("/ui/pages/registry.js");
  return PAGES.filter((page) => isAvailable(page.id)).flatMap((page) =>
    [page.path, ...(page.examples ?? [])].filter((route) => route !== undefined).map((route) => [page.id, route]));
}"""
READ_STORAGE = """async () => [
  document.cookie, history.state, window.name,
  ...(await indexedDB.databases()), ...(await caches.keys()), ...(await navigator.serviceWorker.getRegistrations()),
].filter(Boolean)"""
CHECK_ACCESSIBILITY = """async () => [
  (await axe.run({resultTypes: ["violations"]})).violations, document.documentElement.scrollWidth > innerWidth,
]"""
LIST_ATTRIBUTES = """() => [document.title, ...[...document.querySelectorAll("*")].flatMap(
  (element) => [...element.attributes].map(({ value }) => value))].join(" ")"""

# Report what is split across lines: a badge, or a word that is short enough to fit (see table.js).
LIST_BROKEN_WORDS = """() => {
  const range = document.createRange();
  const isSplit = () => new Set([...range.getClientRects()].map(({ bottom }) => Math.round(bottom))).size > 1;
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const broken = [];
  for (let node; (node = walker.nextNode()); ) {
    range.selectNodeContents(node);
    if (!isSplit() || node.parentElement.closest("svg, textarea, .wide, th.end")) continue;
    if (node.parentElement.closest(".badge")) broken.push(node.data);
    for (const word of node.data.matchAll(/(?<!\\S)\\S{2,24}(?!\\S)/g))
      for (const part of word[0].matchAll(/[\\p{L}\\p{N}]{2,}/gu)) {
        range.setStart(node, word.index + part.index);
        range.setEnd(node, word.index + part.index + part[0].length);
        if (isSplit()) broken.push(word[0]);
      }
  }
  const clipped = [...document.querySelectorAll("table, .badge")].filter(
    (box) => box.scrollWidth > box.clientWidth + 1 || box.getBoundingClientRect().right > innerWidth);
  return [...broken, ...clipped.map((box) => `too wide: ${box.ariaLabel ?? box.textContent}`)];
}"""


def find_broken_words(tab: Tab, name: str) -> dict:
    """Return the broken words and badges of the current state, on a phone and on a desktop."""
    original = tab.page.viewport_size
    problems = {}
    for width in sorted((360, 1280), key=lambda width: width == original["width"]):
        tab.page.set_viewport_size({**original, "width": width})
        if broken := tab.page.evaluate(LIST_BROKEN_WORDS):
            problems[name, f"breaks words at {width} px"] = broken
    return problems


def visit_all(tab: Tab):
    """Open each route, and yield it once its page shows."""
    for page, route in tab.page.evaluate(LIST_ROUTES):
        tab.go(route)
        assert tab.page.locator("main").get_attribute("data-page") == page, route
        assert "failed to load" not in tab.page.inner_text("main"), route
        yield route


def find_violations(tab: Tab, name: str) -> dict:
    """Return what axe reports about the current state, and whether it is wider than the window."""
    violations, is_too_wide = tab.page.evaluate(CHECK_ACCESSIBILITY)
    problems = {(name, violation["id"]): violation["nodes"][0]["html"] for violation in violations}
    return problems | ({(name, "scrolls horizontally"): ""} if is_too_wide else {})


@pytest.mark.timeout(480)  # 60 pages take two minutes on a busy machine
@pytest.mark.parametrize(("scheme", "width"), limit_cases([("dark", 360), ("light", 1280)], 1))
def test_every_page_is_accessible_and_retains_no_secret(open_tab, api, server, scheme, width):
    """The checks share one visit of each page, because loading the pages takes most of the time."""
    token = api.create_token(EVERYTHING)
    tab = open_tab(color_scheme=scheme, viewport={"width": width, "height": 800})
    urls = []
    tab.page.on("request", lambda request: urls.append(request.url))
    tab.load()
    tab.page.wait_for_selector("form")
    tab.page.evaluate(Axe().axe_script)
    problems = find_violations(tab, "login")
    tab.log_in(token)
    attributes = []
    for route in visit_all(tab):
        problems |= find_violations(tab, route) | find_broken_words(tab, route)
        assert MARKED_SECRET not in tab.page.content(), route
        tab.page.evaluate("document.querySelectorAll('[aria-label^=Reveal]').forEach((button) => button.click())")
        attributes.append(tab.page.evaluate(LIST_ATTRIBUTES))
    tab.go("secret/team/db")
    tab.click("Copy as")
    assert not problems | find_violations(tab, "dialog")

    history = tab.page.context.new_cdp_session(tab.page).send("Page.getNavigationHistory")
    local, session = tab.page.evaluate("[{...localStorage}, {...sessionStorage}]")
    assert token in session.pop("strongroom.login")
    traces = f"{urls} {history} {attributes} {server.log} {local} {session}"
    assert MARKED_SECRET not in traces
    assert token not in traces
    assert tab.page.evaluate(READ_STORAGE) == tab.page.context.cookies() == []
    assert all(url.startswith(f"{server.address}/") for url in urls)


def test_missing_policy_with_a_long_name_fits_on_a_phone(open_tab, api):
    tenant = api.create_namespace()
    name = "abcdef0123456789abcd"
    tenant.send("POST", "auth/token/create", {"policies": [name]})
    tab = open_tab(viewport={"width": 360, "height": 800})
    tab.log_in(api.token, f"auth/token/?namespace={tenant.namespace}")
    expect(tab.page.locator(".picker-missing")).to_be_visible()
    assert not find_broken_words(tab, "tokens")


def test_long_versions_names_and_addresses_break_no_other_word(open_tab, api):
    tenant = api.create_namespace()
    routes = create_long_names(tenant)
    tab = open_tab(viewport={"width": 1280, "height": 800})
    seal = api.send("GET", "sys/seal-status")[1] | {"storage_type": "postgresql"}
    tab.page.route("**/v1/sys/seal-status", lambda route: route.fulfill(json=seal))
    tab.page.route("**/v1/sys/leader", lambda route: route.fulfill(json={"has_leader": True}))
    tab.page.route("**/v1/sys/ha-status*", lambda route: route.fulfill(json={"data": {"nodes": build_long_nodes()}}))
    tab.log_in(api.token, "sys/ha-status")
    expect(tab.page.get_by_role("cell", name="0.4.0+8bc5182", exact=True)).to_have_count(3)
    expect(tab.page.locator(".diagram .name")).to_have_text([node["node_id"] for node in build_long_nodes()])
    problems = find_broken_words(tab, "cluster")
    for route in routes:
        tab.go(f"{route}{'&' if '?' in route else '?'}namespace={tenant.namespace}")
        tab.expect_text(LONG_NAME)
        problems |= find_broken_words(tab, route)
    assert not problems


@pytest.mark.parametrize(
    ("current", "waiting_for", "is_next"), [(8, [], True), (8, ["the node b"], False), (9, [], False)]
)
def test_cluster_page_names_the_command_that_finalizes_an_upgrade(open_tab, api, current, waiting_for, is_next):
    tab = open_tab()
    storage_format = {"current": current, "latest": 9, "waiting_for": waiting_for, "rollback_possible": False}
    status = {"nodes": build_long_nodes(), "storage_format": storage_format}
    seal = api.send("GET", "sys/seal-status")[1] | {"storage_type": "postgresql"}
    tab.page.route("**/v1/sys/seal-status", lambda route: route.fulfill(json=seal))
    tab.page.route("**/v1/sys/leader", lambda route: route.fulfill(json={"has_leader": True}))
    tab.page.route("**/v1/sys/ha-status*", lambda route: route.fulfill(json={"data": status}))
    tab.log_in(api.token, "sys/ha-status")
    tab.expect_text(f"(storage format {current})")
    expect(tab.page.get_by_text("strongroom operator finalize-upgrade")).to_have_count(int(is_next))


def test_labels_of_five_nodes_do_not_overlap_on_a_phone(open_tab, api):
    tab = open_tab(viewport={"width": 360, "height": 800})
    leader, standby, _ = build_long_nodes()
    nodes = [leader, *(standby | {"node_id": f"secrets-{number}-eu-west-1"} for number in range(4))]
    seal = api.send("GET", "sys/seal-status")[1] | {"storage_type": "postgresql"}
    tab.page.route("**/v1/sys/seal-status", lambda route: route.fulfill(json=seal))
    tab.page.route("**/v1/sys/leader", lambda route: route.fulfill(json={"has_leader": True}))
    tab.page.route("**/v1/sys/ha-status*", lambda route: route.fulfill(json={"data": {"nodes": nodes}}))
    tab.log_in(api.token, "sys/ha-status")
    expect(tab.page.locator(".diagram .name")).to_have_count(5)
    assert not tab.page.locator(".diagram text").evaluate_all("""(labels) => labels.filter((label) =>
      labels.some((other) => {
        const [a, b] = [label.getBoundingClientRect(), other.getBoundingClientRect()];
        return label.parentNode !== other.parentNode &&
          a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
      })).map((label) => label.textContent)""")
