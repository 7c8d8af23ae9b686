"""Read and run the commands that the web UI offers under "Copy as"."""

import subprocess

from playwright.sync_api import expect
from support.samples.ui.examples import MARKED_SECRET
from support.servers.server import BINARY, clean_environment


def run_command(api, home, command, token="", stdin="", exit_code=0):
    """Run a copied command in a shell, and return its output."""
    variables = {"VAULT_ADDR": api.address, "VAULT_TOKEN": token or api.token, "VAULT_FORMAT": "json", "no_proxy": "*"}
    environment = clean_environment(home, variables)
    environment["PATH"] = f"{BINARY.parent}:{environment['PATH']}"
    result = subprocess.run(
        ["/bin/sh", "-c", command], env=environment, input=stdin, capture_output=True, text=True, check=False
    )
    assert result.returncode == exit_code, (command, result.stderr)
    assert '"errors"' not in result.stdout, (command, result.stdout)
    return result.stdout


def copy_as(tab, operation=None):
    """Return the CLI command, the curl command and the policy rule, by default of the page's first operation."""
    tab.click("Copy as")
    if operation:
        choice = tab.page.get_by_label("Operation", exact=True)
        first = tab.page.locator("dialog pre").first.inner_text()
        choice.select_option(label=operation)
        expect(tab.page.locator("dialog pre").first).not_to_have_text(first)
    texts = tab.page.locator("dialog pre").all_inner_texts()
    tab.page.keyboard.press("Escape")
    assert not [text for text in texts if MARKED_SECRET in text or "Token: root" in text]
    return texts
