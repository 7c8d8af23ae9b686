"""Guided connections against real programs, on a standby of three nodes with TLS."""

import os
import re
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clusters.cluster import get_root_ca
from support.harness.clusters.kv_cluster import running_tls_cluster


@pytest.fixture(scope="session")
def ca():
    return get_root_ca()


@pytest.fixture(scope="session")
def ca_pem(ca):
    return ca.cert_pem.bytes().decode()


@pytest.fixture(scope="session")
def tls_api(browser, ca_pem, tmp_path_factory):
    """The root token and a standby. All tests share the cluster, so each creates its own namespace."""
    with running_tls_cluster(tmp_path_factory.mktemp("connect"), extra="ui = true\n") as cluster:
        yield API(f"https://127.0.0.1:{cluster.standbys()[0].tls_port}", cluster.token, ca_pem=ca_pem)


@pytest.fixture
def tls_tab(tls_api, open_tab):
    """A blank tab. Only the browser skips the verification of certificates, because it has no option for a CA."""
    return open_tab(tls_api.address, ignore_https_errors=True, bypass_csp=True, viewport={"width": 1280, "height": 800})


class Guide:
    """A guide in a new namespace, which has one secret in a KV mount."""

    FOLDER = """it's "$HOME" `id` #1?%41/customer-identity-reconciliation-production/"""

    def __init__(self, tab, api, name):
        self.tab = tab
        self.api = api.create_namespace()
        self.api.write("sys/mounts/secret", type="kv-v2")
        self._name = name

    def open(self, connection):
        self.tab.allow("status of 400")
        self.tab.log_in(self.api.token, f"sys/connect/{connection}?namespace={self.api.namespace}")

    def reopen(self, connection):
        self.tab.go(f"sys/connect/{connection}?namespace={self.api.namespace}")

    def run_again(self, connection):
        """Start another run on the mount of the first one."""
        self.reopen(connection)
        self.tab.expect_text("is connected already")
        self.advance("Continue", "Access")

    def fill(self, fields):
        for label, value in fields.items():
            self.tab.fill(re.escape(label).replace("\\ ", " "), value)

    def advance(self, button, step):
        self.tab.click(button)
        expect(self.tab.page.locator("[aria-current=step]")).to_contain_text(step)

    def read_snippet(self, title):
        return self.tab.page.locator(".snippet", has_text=title).locator("pre").first.inner_text()

    def expect_error(self, button, text):
        self.tab.click(button)
        expect(self.tab.page.get_by_role("alert")).to_contain_text(text)

    def expect_result(self, *texts):
        for text in texts:
            expect(self.tab.page.get_by_role("region", name="Test result")).to_contain_text(text)

    def check_page(self, state):
        """Check accessibility and width. With STRONGROOM_UI_SHOTS, save screenshots in that directory too."""
        if directory := os.environ.get("STRONGROOM_UI_SHOTS"):
            for width in (360, 1280):
                self.tab.page.set_viewport_size({"width": width, "height": 800})
                self.tab.page.evaluate("scrollTo(0, 0)")
                self.tab.page.screenshot(path=Path(directory, f"{self._name}-{state}-{width}.png"), full_page=True)
        self.tab.check_accessibility()


@pytest.fixture
def guide(request, tls_tab, tls_api):
    return Guide(tls_tab, tls_api, request.path.stem.removeprefix("test_"))


@pytest.fixture
def dev_guide(request, open_tab, api):
    """A guide on the dev server, for tests that need no real program and so are part of `make ui`."""
    return Guide(open_tab(bypass_csp=True), api, request.path.stem.removeprefix("test_"))
