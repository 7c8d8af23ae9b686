"""Render the web UI with sample data, light and dark, for desktop and phone. Run with `make screenshot`."""

import argparse
import html
import re
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Route
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.clients.browser import API, Tab, running_chromium
from support.harness.clusters.cluster import running_cluster
from support.samples.ui.problems import build_incident
from support.samples.ui.showcase import build_takeover, create_showcase, fill_series

DOCS = Path(__file__).parent
OUTPUT = DOCS.parent / "build" / "screenshots"
VIEWPORTS = {"desktop": (1280, 800), "phone": (360, 740)}
SCHEMES = ("light", "dark")
SHEET_LAYOUTS = {"desktop": (3, 3), "phone": (6, 2)}
"""Columns and rows, so that the text on a contact sheet stays legible."""

README_IMAGES = {"home": "", "compare": "secret/shop/?view=compare"}
SETTLE_MS = 400
"""Sections load after their page. A page is complete when none is busy after this time."""

_LIST_ROUTES = """async () => {
  const { PAGES, isAvailable } = await import("/ui/pages/registry.js");
  return PAGES.filter((page) => isAvailable(page.id)).flatMap((page) =>
    [page.path, ...(page.examples ?? [])].filter((route) => route !== undefined).map((route) => [page.id, route]));
}"""


@dataclass(frozen=True)
class Scene:
    """A route, and the steps that lead to a state of its page. `problems` replaces the data of `sys/problems`."""

    name: str
    route: str
    prepare: Callable[[Tab], object] = lambda _tab: None
    is_developer: bool = False
    problems: dict[str, Any] | None = None


def _review_narrower_policy(tab: Tab) -> None:
    tab.fill("Rules", tab.page.get_by_label("Rules").input_value().replace("data/team/*", "data/team/stripe", 1))
    tab.click("Review changes")
    tab.page.wait_for_selector("dialog")


def _show_takeover(tab: Tab) -> None:
    tab.page.route("**/v1/sys/takeover", lambda route: route.fulfill(json={"data": build_takeover()}))
    tab.go("sys/takeover")
    tab.page.unroute("**/v1/sys/takeover")


_FURTHER_SCENES = (
    Scene("people-person", "identity/entity/id/", lambda tab: tab.page.locator("td a", has_text="maria").first.click()),
    Scene("groups-group", "identity/group/id/", lambda tab: tab.click("security")),
    Scene("mfa-enforcement", "identity/mfa/login-enforcement/security"),
    Scene("namespaces-namespace", "sys/namespaces/checkout"),
    Scene("sync-destination", "sys/sync/destinations/azure-kv/shop"),
    Scene("usage-caller", "sys/usage/callers", lambda tab: tab.page.locator("td a").first.click()),
    Scene("usage-denials", "sys/usage/denials"),
    Scene("usage-growth", "sys/usage/growth"),
    Scene("tokens-token", "auth/token/", lambda tab: tab.page.locator("td a", has_text="maria").first.click()),
    Scene("transit-keys", "transit/"),
    Scene("pki-roles", "pki/roles/"),
    Scene("pki-issue", "pki/issue/web"),
    Scene("takeover-held", "sys/takeover", _show_takeover),
    Scene("policies-builder", "sys/policies/acl/team?view=edit", lambda tab: tab.fill("Path", "secret/shop/")),
    Scene("policies-review", "sys/policies/acl/team?view=edit", _review_narrower_policy),
    Scene("kv-folder", "secret/team/"),
    Scene("search-box", "sys/policies/acl/", lambda tab: tab.page.get_by_label("Search or go").fill("orders")),
    Scene("cluster-charts", "sys/ha-status", lambda tab: tab.page.get_by_text("Requests, latency and lag").click()),
    Scene("cluster-problems", "sys/ha-status", problems=build_incident()),
    Scene("audit-problems", "sys/audit", problems=build_incident()),
    Scene("home-problems", "", problems=build_incident()),
    Scene("home-developer", "", is_developer=True),
)


def _serve_series(route: Route) -> None:
    body = route.fetch().json()
    fill_series(body["data"]["series"])
    route.fulfill(json=body)


def _open_tab(browser: Browser, api: API) -> Tab:
    tab = Tab(browser.new_context(reduced_motion="reduce"), api.address)
    tab.page.route("**/v1/sys/usage/requests*", _serve_series)
    tab.log_in(api.token, "sys/policies/acl/default")
    return tab


def _show(tab: Tab, scene: Scene) -> None:
    tab.page.evaluate("import('/ui/components/dialog.js').then((dialogs) => dialogs.closeDialog())")
    tab.page.get_by_label("Search or go").fill("")
    tab.page.evaluate("document.activeElement.blur()")
    tab.page.unroute("**/v1/sys/problems")
    if scene.problems:
        tab.page.route("**/v1/sys/problems", lambda route: route.fulfill(json={"data": scene.problems}))
    tab.page.evaluate("import('/ui/pages/problems/monitor.js').then((monitor) => monitor.refreshHealth())")
    tab.go(scene.route)
    scene.prepare(tab)
    tab.page.evaluate("document.querySelector('#sidebar details:not(:has([aria-current]))')?.removeAttribute('open')")
    tab.page.evaluate("scrollTo(0, 0)")
    tab.page.mouse.move(0, 0)
    tab.page.wait_for_timeout(SETTLE_MS)
    tab.page.wait_for_selector("body:not(:has([aria-busy=true]))")


def _list_scenes(tab: Tab) -> Iterator[Scene]:
    for page_id, route in tab.page.evaluate(_LIST_ROUTES):
        yield Scene(re.sub(r"\W+", "-", f"{page_id} {route}").strip("-"), route)
    yield from _FURTHER_SCENES


def _capture(tab: Tab, name: str) -> None:
    for device, (width, height) in reversed(VIEWPORTS.items()):
        tab.page.set_viewport_size({"width": width, "height": height})
        tab.page.evaluate("import('/ui/render.js').then(({ redraw }) => redraw())")  # diagrams depend on the width
        for scheme in reversed(SCHEMES):
            tab.page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
            tab.page.screenshot(path=OUTPUT / f"{device}-{scheme}" / f"{name}.png", full_page=True)


def _write_contact_sheets(browser: Browser) -> None:
    page = browser.new_page(viewport={"width": 1920, "height": 400})
    for directory in sorted(OUTPUT.glob("*-*/")):
        device = directory.name.partition("-")[0]
        (columns, rows), (width, height) = SHEET_LAYOUTS[device], VIEWPORTS[device]
        images = sorted(directory.glob("*.png"))
        for number, start in enumerate(range(0, len(images), columns * rows), 1):
            figures = "".join(
                f'<div>{html.escape(image.stem)}<img src="{directory.name}/{image.name}"></div>'
                for image in images[start : start + columns * rows]
            )
            sheet = OUTPUT / f"sheet-{directory.name}-{number}.html"
            sheet.write_text(
                "<!doctype html><style>body { display: grid; gap: 12px;"
                f" grid-template-columns: repeat({columns}, minmax(0, 1fr));"
                " background: #ccc; font: 13px sans-serif; white-space: nowrap } div { overflow: hidden }"
                f" img {{ display: block; width: 100%; aspect-ratio: {width} / {height}; object-fit: cover;"
                f" object-position: top }}</style>{figures}"
            )
            page.goto(sheet.as_uri())
            page.screenshot(path=sheet.with_suffix(".png"), full_page=True)
            sheet.unlink()


def _write_readme_images(tab: Tab) -> None:
    tab.page.set_viewport_size({"width": 1200, "height": 720})
    for name, route in README_IMAGES.items():
        _show(tab, Scene(name, route))
        tab.page.screenshot(path=DOCS / "images" / f"{name}.png")


@contextmanager
def _running_showcase() -> Iterator[tuple[API, API]]:
    with tempfile.TemporaryDirectory() as name, running_stores_for_servers(["azure-kv"]) as (environment, stores):
        directory = Path(name)
        (directory / "plugins").mkdir(mode=0o700)
        settings = f'ui = true\naudit_file_dirs = ["{directory}"]\nplugin_directory = "{directory}/plugins"\n'
        with running_cluster(directory, extra=settings, environment=environment) as cluster:
            yield create_showcase(API(cluster.leader().address, cluster.token), directory, stores["azure-kv"].settings)


def main() -> None:
    """Start three nodes with sample data, and capture the selected pages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("prefixes", nargs="*", help="capture only the pages whose ID starts with one of these")
    parser.add_argument("--readme", action="store_true", help="renew only the two images in docs/images")
    options = parser.parse_args()
    prefixes = tuple(options.prefixes or [""])
    with _running_showcase() as (administrator, developer), running_chromium() as browser:
        tab = _open_tab(browser, administrator)
        if options.readme:
            _write_readme_images(tab)
            return
        shutil.rmtree(OUTPUT, ignore_errors=True)
        for scene in _list_scenes(tab):
            if scene.name.startswith(prefixes):
                sys.stderr.write(f"{scene.name}\n")
                scene_tab = _open_tab(browser, developer) if scene.is_developer else tab
                _show(scene_tab, scene)
                _capture(scene_tab, scene.name)
        if "login".startswith(prefixes):
            tab = Tab(browser.new_context(), administrator.address)
            tab.load()
            tab.page.wait_for_selector("form")
            _capture(tab, "login")
        _write_contact_sheets(browser)
    sys.stderr.write(f"The images and their contact sheets are in {OUTPUT}\n")


if __name__ == "__main__":
    main()
