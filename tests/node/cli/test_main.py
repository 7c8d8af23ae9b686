"""The CLI's entry point: command lookup, help, exit codes and startup imports."""

import re
import subprocess
import sys

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.command import Command, CommandEntry, CommandGroup
from strongroom_node.cli.help import format_command_help
from strongroom_node.cli.lookup import LEGACY_COMMANDS, find_command, load_command
from strongroom_node.cli.tree import COMMANDS, CommandNode

HEAVY = {"aiohttp", "cryptography", "pysyncobj", "yaml", "msgspec", "structlog", "lmdb", "click", "argparse"}
HEAVY |= {"asyncio", "pathlib", "subprocess", "urllib.request", "inspect", "dataclasses", "tempfile", "difflib"}


def list_leaf_commands(nodes: dict[str, CommandNode], prefix: str = "") -> list[tuple[str, CommandEntry]]:
    commands: list[tuple[str, CommandEntry]] = []
    for name, node in nodes.items():
        commands += list_leaf_commands(node.children, f"{prefix}{name} ")
        if not isinstance(node, CommandGroup):
            commands.append((prefix + name, node))
    return commands


LEAVES = list_leaf_commands(COMMANDS)


@pytest.mark.parametrize(("name", "entry"), LEAVES, ids=[name for name, _ in LEAVES])
def test_every_command_loads_and_has_help(name: str, entry: CommandEntry) -> None:
    command = load_command(entry)
    assert isinstance(command, Command)
    flags = command.list_flags()
    names = [word for flag in flags for word in (flag.name, *flag.aliases)]
    assert len(names) == len(set(names))
    text = format_command_help("vault", name, command, flags)
    assert text.startswith(f"Usage: vault {name}")
    for line in text.splitlines():
        assert len(line) <= 120
    for flag in flags:
        assert flag.is_hidden or f"  -{flag.name}" in text
        assert not flag.choices or not flag.default or flag.default in flag.choices


def test_legacy_names_resolve_to_commands() -> None:
    for old, new in LEGACY_COMMANDS.items():
        match = find_command([old])
        assert isinstance(match.node, CommandEntry)
        assert (match.name, match.legacy_name) == (new, old)


def test_legacy_command_name_runs_with_a_deprecation_warning(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/seal", status=204)
    outcome = strongroom("seal")
    assert outcome.out == "Success! Vault is sealed.\n"
    assert 'WARNING! "vault seal" is deprecated. Please use "vault operator seal" instead.' in outcome.err


def test_auth_command_with_a_token_is_an_alias_of_login(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "auth/token/lookup-self", {"data": {"id": "hvs.new", "policies": ["root"], "ttl": 0}})
    outcome = strongroom("auth", "hvs.new", VAULT_TOKEN="")
    assert outcome.code == 0
    assert 'WARNING! "vault auth" is deprecated. Please use "vault login" instead.' in outcome.err
    assert vault.requests[0].headers["X-Vault-Token"] == "hvs.new"


@pytest.mark.parametrize("words", [["auth"], ["auth", "-h"], ["auth", "list", "-h"], ["auth", "a", "b"]])
def test_auth_without_a_token_argument_sends_no_login_request(strongroom, vault: FakeVault, words: list[str]) -> None:
    strongroom(*words)
    assert vault.requests == []


@pytest.mark.parametrize("word", ["-h", "-help", "--help"])
def test_help_flag_prints_the_usage_and_succeeds(strongroom, word: str) -> None:
    assert strongroom(word).out.startswith("Usage: vault <command> [args]")
    assert strongroom("kv", word).out.startswith("Usage: vault kv <subcommand>")
    assert strongroom("kv", "get", word).out.startswith("Usage: vault kv get [options] KEY")
    assert strongroom("kv", "get", "a", word).code == 0


def test_overview_says_what_the_program_is_and_how_to_start(strongroom) -> None:
    introduction = strongroom(program="strongroom").err.partition("Common commands:")[0]
    assert re.search(r'(?s)stores secrets.*"strongroom server -dev".*/ui/manual/', introduction)


def test_help_lists_the_options_of_the_command_first(strongroom) -> None:
    lines = strongroom("replication", "link", "-h").out.splitlines()
    assert [line for line in lines if line.endswith(" Options:")] == [
        "Command Options:",
        "Output Options:",
        "HTTP Options:",
    ]


def test_help_flag_after_a_double_dash_is_an_argument(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "-h", {"data": {"a": "b"}})
    assert strongroom("read", "-field=a", "--", "-h").out == "b"


def test_unknown_command_suggests_similar_ones(strongroom) -> None:
    outcome = strongroom("staus")
    assert (outcome.code, outcome.out) == (127, "")
    assert outcome.err.startswith('Unknown command "staus". Did you mean status or trash?\n\nUsage: vault <command>')
    outcome = strongroom("kv", "gett")
    assert (outcome.code, outcome.out) == (1, "")
    assert 'Unknown command "gett". Did you mean get?' in outcome.err
    assert strongroom().code == 127
    assert strongroom("kv").code == 1
    assert strongroom("operator", "raft").code == 1


@pytest.mark.parametrize("word", ["-v", "-version", "--version", "version"])
def test_version_prints_one_line(strongroom, word: str) -> None:
    outcome = strongroom(word)
    assert outcome.code == 0
    assert outcome.out.startswith("Vault v1.21.0 (strongroom ")
    assert outcome.out.count("\n") == 1


@pytest.mark.parametrize("words", [[], ["kv"], ["kv", "get"]])
def test_help_as_a_command_prints_the_usage(strongroom, words: list[str]) -> None:
    outcome = strongroom("help", *words)
    assert (outcome.code, outcome.out) == (0, strongroom(*words, "-h").out)


@pytest.mark.parametrize(("names", "flag"), [([], "-autocomplete-install"), (["policy", "delete"], "--")])
def test_help_never_runs_the_command(strongroom, names: list[str], flag: str) -> None:
    outcome = strongroom("help", *names, flag)
    assert (outcome.code, outcome.out) == (0, strongroom(*names, "-h").out)


def test_flags_before_the_command_are_rejected(strongroom) -> None:
    assert strongroom("-address=x", "status").code == 1


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["read"], "Not enough arguments (expected 1, got 0)\nUsage: vault read [options] PATH [K=V...]"),
        (["operator", "drill"], "Not enough arguments (expected 1, got 0)\nUsage: vault operator drill [options] KIND"),
        (["kv", "put"], "Not enough arguments (expected >1, got 0)\nUsage: vault kv put [options] KEY [DATA]"),
        (["status", "x"], "Too many arguments (expected 0, got 1)\nUsage: vault status [options]"),
        (
            ["token", "capabilities", "a", "b", "c"],
            "Too many arguments (expected 1-2, got 3)\nUsage: vault token capabilities [options] [TOKEN | ACCESSOR] PATH",
        ),
        (["read", "-nope", "x"], "flag provided but not defined: -nope"),
        (["read", "-format=xml", "x"], "Invalid output format: xml (valid formats: table, json, yaml, pretty, raw)"),
        (["write", "x"], "Must supply data or use -force"),
        (["secrets", "disable", "-format=json", "x"], "flag provided but not defined: -format"),
    ],
)
def test_usage_error_exits_with_1_and_sends_no_request(
    strongroom, vault: FakeVault, words: list[str], message: str
) -> None:
    outcome = strongroom(*words)
    assert (outcome.code, outcome.out, outcome.err) == (1, "", message + "\n")
    assert vault.requests == []


def test_key_that_starts_with_a_dash_is_sent_only_after_a_double_dash(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "x", status=204)
    outcome = strongroom("write", "-f", "x", "-wrap_ttl=60s")
    assert (outcome.code, outcome.out, vault.requests) == (1, "", [])
    assert "Did you mean -wrap-ttl?" in outcome.err
    assert strongroom("write", "x", "a=b", "--", "-c=d").err == ""
    assert vault.requests[0].json == {"a": "b", "-c": "d"}


def test_token_is_not_printed_in_errors_curl_strings_or_policy_output(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x", {"errors": ["permission denied"]}, status=403)
    for words in (["read", "x"], ["read", "-output-curl-string", "x"], ["read", "-output-policy", "x"]):
        outcome = strongroom(*words, VAULT_TOKEN="hvs.verysecret")
        assert "verysecret" not in outcome.out + outcome.err


def list_imported_modules(code: str) -> set[str]:
    program = f"import sys\n{code}\nprint(chr(10).join(sys.modules))"
    process = subprocess.run([sys.executable, "-I", "-c", program], capture_output=True, text=True, check=True)
    return set(process.stdout.split())


@pytest.mark.integration
def test_startup_imports_no_heavy_modules() -> None:
    """Startup must take under 100 ms. Imports determine that time and, unlike it, do not depend on the machine."""
    names = list_imported_modules(
        "from strongroom_node.cli.lookup import find_command, load_command\n"
        "import strongroom_node.cli.main\n"
        "load_command(find_command(['status']).node)",
    )
    assert not names & HEAVY
    own_modules = {name for name in names if name.startswith("strongroom")}
    assert not {name for name in own_modules if not name.startswith(("strongroom_node.cli", "strongroom_client"))} - {
        "strongroom_node",
        "strongroom_node.config",
        "strongroom_node.config.token_helper",
    }
    assert len(own_modules) < 38
    assert len(names - list_imported_modules("import http.client, json")) < 60


def test_unknown_command_suggests_subcommands_of_that_name(strongroom) -> None:
    assert 'Unknown command "get". Did you mean kv get?' in strongroom("get").err
    assert "Did you mean audit enable or auth enable or secrets enable?" in strongroom("enable").err
    assert re.search("agent +Start an agent", strongroom("-h").out)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("redirections", "code", "out", "err"),
    [
        ("<&-", 0, "Vault v", ""),
        (">&-", 0, "", ""),
        ("2>&-", 0, "Vault v", ""),
        ("2>/dev/full", 0, "Vault v", ""),
        (">/dev/full", 1, "", "Error writing the output: no space left on device\n"),
    ],
)
def test_closed_or_full_streams_cause_no_traceback(redirections: str, code: int, out: str, err: str) -> None:
    command = ["sh", "-c", f'"$0" -m strongroom_node version {redirections}', sys.executable]
    process = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (process.returncode, process.stdout[:7], process.stderr) == (code, out, err)
