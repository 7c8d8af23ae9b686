"""The `replication` commands, and the runbooks that use them, against two sites."""

import re

import pytest
from support.harness.clients.in_process_cli import run_command
from support.harness.manual import PROJECT

from strongroom_node.cli.commands import replication_site
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sites import roles

pytestmark = pytest.mark.integration


@pytest.fixture
def cli(pair, tmp_path, monkeypatch):
    """Run a command with the token of `east`, which is also the default address."""
    monkeypatch.setattr(replication_site, "POLL_INTERVAL_SECONDS", 0.01)

    async def run_line(line, **variables):
        line = line.replace("$EAST", pair.east.address).replace("$WEST", pair.west.address)
        environment = {"HOME": str(tmp_path), "VAULT_ADDR": pair.east.address, "VAULT_TOKEN": pair.east.token}
        return await run_command(line, environment | variables)

    return run_line


def read_runbook(section):
    """Return the commands of a section of the failover runbook. These sites have no TLS."""
    text = (PROJECT / "docs/operations/site-failover.md").read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
    return [
        re.sub(r" -primary-ca-file=\S+", "", line) for line in re.findall(r"^ *strongroom (.*)$", text, re.MULTILINE)
    ]


async def test_failover_and_failback_runbooks_work_with_a_token_created_before_the_outage(pair, cli):
    east, west = pair.east, pair.west
    rules = 'path "sys/replication/dr/*" { capabilities = ["read", "update", "sudo"] }'
    await east.request("update", "sys/policies/acl/failover", policy=rules)
    token = (await east.request("update", "auth/token/create", policies=["failover"])).auth.client_token

    async def follow(lines):
        results = [await cli(line, VAULT_TOKEN=token, VAULT_NAMESPACE="team", VAULT_WRAP_TTL="1m") for line in lines]
        assert {result.code for result in results} == {0}, results
        return "".join(result.out + result.err for result in results)

    await pair.link()
    await pair.partition()
    await east.request("update", "kv/data/lost", data={"a": "b"})
    assert "WARNING! Writes after 20" in await follow(read_runbook("Disaster"))
    pair.is_partitioned = False
    output = await follow(read_runbook("Failback"))
    assert re.search(r"kv/lost +written", output)
    assert "former data is in the snapshot" in output
    [switchover] = read_runbook("Switchover")
    exchanged = switchover.replace("-address=$EAST -secondary=$WEST", "-address=$WEST -secondary=$EAST")
    assert "No write was lost" in await follow([exchanged])
    assert (east.phase, west.phase) == ("running", "stream-wals")


async def test_dr_runbooks_need_no_token_if_generate_operation_token_allows_unauthenticated_access(pair, cli):
    east, west = pair.east, pair.west

    async def generate_operation_token(site):
        start, submit, decode = (line.replace("$WEST", site.address) for line in read_runbook("Without a token"))
        site.core.seal_manager.access.configure(["generate-root"])
        assert "403" in (await cli(start, VAULT_TOKEN="hvs.expired")).err
        site.core.seal_manager.access.configure(["generate-operation-token"])
        attempt = (await cli(f"{start} -format=json", VAULT_TOKEN="hvs.expired")).json
        done = (await cli(f"{submit} -format=json -nonce={attempt['nonce']} -- {site.share}", VAULT_TOKEN="")).json
        site.core.seal_manager.access.configure([])
        decode = decode.replace("OTP", attempt["otp"]).replace("ENCODED_TOKEN", done["encoded_token"])
        return (await cli(decode)).out.strip()

    await pair.link()
    await pair.partition()
    west.core.replication.context.caught_up_at -= 3600
    token = await generate_operation_token(west)
    for line in read_runbook("Disaster"):
        assert (result := await cli(line, VAULT_TOKEN=token)).code == 0, result
    pair.is_partitioned = False
    new_token = (await west.request("update", "auth/token/create", policies=["root"])).auth.client_token
    wait_until_fenced, *lines = read_runbook("Failback")
    assert (await cli(wait_until_fenced, VAULT_TOKEN=new_token)).code == 0
    token = await generate_operation_token(east)
    for line in lines:
        assert (result := await cli(line, VAULT_TOKEN=new_token, VAULT_SECONDARY_TOKEN=token)).code == 0, result
    assert (east.phase, west.phase) == ("stream-wals", "running")


async def test_link_command_needs_confirmation_and_a_token_and_frees_the_secondary_id_after_a_rejection(pair, cli):
    link, own_token = "replication link -secondary=$WEST west", {"VAULT_SECONDARY_TOKEN": pair.west.token}
    plan = await cli(f"{link} -format=json", **own_token)
    assert (plan.code, plan.json["applied"], len(plan.json["plan"])) == (2, False, 3)
    assert "Set VAULT_SECONDARY_TOKEN" in (await cli(f"{link} -yes")).err
    assert (await cli("replication status -field=mode")).out == "disabled"
    await pair.west.request("update", "sys/mounts/precious", type="kv")
    rejected = await cli(f"{link} -yes", **own_token)
    assert (rejected.code, "precious" in rejected.err, "add -force" in rejected.err) == (2, True, True)
    linked = await cli(f"{link} -yes -force -format=json", **own_token)
    assert (linked.code, linked.json["state"], linked.json["copies"]) == (0, "stream-wals", 1)
    assert re.search(r"\nwest +http://\S+ +connected", (await cli("replication status")).out)

    assert "Its secondaries: west" in (await cli("replication unlink -yes north")).err
    assert (await cli("replication unlink -yes west")).code == 0
    assert (await cli(f"{link} -yes -format=json")).json["copies"] == 1
    assert (await cli("replication config -address=$WEST -serve-reads -max-staleness=1m")).code == 0
    config = await cli("replication config -address=$WEST -format=json")
    assert config.json == {"serve_reads": True, "max_staleness": 60}
    assert (await cli("replication disable -address=$WEST -yes")).code == 0
    assert pair.west.phase == "disabled"


async def test_switchover_is_resumable_and_demotes_the_primary_only_if_the_secondary_can_take_over(
    pair, cli, monkeypatch
):
    switchover = "replication switchover -secondary=$WEST"
    assert "is not the primary" in (await cli(f"{switchover} -yes")).err
    await pair.link()
    for line, variables, message in (
        ("replication switchover -yes", {}, "-secondary is required"),
        ("replication switchover -secondary=$EAST/ -yes", {}, "are the same"),
        ("replication switchover -address=$WEST -secondary=$EAST -yes", {}, "is not the primary"),
        (f"{switchover} -yes", {"VAULT_TOKEN": "hvs.unknown"}, "checking the token"),
        ("replication promote -address=$WEST -yes", {}, "add -force"),
        (switchover, {}, "run the command again with -yes"),
    ):
        result = await cli(line, **variables)
        assert (result.code > 0, message in result.out + result.err) == (True, True), result
    await pair.partition()
    assert "cannot replicate" in (await cli(f"{switchover} -yes")).err
    assert "Timed out" in (await cli("replication status -address=$WEST -wait=stream-wals -timeout=1ms")).err
    assert pair.east.phase == "running"
    pair.is_partitioned = False
    assert (await cli("replication status -address=$WEST -wait=stream-wals")).code == 0

    async def fail(*_arguments, **_keywords):
        raise Unavailable("no leader")

    with monkeypatch.context() as failing:
        failing.setattr(roles, "promote", fail)
        assert "is demoted" in (await cli(f"{switchover} -yes")).err
    resumed = await cli(f"{switchover} -yes -format=json")
    assert (resumed.code, resumed.json["exact"]) == (0, True)
    assert "it has completed" in (await cli(f"{switchover} -yes")).err
    for line in ("demote -address=$WEST", "promote -address=$EAST"):
        assert (await cli(f"replication {line} -yes")).code == 0
    assert (await cli("replication lost")).out == "No write was lost.\n"


async def test_revoked_secondary_reports_the_state_revoked_until_it_is_linked_again(pair, cli):
    await pair.link()
    await pair.east.dr("primary/revoke-secondary", id="west")
    await pair.until(lambda: "revoked" in pair.west.core.replication.context.last_error)
    assert (await cli("replication status -address=$WEST -field=state")).out.strip() == "revoked"
    assert "revoked (the primary" in (await cli("replication status -address=$WEST -wait=revoked")).out
    assert pair.west.phase == "stream-wals"  # the rejection is not authenticated, so it must not be stored
    linked = await cli("replication link -secondary=$WEST -yes -format=json west")
    assert (linked.code, linked.json["state"]) == (0, "stream-wals")


async def test_secondary_with_an_unreachable_primary_is_not_reported_as_revoked(pair, cli):
    await pair.link()
    await pair.partition()
    status = (await cli("replication status -address=$WEST -format=json")).json
    assert (status["state"], bool(status["last_error"])) == ("stream-wals", True)
