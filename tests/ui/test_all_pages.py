"""Checks of the whole UI. They walk the page registry, so they cover every page that is added to it."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from support.harness.clients.browser import Tab, limit_cases
from support.harness.namespaces import EVERYTHING
from support.samples.ui import MARKED_SECRET

LIST_ROUTES = """async () => {
  const { PAGES, isAvailable } = await import("/ui/pages/registry.js");
  return PAGES.filter((page) => isAvailable(page.id)).flatMap((page) =>
    [page.path, ...(page.examples ?? [])].filter((route) => route !== undefined).map((route) => [page.id, route]));
}"""
READ_STORAGE = """async () => [
  document.cookie, history.state, window.name,
  ...(await indexedDB.databases()), ...(await caches.keys()), ...(await navigator.serviceWorker.getRegistrations()),
].filter(Boolean)"""
LIST_ATTRIBUTES = """() => [document.title, ...[...document.querySelectorAll("*")].flatMap(
  (element) => [...element.attributes].map(({ value }) => value))].join(" ")"""


def visit_all(tab: Tab):
    """Open each route, and yield it once its page shows."""
    for page, route in tab.page.evaluate(LIST_ROUTES):
        tab.go(route)
        assert tab.page.locator("main").get_attribute("data-page") == page, route
        assert "failed to load" not in tab.page.inner_text("main"), route
        yield route


def test_no_page_retains_a_secret_and_only_the_login_has_the_token(open_tab, api, server):
    token = api.create_token(EVERYTHING)
    tab = open_tab()
    urls = []
    tab.page.on("request", lambda request: urls.append(request.url))
    tab.log_in(token)
    attributes = []
    for route in visit_all(tab):
        assert MARKED_SECRET not in tab.page.content(), route
        tab.page.evaluate("document.querySelectorAll('[aria-label^=Reveal]').forEach((button) => button.click())")
        attributes.append(tab.page.evaluate(LIST_ATTRIBUTES))
    history = tab.page.context.new_cdp_session(tab.page).send("Page.getNavigationHistory")
    local, session = tab.page.evaluate("[{...localStorage}, {...sessionStorage}]")
    assert token in session.pop("strongroom.login")
    traces = f"{urls} {history} {attributes} {server.log} {local} {session}"
    assert MARKED_SECRET not in traces
    assert token not in traces
    assert tab.page.evaluate(READ_STORAGE) == tab.page.context.cookies() == []
    assert all(url.startswith(f"{server.address}/") for url in urls)


@pytest.mark.parametrize(("scheme", "width"), limit_cases([("dark", 360), ("light", 1280)], 1))
def test_every_page_is_accessible(open_tab, server, scheme, width):
    tab = open_tab(color_scheme=scheme, viewport={"width": width, "height": 800}, bypass_csp=True)
    tab.load()
    tab.page.wait_for_selector("form")
    tab.page.evaluate(Axe().axe_script)
    problems = {}

    def check(name):
        violations = tab.page.evaluate("axe.run({resultTypes: ['violations']}).then((result) => result.violations)")
        problems.update({(name, each["id"]): each["nodes"][0]["html"] for each in violations})
        if tab.page.evaluate("document.documentElement.scrollWidth") > width:
            problems[name, "scrolls horizontally"] = ""

    check("login")
    tab.log_in(server.token)
    for route in visit_all(tab):
        check(route)
    tab.go("secret/team/db")
    tab.click("Copy as")
    check("dialog")
    assert not problems
