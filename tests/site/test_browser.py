"""The built site in Chromium, from a file and from a server. `make full AREA=site` builds it and runs these."""

import json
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
    tab.page.locator(".md-search__button").click()
    tab.page.get_by_role("combobox").fill("proxy_protocol_authorized_addrs")
    tab.page.locator('a[href*="reference/configuration.html"][href$="#listener"]').click()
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


def test_search_omits_the_decision_records():
    locations = {item["location"] for item in json.loads((SITE / "search.json").read_text())["items"]}
    assert "policies.html" in locations
    assert (SITE / "adr/index.html").exists()
    assert not [location for location in locations if location.startswith("adr/")]


def test_no_page_loads_a_file_from_another_host():
    external = re.compile(r'<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)="(?:\w+:)?//')
    assert not [page for page in SITE.rglob("*.html") if external.search(page.read_text())]
