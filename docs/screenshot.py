"""Take the screenshot of the web UI that the README shows (`PYTHONPATH=tests python docs/screenshot.py`)."""

from pathlib import Path

from support.harness.clients.browser import API, Tab, running_chromium
from support.samples.ui import create_sample
from support.servers.server import running_dev

IMAGE = Path(__file__).with_name("web-ui.png")


def main() -> None:
    """Start a dev server with sample data, and capture the history of a secret after a change."""
    with running_dev() as server, running_chromium() as browser:
        create_sample(API(server.address, server.token))
        tab = Tab(browser.new_context(viewport={"width": 1280, "height": 800}), server.address)
        tab.log_in(server.token, "secret/team/db?view=edit")
        tab.fill("Value 1", "db-2.internal")
        tab.click("Review changes")
        tab.click("Save")
        tab.click("History")
        tab.click("Compare")
        tab.click("Reveal values")
        tab.page.mouse.move(0, 0)
        tab.page.screenshot(path=IMAGE)


if __name__ == "__main__":
    main()
