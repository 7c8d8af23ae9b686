"""Each snippet of "Use this secret" gives its program the stored values, whatever the path and the keys are."""

import json
import os
import shlex
import subprocess
import sys
from urllib.parse import quote

import pytest
import yaml
from playwright.sync_api import expect
from support.harness.clients.ui_commands import run_command
from support.samples.template_corpus import Case
from support.servers.conda import find_program
from support.servers.server import BINARY, create_offline_environment
from support.servers.terraform import Terraform
from support.suites.template_runs import run_agent

SHELL_TEMPLATE = "Agent template for a shell"
NAME = 'data/it\'s a+b?c#d%41 "é" $${x} %{y} {{z}}, \\ '
TEXTS = {
    "password": "pa$$ word#1",
    "quotes": "'; touch injected; '$(touch injected)`touch injected`\" \\",
    "lines": "x\ntouch injected\r\n\n",
    "markup": "<&> é\u2028{{ . }}",
    "empty": "",
    "nothing": "null",
}
PORTABLE = TEXTS | {"number": 12345678901234567891, "flag": False, "unset": None, "nested": {"a": ["it's <b>", 1]}}
VARIABLES = TEXTS | {"number": "12345678901234567891", "flag": "false", "unset": "", "nested": '{"a":["it\'s <b>",1]}'}
FIRST_KEY = '"}}$${x}%{y}\\'
"""The snippets of Python and Terraform read one key, and the server sorts this one first."""
UNPORTABLE = {
    FIRST_KEY: "first-value",
    "a;touch injected": "1",
    "a,b=c": "2",
    "LD_PRELOAD": "injected.so",
    "PS4": "$(touch injected)",
    "binary": "a\0b",
    "api-key": "with a hyphen",
    "db.host": "with a dot",
    "db_host": "with an underscore",
}
PRINT_ENVIRONMENT = f"{shlex.quote(sys.executable)} -c 'import json, os; print(json.dumps(dict(os.environ)))'"
PROVIDERS = 'terraform {\n  required_providers {\n    vault = { source = "hashicorp/vault" }\n  }\n}\n'


@pytest.fixture(params=["kv-v1", "kv-v2"])
def read_snippets(request, tab, api):
    """Store a secret, and return its snippets by their labels. The dialog stays open."""

    def read(data, name=NAME):
        mount = api.mount(request.param)
        path, body = (f"data/{name}", {"data": data}) if request.param == "kv-v2" else (name, data)
        api.write(f"{mount}/{quote(path)}", **body)
        tab.go(f"{mount}/{quote(name)}")
        tab.click("Use this secret")
        choice = tab.page.get_by_label("Read it with")
        expect(choice).to_be_visible()
        snippets = {}
        for label in choice.locator("option").all_inner_texts():
            choice.select_option(label=label)
            expect(tab.page.get_by_role("heading", name=label)).to_be_visible()
            snippets[label] = tab.page.locator("dialog pre").first.text_content()
        assert not [value for value in ("first-value", "word#1") if value in str(snippets)]
        return snippets

    return read


@pytest.fixture
def render(server, tmp_path):
    """Render a template with an agent into the file `rendered`, and return its text."""

    def run(template, binary=BINARY):
        result = run_agent(binary, server, [Case("rendered", template)])
        assert (result.exit_code, result.error) == (0, "")
        (tmp_path / "rendered").write_bytes(result.files["out/rendered"].contents)
        return (tmp_path / "rendered").read_text()

    return run


def read_variables(api, directory, command):
    """Return the variables that `command` adds to the environment of `./app`."""
    (directory / "app").write_text(f"#!/bin/sh\nexec {PRINT_ENVIRONMENT}\n")
    (directory / "app").chmod(0o700)
    before, after = (json.loads(run_command(api, directory, f"cd {directory}\n{each}")) for each in ("./app", command))
    assert not (directory / "injected").exists()
    return {name: value for name, value in after.items() if name not in before}


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_shell_reads_the_stored_values_from_the_rendered_template(tab, api, read_snippets, render, tmp_path, shell):
    render(read_snippets(PORTABLE | UNPORTABLE | {"UID": "7"})[SHELL_TEMPLATE])
    variables = read_variables(api, tmp_path, f"{shell} -ec '. ./rendered; unset SHLVL; ./app'")
    expected = VARIABLES | {"api_key": "with a hyphen", "db_host": "with an underscore"}
    assert {name: value for name, value in variables.items() if name not in {"_", "SHLVL"}} == expected
    tab.page.get_by_label("Read it with").select_option(label=SHELL_TEMPLATE)
    expect(tab.page.locator("dialog .notice", has_text="This omits")).to_contain_text('"LD_PRELOAD"')


def test_run_command_passes_the_portable_keys_and_excludes_the_others(api, read_snippets, tmp_path):
    command = read_snippets(PORTABLE | UNPORTABLE | {"": "3"})["strongroom run"]
    assert read_variables(api, tmp_path, command) == VARIABLES | {"db_host": "with an underscore"}


def test_json_template_and_python_read_keys_that_no_variable_can_have(api, read_snippets, render):
    data = UNPORTABLE | {"escape\x1b\n": "1"}
    snippets = read_snippets(data)
    assert "strongroom run" not in snippets
    assert json.loads(render(snippets["Agent template for JSON"])) == data
    program = snippets["Python with hvac"] + "\nprint(value)"
    environment = {**os.environ, "VAULT_TOKEN": api.token}
    assert subprocess.check_output([sys.executable, "-c", program], env=environment) == b"first-value\n"


@pytest.mark.parametrize(("data", "label"), [(PORTABLE, SHELL_TEMPLATE), (UNPORTABLE, "Agent template for JSON")])
def test_annotations_have_valid_names_and_a_template_with_every_key(read_snippets, data, label):
    snippets = read_snippets(data, NAME + "long-" * 12)
    annotations = yaml.safe_load(snippets["Kubernetes annotations"])
    names = [name.removeprefix("vault.hashicorp.com/") for name in annotations]
    assert all(len(name) <= 63 and name[-1].isalnum() for name in names)
    assert [text for name, text in annotations.items() if "-template-" in name] == [snippets[label]]


@pytest.mark.timeout(600)
def test_vault_agent_of_the_kubernetes_injector_renders_the_stored_values(api, read_snippets, render, tmp_path):
    snippets = read_snippets(PORTABLE)
    vault = find_program("vault", "vault")
    assert json.loads(render(snippets["Agent template for JSON"], vault)) == PORTABLE
    render(snippets[SHELL_TEMPLATE], vault)
    assert read_variables(api, tmp_path, ". ./rendered; ./app") == VARIABLES


@pytest.mark.timeout(600)
def test_terraform_reads_the_value(api, read_snippets, tmp_path):
    output = 'output "value" {\n  value = nonsensitive(local.value)\n}\n'
    (tmp_path / "main.tf").write_text(f"{PROVIDERS}{read_snippets(UNPORTABLE)['Terraform']}\n{output}")
    with create_offline_environment() as environment:
        terraform = Terraform.initialize(tmp_path, {**environment, "VAULT_ADDR": api.address, "VAULT_TOKEN": api.token})
        terraform.apply()
        assert terraform.run("output", "-raw", "value") == "first-value"
