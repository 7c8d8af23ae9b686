"""The built site in Chromium, from a file and from a server. `make ci ARGS=site` builds it and runs these."""

import re

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import Tab, running_chromium
from support.servers.server import running_dev

from docs.generator.site import SITE

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def browser():
    with running_chromium() as chromium:
        yield chromium


@pytest.fixture(scope="module")
def server():
    with running_dev() as dev_server:
        yield dev_server


@pytest.fixture
def context(browser):
    with browser.new_context() as browser_context:
        yield browser_context


@pytest.mark.parametrize("source", ["file", "server"])
def test_search_finds_a_setting_without_contacting_another_host(context, server, source):
    root = f"{SITE.as_uri()}/" if source == "file" else f"{server.address}/ui/manual/"
    urls = []
    context.on("request", lambda request: urls.append(request.url))
    tab = Tab(context, server.address)
    tab.page.goto(f"{root}concepts/consistency.html")
    tab.page.get_by_role("searchbox").fill("proxy_protocol_authorized_addrs")
    tab.page.locator('#results a[href*="reference/configuration.html"][href$="#listener"]').click()
    expect(tab.page.get_by_role("heading", level=1)).to_contain_text("Configuration reference")
    assert not [url for url in urls if not url.startswith((root, "blob:", "data:"))]
    assert not tab.problems


def test_ui_links_to_the_manual_which_does_not_share_its_origin(context, server):
    tab = Tab(context, server.address)
    tab.log_in(server.token)
    link = tab.page.get_by_role("link", name="Manual", exact=True)
    tab.go("auth/token/")
    expect(link).to_have_attribute("href", "/ui/manual/concepts/tokens-and-leases.html")
    tab.go("sys/explain")
    with context.expect_page() as opened:
        link.click()
    expect(opened.value.locator(":target")).to_contain_text("denied")
    assert opened.value.evaluate("[window.origin, window.opener]") == ["null", None]


def test_phone_has_a_menu_and_no_page_is_wider_than_its_screen(context):
    page = context.new_page()
    page.set_viewport_size({"width": 360, "height": 740})
    for name in ("index", "reference/api/sys", "reference/configuration", "tutorials/cluster"):
        page.goto(f"{SITE.as_uri()}/{name}.html")
        assert page.evaluate("document.documentElement.scrollWidth") == 360, name
    page.get_by_role("button", name="Menu").click()
    page.get_by_role("link", name="A private CA").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("A private CA")


def test_no_page_loads_a_file_from_another_host():
    external = re.compile(r'<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)="(?:\w+:)?//')
    assert not [page for page in SITE.rglob("*.html") if external.search(page.read_text())]
