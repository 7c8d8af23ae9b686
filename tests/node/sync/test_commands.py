"""The `sync` commands against a node and a fake cloud."""

import pytest
from support.harness.clients.in_process_cli import run_command
from support.harness.edge import build_listener
from support.servers.server import free_port

from strongroom_node.cli.commands import sync_destinations
from strongroom_node.sync.destination_types import DESTINATION_TYPES
from strongroom_node.system.sync import task

pytestmark = pytest.mark.integration
MAIN = "azure-kv/main"


@pytest.fixture
def kind():
    return "azure-kv"


@pytest.fixture
async def cli(node, tmp_path):
    port = free_port()
    listener = build_listener(node.core, port=port)
    await listener.start()
    environment = {"HOME": str(tmp_path), "VAULT_ADDR": f"http://127.0.0.1:{port}", "VAULT_TOKEN": "root"}
    yield lambda line, stdin=b"", group="sync", **variables: run_command(
        f"{group} {line}", environment | variables, stdin
    )
    await listener.drain(0)


def test_cli_lists_the_same_destination_types_and_credential_fields_as_the_server():
    secret_fields = {name for kind in DESTINATION_TYPES.values() for name, field in kind.fields.items() if field.secret}
    assert secret_fields - {"access_key_id"} == sync_destinations.CREDENTIAL_FIELDS
    assert tuple(DESTINATION_TYPES) == sync_destinations.TYPES


async def test_destination_write_reads_the_credential_from_stdin_not_argv_and_works_in_a_namespace(cli, node, store):
    await node.request("update", "sys/namespaces/team")
    secret = store.settings["client_secret"]
    settings = " ".join(f"{key}={value}" for key, value in store.settings.items() if key != "client_secret")
    write = f"destination write -ns=team -tag=team=shop {MAIN} {settings} client_secret="
    inline = await cli(write + secret)
    assert (inline.code, "process list" in inline.err, secret in inline.err) == (1, True, False)
    assert "is empty" in (await cli(write + "-")).err
    assert (await cli("destination list -ns=team -format=json")).json == []
    assert (await cli(write + "-", f"{secret}\n".encode())).code == 0
    stored = node.core.namespaces.open((await node.request("read", "sys/namespaces/team")).data["id"]).components.sync
    assert stored.get_destination(MAIN).settings == store.settings
    shown = (await cli(f"destination read -ns=team {MAIN}")).out
    assert ("team=shop" in shown, secret in shown) == (True, False)
    assert (await cli("destination list -ns=team -format=json")).json == [MAIN]
    assert "does not exist" in (await cli(f"destination read {MAIN}")).err
    assert "TYPE/NAME" in (await cli("destination read ../config")).err


async def test_plan_of_a_move_warns_of_the_deleted_copy_and_its_advice_syncs_the_new_path(cli, synced, store):
    assert "sync" not in (await cli("copy kv/app kv/web", group="kv")).out
    moved = await cli("move -yes kv/app kv/web", group="kv")
    assert "will delete the cloud copies of 1 secret" in moved.out
    advice = moved.out.split('"')[1].partition(" sync ")[2]
    assert (await cli(advice.replace("DESTINATION", MAIN).replace("PATH", "kv/web"))).code == 0
    await synced.settle()
    assert list(store.read_values()) == ["web"]


async def test_many_secrets_are_added_together_and_reported_in_order(cli, sync, store):
    names = [f"s{number:02}" for number in range(24)]
    for name in names:
        await sync.write(name, n=1)
    arguments = [f"kv/{name}" for name in (*names[:20], "missing", *names[20:])]
    added = await cli(f"add -format=json {MAIN} {' '.join(arguments)}")
    assert (added.code, "kv/missing does not exist" in added.err) == (2, True)
    assert [entry["secret_name"] for entry in added.json] == sorted(store.read_values()) == names


async def test_secrets_are_added_shown_and_removed_and_one_failure_does_not_stop_the_others(cli, sync, store):
    for name in ("app", "db"):
        await sync.write(name, n=1)
    added = await cli(f"add {MAIN} kv/app kv/missing kv/db")
    assert (added.code, added.out.count("SYNCED"), "kv/missing does not exist" in added.err) == (2, 2, True)
    assert [one["secret_name"] for one in (await cli("status -secret=kv/db -format=json")).json] == ["db"]
    assert (await cli(f"remove {MAIN} kv/db")).code == 2
    assert sorted(store.read_values()) == ["app", "db"]
    assert (await cli(f"remove -yes -mount=kv {MAIN} db")).code == 0
    assert "is not synced" in (await cli(f"remove -yes {MAIN} kv/db")).err
    assert (await cli("pause")).code == 0
    assert "sync is disabled" in (await cli(f"add {MAIN} kv/db")).err
    store.cloud.is_down = True
    assert (await cli("resume")).code == 0
    await sync.settle()
    status = await cli("status")
    assert (status.code, "EXTERNAL_SERVICE_ERROR" in status.out, "unreachable" in status.err) == (2, True, True)


@pytest.mark.parametrize(("flag", "copies"), [("-purge", []), ("-keep-copies", ["app"])])
async def test_destination_with_secrets_is_deleted_only_with_a_choice_to_keep_or_purge_the_remote_secrets(
    cli, synced, store, monkeypatch, flag, copies
):
    monkeypatch.setattr(task, "RESPONSE_WAIT_SECONDS", 0)
    monkeypatch.setattr(sync_destinations, "POLL_INTERVAL_SECONDS", 0.01)
    assert "-purge" in (await cli(f"destination delete -yes {MAIN}")).err
    assert (await cli(f"destination delete {flag} {MAIN}")).code == 2
    assert await synced.settle() == ["SYNCED"]
    assert (await cli(f"destination delete {flag} -yes {MAIN}")).code == 0
    assert (list(store.read_values()), (await cli("destination list -format=json")).json) == (copies, [])
