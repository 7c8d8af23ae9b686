"""Drive a guide of the Connect page, and run the commands that it prints."""

import os
import re
import subprocess
from pathlib import Path

from playwright.sync_api import expect
from support.servers.server import BINARY, clean_environment


class Guide:
    """A guide in the namespace of `api`, which gets a KV mount."""

    FOLDER = """it's "$HOME" `id` #1?%41/customer-identity-reconciliation-production/"""

    def __init__(self, tab, api, name, directory):
        self.tab = tab
        self.api = api
        self.api.write("sys/mounts/secret", type="kv-v2")
        self._name = name
        self._directory = directory

    def _format_route(self, connection):
        return f"sys/connect/{connection}{'&' if '?' in connection else '?'}namespace={self.api.namespace}"

    def open(self, connection):
        self.tab.allow("status of 400")
        self.tab.log_in(self.api.token, self._format_route(connection))

    def reopen(self, connection):
        self.tab.go(self._format_route(connection))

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

    def start_command(self, command, **variables):
        """Start a command in a shell that knows the server's address and CA, but not the namespace."""
        ca_file = self._directory / "guide-ca.pem"
        ca_file.write_text(self.api.ca_pem)
        defaults = {"VAULT_ADDR": self.api.address, "VAULT_CACERT": str(ca_file), "no_proxy": "*"}
        environment = clean_environment(self._directory, defaults | variables)
        environment["PATH"] = f"{BINARY.parent}:{environment['PATH']}"
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen(["/bin/sh", "-ec", command], cwd=self._directory, env=environment, text=True, **pipes)

    def run_command(self, command, **variables):
        """Return the output of a command, which must succeed."""
        with self.start_command(command, **variables) as process:
            output, errors = process.communicate()
        assert process.returncode == 0, (command, errors)
        return output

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
