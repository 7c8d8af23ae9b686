"""The commands and rules that "Copy as" offers really work, and contain no token or secret."""

import json
from functools import partial

import pytest
from support.harness.clients.browser import limit_cases, unique
from support.harness.clients.ui_commands import copy_as, run_command
from support.samples.ui.examples import MARKED_SECRET

# A route, and a text that both the page and the commands must show.
READS = {
    "sys/mounts/": "Encryption for applications",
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
    "sys/certificates": "shop.example.com",
    "sys/explain?path=secret/data/team/db&operation=read": "root",
    "sys/search?text=team stripe": "secret/team/stripe",
}
READ_PAGE = """document.querySelector("main").innerText +
  [...document.querySelectorAll("main textarea")].map(({ value }) => value)"""


@pytest.fixture
def run(api, tmp_path):
    return partial(run_command, api, tmp_path)


@pytest.mark.parametrize("route", limit_cases(READS, 3))
def test_copied_commands_return_what_the_page_shows(tab, api, run, route):
    tab.go(route)
    assert READS[route] in tab.page.evaluate(READ_PAGE)
    cli, curl, rule = copy_as(tab)
    # These results depend on all of a token's rules.
    token = (
        api.token
        if route == "sys/mounts/" or route.startswith(("sys/explain", "sys/search"))
        else api.create_token(rule)
    )
    assert READS[route] in run(cli, token)
    assert READS[route] in run(curl, token)


def test_form_is_copied_as_a_command_with_the_entered_values(tab, api, run):
    tab.go("pki/issue/web")
    tab.fill("Common name", "typed.example.com")
    tab.fill("TTL", "90m")
    cli, curl, rule = copy_as(tab)
    token = api.create_token(rule)
    for command in (cli, curl):
        data = json.loads(run(command, token))["data"]
        assert data["expiration"] - data["not_before"] == pytest.approx(5430, abs=1)


def test_copied_command_omits_the_secret_and_reads_it_from_standard_input(tab, api, run):
    mount = api.mount("kv-v2")
    tab.go(f"{mount}/it's here?view=edit")
    tab.fill("Key 1", "password")
    tab.fill("Value 1", MARKED_SECRET)
    cli, curl, rule = copy_as(tab)
    run(cli, api.create_token(rule), stdin="from stdin")
    assert api.read(f"{mount}/data/it's%20here")["data"] == {"password": "from stdin"}
    run(curl.replace('"cas": 0', '"cas": 1'))
    assert api.read(f"{mount}/data/it's%20here")["data"] == {"password": "<password>"}


def test_policy_and_mount_editors_are_copied_as_commands(tab, api, run):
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


@pytest.mark.parametrize(
    ("route", "ending"),
    [
        ("sys/leases/owners/-address=x", "lease owners -- -address=x"),
        ("sys/policies/acl/-address=x", "policy read -- -address=x"),
        ("sys/explain?path=-address=x", "policy explain read -- -address=x"),
        ("sys/search?text=-address=x", "kv find -- -address=x"),
        ("sys/explain?path=%03id%0D%1B[201~", "policy explain read '\ufffdid\ufffd\ufffd[201~'"),
    ],
)
def test_crafted_url_cannot_inject_a_flag_or_a_control_character_into_a_copied_command(tab, route, ending):
    tab.allow("status of 400")
    tab.go(route)
    assert copy_as(tab)[0] == f"strongroom {ending}"


def test_crafted_url_cannot_inject_shell_syntax_into_the_command_shown_for_an_empty_list(tab):
    tab.go("auth/approle/role/$(id)/secret-id/")
    assert tab.page.inner_text("main pre") == "strongroom path-help 'auth/approle/role/$(id)/secret-id'"
