"""Each remedy can be carried out: its commands exist, and it names the permissions that they need."""

import io
import re
import shlex
from pathlib import Path

import pytest
from support.fakes.vault import running_fake
from support.harness.manual import PROJECT

from strongroom_node.cli.flags import parse_flags
from strongroom_node.cli.lookup import find_command, load_command
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.problems import commands
from strongroom_node.problems.declared import TYPES_BY_CODE, backups, database, nodes
from strongroom_node.problems.recurring import DELETION_REMEDIES, RECURRING_ERROR
from strongroom_node.runtime.problems.seal_status import explain_seal

pytestmark = pytest.mark.pinned_table

UI_SOURCE = (PROJECT / "node/strongroom_node/ui/pages/problems/monitor.js").read_text()
REMEDIES = {code: each.remedy for code, each in TYPES_BY_CODE.items()}
REMEDIES |= {
    RECURRING_ERROR.code: RECURRING_ERROR.remedy,
    **{f"deleted {kind}": remedy for kind, remedy in DELETION_REMEDIES.items()},
    "rejected writes": database.REJECTED_WRITES_REMEDY,
    "removed node": nodes.REJOIN_REMEDY,
    "sealed on request": explain_seal({"seal_reason": ""}).remedy,
    "database outage": database.OUTAGE_REMEDY,
    "scheduled backup": backups.SCHEDULED_BACKUP_REMEDY,
    "seal migration": explain_seal({"migration": True}).remedy,
    "failing seal": explain_seal({"seal_unavailable": {"reason": ""}}).remedy,
}
REMEDIES["web UI"] = re.search(r"(?s)\bremedy: (.*?)\brunbook:", UI_SOURCE)[1]

WITHOUT_COMMAND = {
    # The repair is to a disk, a machine or the network.
    *("disk_hung", "disk_full", "disk_low", "disk_filling", "node_slow"),
    *("store_repaired",),
    # The repair is to another program, or to its files.
    *("log_blocked", "audit_device_failing", "audit_undelivered"),
    *("database_full", "database_split", "database_log_repaired", "database_entries_restored"),
    "database_former_primary",
    # It ends by itself.
    "site_unconfirmed",
}
HOST_PROGRAMS = "systemctl|journalctl|timedatectl|chown|ss"
WITHOUT_TOKEN = {"operator init", "operator unseal", "operator migrate", "status"}
CLI_COMMAND = re.compile(r'"strongroom ([^"]+)"(?: \(needs ([^)]+)\))?')


@pytest.fixture(scope="module")
def server():
    with running_fake() as fake:
        yield fake


def run_cli(command, environment):
    """Return the exit code and the output."""
    output = io.StringIO()
    code = run(command, environment, Streams(io.BytesIO(), output, output), "strongroom")
    return code, output.getvalue()


def parse_permissions(text):
    """Return the capabilities by path of a text such as `read and sudo on a; list on b`."""
    pairs = (each.split(" on ") for each in text.split("; "))
    return {path: set(re.split(", | and ", capabilities)) for capabilities, path in pairs}


def list_cli_commands():
    found = {match for remedy in REMEDIES.values() for match in CLI_COMMAND.findall(remedy)}
    return sorted(found - {*CLI_COMMAND.findall(commands.ISSUE_INTERMEDIATE)})  # it has its own test


@pytest.mark.parametrize("code", REMEDIES)
def test_remedy_quotes_a_command_instead_of_referring_to_an_administrator(code):
    remedy = REMEDIES[code]
    assert "administrator" not in remedy
    assert code in WITHOUT_COMMAND or re.search(rf'"(strongroom|{HOST_PROGRAMS}) ', remedy)
    assert not re.findall(rf'"(?:{HOST_PROGRAMS}) [^"]+"(?! as root)', remedy)


def test_each_text_that_a_remedy_searches_the_log_for_is_logged():
    searches = {text.strip("'") for remedy in REMEDIES.values() for text in re.findall(r' -g ([^"]+)"', remedy)}
    files = (*PROJECT.glob("node/**/*.py"), *PROJECT.glob("cluster/**/*.py"))
    source = "".join(file.read_text() for file in files if "problems" not in file.parts)
    assert searches
    assert [text for text in searches if f'"{text}' not in source] == []


@pytest.mark.parametrize(("command", "permissions"), list_cli_commands())
def test_named_permissions_are_those_that_the_command_requires(command, permissions, server, tmp_path, monkeypatch):
    match = find_command(shlex.split(command))
    if match.name in WITHOUT_TOKEN:
        parsed = parse_flags(load_command(match.node).list_flags(), match.remaining_words, {})
        assert (parsed.arguments, permissions or "no token") == ([], "no token")
        return
    monkeypatch.chdir(tmp_path)
    Path("FILE").write_text("# a policy")
    arguments = [word.replace("NODE_ADDRESS", server.address) for word in match.remaining_words]
    environment = {"HOME": str(tmp_path), "VAULT_ADDR": server.address, "VAULT_TOKEN": "hvs.test"}
    code, output = run_cli([*match.name.split(), "-output-policy", *arguments], environment)
    stanzas = re.findall(r'path "(.+)" \{\n  capabilities = \[(.+)\]', output)
    required = {path: set(re.findall(r"\w+", capabilities)) for path, capabilities in stanzas}
    assert (code, bool(required)) == (0, True), output
    assert permissions, f"name the permissions: {required}"
    assert parse_permissions(permissions) == required


@pytest.mark.integration
def test_named_permissions_suffice_to_issue_an_intermediate(dev_server, tmp_path):
    """The command sends several requests, of which `-output-policy` shows only the first."""
    text = commands.ISSUE_INTERMEDIATE.replace("PARENT", "remedy-root").replace("MOUNT", "remedy-pki")
    command, permissions = CLI_COMMAND.fullmatch(text.replace("TTL", "1h")).groups()
    stanzas = (
        f'path "{path}" {{ capabilities = {list(capabilities)} }}\n'.replace("'", '"')
        for path, capabilities in parse_permissions(permissions).items()
    )
    (tmp_path / "policy.hcl").write_text("".join(stanzas))
    environment = {"HOME": str(tmp_path), "VAULT_ADDR": dev_server.address, "VAULT_TOKEN": dev_server.token}
    for step in (
        "secrets enable -path=remedy-root pki",
        "secrets enable -path=remedy-pki pki",
        "write remedy-root/root/generate/internal common_name=Root key_type=ec ttl=9h",
        f"policy write remedy {tmp_path}/policy.hcl",
        "token create -field=token -policy=remedy -no-default-policy",
    ):
        code, output = run_cli(shlex.split(step), environment)
        assert code == 0, output
    code, output = run_cli(shlex.split(command), environment | {"VAULT_TOKEN": output.strip()})
    assert code == 0, output
