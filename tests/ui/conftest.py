"""One Chromium and one server for all browser tests. A console error or CSP violation fails the test that causes it."""

import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest
from playwright.sync_api import Browser
from support.fakes import notes_engine
from support.harness.clients.browser import API, CHROMIUM, Tab, running_chromium
from support.samples.ui.examples import create_sample
from support.servers.server import Server, running_dev
from support.servers.webhook_receiver import CREDENTIAL

# Dismiss what a test left open, and return the token. A new session after every test would take much longer.
RESET = """async () => {
  (await import("/ui/components/status.js")).clearStatus();
  (await import("/ui/components/dialog.js")).closeDialog();
  return (await import("/ui/api.js")).getToken();
}"""
# A request is in flight until its body has arrived, so the page has handled it before a test sees the count fall.
COUNT_REQUESTS = """(pattern) => {
  const original = window.fetch;
  const stop = () => void (window.fetch = original);
  const counts = (window.requestCounts = { total: 0, peak: 0, inFlight: 0, stop });
  window.fetch = async (url, options) => {
    if (!new RegExp(pattern).test(url)) return original(url, options);
    counts.total++;
    counts.peak = Math.max(counts.peak, ++counts.inFlight);
    try {
      const response = await original(url, options);
      const text = await response.text();
      return Object.assign(response, { text: async () => text });
    } finally {
      counts.inFlight--;
    }
  };
}"""


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark all browser tests as slow."""
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    if CHROMIUM is None:
        pytest.skip("needs Chromium: apt-get install chromium")
    with running_chromium() as started:
        yield started


@pytest.fixture(scope="session")
def server(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A dev server with the sample data, which tests only read. For changes, each creates its own mounts and names."""
    with running_dev(notes_engine.install(tmp_path_factory.mktemp("plugins"))) as started:
        create_sample(API(started.address, started.token))
        yield started


@pytest.fixture(scope="session")
def api(server: Server) -> API:
    return API(server.address, server.token)


@pytest.fixture
def open_tab(browser: Browser, server: Server) -> Iterator[Callable[..., Tab]]:
    """Open a blank tab in a new browser profile, or in the profile of `beside`. `options` are Playwright's."""
    tabs: list[Tab] = []

    def open_one(address: str = server.address, beside: Tab | None = None, **options: object) -> Tab:
        tabs.append(Tab(browser.new_context(**options) if beside is None else beside.page.context, address))
        return tabs[-1]

    yield open_one
    problems = [problem for tab in tabs for problem in tab.list_unexpected()]
    for context in {tab.page.context for tab in tabs}:
        context.close()
    assert not problems


@pytest.fixture(scope="session")
def shared_tab(browser: Browser, server: Server) -> Tab:
    tab = Tab(browser.new_context(viewport={"width": 900, "height": 600}), server.address)
    tab.log_in(server.token)
    return tab


@pytest.fixture
def tab(shared_tab: Tab, server: Server) -> Iterator[Tab]:
    """A tab that is logged in as root. It is shared, because a new browser profile costs a second of CPU time."""
    yield shared_tab
    problems = shared_tab.list_unexpected()
    if shared_tab.page.evaluate(RESET) == server.token:
        shared_tab.go("sys/policies/acl/root")  # a small page without timers
    else:
        shared_tab.switch_token(server.token)
    shared_tab.problems.clear()
    shared_tab.allowed.clear()
    assert not problems


@pytest.fixture
def count_requests() -> Callable[[Tab, str], AbstractContextManager[dict[str, int]]]:
    """Count a tab's requests whose URL matches a pattern. After the block, the result has `total` and `peak`."""

    @contextmanager
    def count(tab: Tab, pattern: str) -> Iterator[dict[str, int]]:
        counts: dict[str, int] = {}
        tab.page.evaluate(COUNT_REQUESTS, pattern)
        try:
            yield counts
        finally:
            counts |= tab.page.evaluate(
                "requestCounts.stop() ?? {total: requestCounts.total, peak: requestCounts.peak}"
            )

    return count


@pytest.fixture
def receiver():
    """A webhook's receiver in a thread, because Playwright occupies the event loop."""
    state = SimpleNamespace(requests=[], status=204)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            state.requests.append(SimpleNamespace(body=body, get_header=self.headers.get))
            self.send_response(state.status)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        state.url = f"http://127.0.0.1:{server.server_port}/{CREDENTIAL}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield state
        server.shutdown()
