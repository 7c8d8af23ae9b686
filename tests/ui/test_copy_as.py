"""The commands and rules that "Copy as" offers really work, and contain no token or secret."""

import json
import subprocess

import pytest
from support.browser import limit_cases, unique
from support.server import BINARY, clean_environment
from support.ui_sample import MARKED_SECRET

# A route, and a text that both the page and the commands must show.
READS = {
    "": "Encryption for applications",
    "secret/team/": "staging/",
    "secret/team/db?version=2": "pool_size",
    "secret/team/db?view=history": "token",
    "secret/team/db?view=metadata": "payments",
    "sys/policies/acl/": "team",
    "sys/policies/acl/team": "pki/issue/web",
    "sys/mounts/pki/tune": "The internal CA",
    "transit/": "orders",
    "auth/approle/role/": "orders",
    "pki/roles/web": "example.com",
}
READ_PAGE = """document.querySelector("main").innerText +
  [...document.querySelectorAll("main textarea")].map(({ value }) => value)"""


@pytest.fixture
def run(api, tmp_path):
    def run_command(command, token=api.token, stdin=""):
        variables = {"VAULT_ADDR": api.address, "VAULT_TOKEN": token, "VAULT_FORMAT": "json", "no_proxy": "*"}
        environment = clean_environment(tmp_path, variables)
        environment["PATH"] = f"{BINARY.parent}:{environment['PATH']}"
        result = subprocess.run(
            ["/bin/sh", "-c", command], env=environment, input=stdin, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, (command, result.stderr)
        assert '"errors"' not in result.stdout, (command, result.stdout)
        return result.stdout

    return run_command


def copy_as(tab):
    """Return the CLI command, the curl command and the policy rule."""
    tab.click("Copy as")
    texts = tab.page.locator("dialog pre").all_inner_texts()
    tab.page.keyboard.press("Escape")
    assert not [text for text in texts if MARKED_SECRET in text or "Token: root" in text]
    return texts


@pytest.mark.parametrize("route", limit_cases(READS, 3))
def test_the_commands_return_what_the_page_shows(tab, api, run, route):
    tab.go(route)
    assert READS[route] in tab.page.evaluate(READ_PAGE)
    cli, curl, rule = copy_as(tab)
    token = api.create_token(rule) if route else api.token  # the list of mounts depends on all of a token's rules
    assert READS[route] in run(cli, token)
    assert READS[route] in run(curl, token)


def test_a_form_becomes_a_command_with_what_was_typed(tab, api, run):
    tab.go("pki/issue/web")
    tab.fill("Common name", "typed.example.com")
    tab.fill("TTL", "90m")
    cli, curl, rule = copy_as(tab)
    token = api.create_token(rule)
    for command in (cli, curl):
        data = json.loads(run(command, token))["data"]
        assert data["expiration"] - data["not_before"] == pytest.approx(5430, abs=1)


def test_a_secret_is_left_out_and_read_from_standard_input(tab, api, run):
    mount = api.mount("kv-v2")
    tab.go(f"{mount}/it's here?view=edit")
    tab.fill("Key 1", "password")
    tab.fill("Value 1", MARKED_SECRET)
    cli, curl, rule = copy_as(tab)
    run(cli, api.create_token(rule), stdin="from stdin")
    assert api.read(f"{mount}/data/it's%20here")["data"] == {"password": "from stdin"}
    run(curl.replace('"cas": 0', '"cas": 1'))
    assert api.read(f"{mount}/data/it's%20here")["data"] == {"password": "<password>"}


def test_the_editors_of_policies_and_mounts_become_commands(tab, api, run):
    name, text = unique("copied"), '# it\'s $HOME\npath "a" { capabilities = ["read"] }'
    tab.go("sys/mounts?type=transit")
    tab.fill("Path", name)
    tab.fill("Max lease TTL", "2h")
    cli, _, rule = copy_as(tab)
    run(cli, api.create_token(rule))
    assert api.read(f"sys/mounts/{name}/tune")["max_lease_ttl"] == 7200
    tab.go("sys/policies/acl/?view=edit")
    tab.fill("Name", name)
    tab.fill("Rules", text)
    cli, _, rule = copy_as(tab)
    run(cli, api.create_token(rule))
    assert api.read(f"sys/policies/acl/{name}")["policy"] == text
