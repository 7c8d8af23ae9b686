"""Drive the web UI in Chromium, and prepare its data through the API."""

import json
import os
import re
import secrets
import shutil
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Page, Route, expect, sync_playwright

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
TIMEOUT_MS = int(os.environ.get("STRONGROOM_UI_TIMEOUT_MS", "60000"))  # the default allows for a busy machine
# This replaces Playwright's own list. The first line saves a renderer for the hidden address bar of each window.
DISABLED_FEATURES = (
    "WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,InitialWebUI,PreloadTopChromeWebUI,"
    "AimEnabled,LensOverlay,MediaRouter,NetworkTimeServiceQuerying,OptimizationHints,PreconnectToSearch,HttpsUpgrades,"
    "AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose,PaintHolding,SpareRendererForSitePerProcess"
)
ARGUMENTS = [
    # The browser must contact nothing but the test's server.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--disable-gpu",
    f"--disable-features={DISABLED_FEATURES}",
]


@contextmanager
def running_chromium() -> Iterator[Browser]:
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=ARGUMENTS, chromium_sandbox=False)
        try:
            yield browser
        finally:
            browser.close()


def is_full_run() -> bool:
    """Return whether `make full AREA=ui` requests larger counts."""
    return bool(os.environ.get("STRONGROOM_UI_FULL"))


def limit_cases(cases: Iterable[Any], count: int) -> list[Any]:
    """Return all cases for `make full AREA=ui`, and otherwise `count` of them, evenly spaced."""
    every = list(cases)
    return every if is_full_run() else [every[index * len(every) // count] for index in range(count)]


def unique(prefix: str) -> str:
    """Return a name that no other test on the shared server uses."""
    return f"{prefix}-{secrets.token_hex(3)}"


@dataclass(frozen=True)
class API:
    """A minimal synchronous client. Playwright's event loop occupies the thread, so asynchronous clients cannot run."""

    address: str
    token: str
    namespace: str = ""
    ca_pem: str = ""

    def send(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        data = None if body is None else json.dumps(body).encode()
        headers = {"X-Vault-Token": self.token, **({"X-Vault-Namespace": self.namespace} if self.namespace else {})}
        request = urllib.request.Request(f"{self.address}/v1/{path}", data, headers, method=method)
        tls = ssl.create_default_context(cadata=self.ca_pem) if self.ca_pem else None
        try:
            response = urllib.request.urlopen(request, timeout=TIMEOUT_MS / 1000, context=tls)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, json.loads(response.read() or "{}")

    def write(self, path: str, /, **body: Any) -> Any:
        status, response = self.send("POST", path, body)
        assert status < 300, (path, response)
        return response

    def write_many(self, paths: list[str], **body: Any) -> None:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda path: self.write(path, **body), paths))

    def read(self, path: str) -> Any:
        """Return the data at a path, or None for a 404."""
        status, response = self.send("GET", path)
        assert status in {200, 404}, (path, response)
        return response["data"] if status == 200 else None

    def mount(self, kind: str) -> str:
        """Enable a new secrets engine, and return its path."""
        path = unique(kind)
        self.write(f"sys/mounts/{path}", type=kind)
        return path

    def create_namespace(self) -> API:
        """Create a namespace below the root, and return a client for it."""
        name = unique("team")
        self.write(f"sys/namespaces/{name}")
        return API(self.address, self.token, name, self.ca_pem)

    def create_token(self, policy: str) -> str:
        """Return a new token with the default policy and the given rules."""
        name = unique("policy")
        self.write(f"sys/policies/acl/{name}", policy=policy)
        return self.write("auth/token/create", policies=[name])["auth"]["client_token"]


class Tab:
    """One browser tab. `problems` collects console errors, CSP violations and uncaught exceptions."""

    def __init__(self, context: BrowserContext, address: str) -> None:
        self.address = address
        self.page: Page = context.new_page()
        self.problems: list[str] = []
        self.allowed: list[str] = []
        self.page.set_default_timeout(TIMEOUT_MS)
        self.page.on("console", self._record)
        self.page.on("pageerror", lambda error: self.problems.append(f"{error}\n{error.stack}"))

    def _record(self, message: ConsoleMessage) -> None:
        if message.type in {"error", "warning"}:
            self.problems.append(f"{message.text} ({message.location['url']})")

    def allow(self, *texts: str) -> None:
        """Permit console errors that contain one of the texts, such as `status of 403`."""
        self.allowed += texts

    def save_just_before(self, path: str, save: Callable[[], object]) -> None:
        """Let a colleague save after the page's last read of a record, and before its write arrives."""
        pending = [save]

        def intercept(route: Route) -> None:
            if route.request.method == "POST" and pending:
                pending.pop()()
            route.continue_()

        self.page.route(f"**/v1/{path}", intercept)
        self.allow("status of 412", "status of 400")

    def list_unexpected(self) -> list[str]:
        return [problem for problem in self.problems if not any(text in problem for text in self.allowed)]

    def load(self, route: str = "") -> None:
        self.page.goto(f"{self.address}/ui/#{route}")

    def log_in(self, token: str, route: str = "") -> None:
        self.load(route)
        self.page.get_by_label("Method").select_option("token")
        self.page.get_by_label("Token").fill(token)
        self.page.keyboard.press("Enter")
        self.wait()

    def switch_token(self, token: str) -> None:
        """Replace the session without the login page, and open the home page."""
        self.page.evaluate(
            """async (token) => {
              history.replaceState(null, "", "#");
              await (await import("/ui/session.js")).logIn(token, { isOwned: false });
              await new Promise((resolve) => setTimeout(resolve));
            }""",
            token,
        )
        self.expect_title("Home")

    def fill(self, label: str, value: str) -> None:
        self.page.locator("main :is(input, textarea)").and_(
            self.page.get_by_label(re.compile(f"^{label}(required)?$"))
        ).fill(value)

    def wait(self) -> None:
        """Wait until the current page has loaded its data."""
        self.page.wait_for_selector("main[aria-busy=false]")

    def go(self, route: str) -> None:
        """Open a route such as `secret/db?view=history`, even the current one, and wait for its data."""
        self.page.evaluate(
            """(route) => {
              history.pushState(null, "", `#${route}`);
              dispatchEvent(new Event("hashchange"));
            }""",
            route,
        )
        if self.page.locator("dialog").count():
            self.page.locator("dialog [type=submit]").click()  # Discard, or Leave
        self.wait()

    def click(self, name: str) -> None:
        """Click the button or link with this name: in the open dialog, or else in the page."""
        scope = self.page.locator("dialog, body:not(:has(dialog)) main")
        controls = scope.get_by_role("button", name=name, exact=True).or_(
            scope.get_by_role("link", name=name, exact=True)
        )
        controls.first.click()

    def expect_status(self, text: str) -> None:
        expect(self.page.get_by_role("status")).to_contain_text(text)

    def expect_title(self, text: str) -> None:
        expect(self.page.locator("main[aria-busy=false] h1")).to_have_text(text)

    def expect_text(self, text: str) -> None:
        expect(self.page.locator("main")).to_contain_text(text)

    def check_accessibility(self) -> None:
        """Check the current state with axe: light at 1,280 px, and dark at 360 px. The tab needs `bypass_csp`."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(Axe().axe_script)
        for scheme, width in [("dark", 360), ("light", 1280)]:
            self.page.emulate_media(color_scheme=scheme)
            self.page.set_viewport_size({"width": width, "height": 800})
            violations = self.page.evaluate("axe.run({resultTypes: ['violations']})")["violations"]
            assert not {each["id"]: each["nodes"][0]["html"] for each in violations}
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width
