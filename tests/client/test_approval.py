"""The CLI and the async client report a request that needs approval, or wait for it, against a real server."""

import asyncio
import io
import json
import secrets
import time
from types import SimpleNamespace

import pytest
from support.fakes.authenticator import Authenticator

from strongroom_client import ApprovalRequired, Client, RequestRejected, token
from strongroom_client.common.clock import SystemClock
from strongroom_client.errors import ResponseInvalid
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli import pending_request
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration

POLICY = """
path "kv/*" {
  capabilities = ["create", "read", "update", "delete", "list"]
  control_group { factor "ops" { identity { group_names = ["ops"]
    approvals = 1 } } }
}
path "kv/data/mfa" { capabilities = ["read"]
  mfa_methods = ["phone"] }
path "sys/control-group/authorize" { capabilities = ["update"] }
"""


class Team:
    """A namespace with a controlled KV mount. Bob is an approver; Ann and Cyd are not."""

    def __init__(self, server, home):
        self.address, self.home, self.namespace = server.address, home, "t" + secrets.token_hex(4)
        SyncClient(Settings(server.address), server.token).call("PUT", f"sys/namespaces/{self.namespace}")
        self.root = root = SyncClient(Settings(server.address, namespace=self.namespace), server.token)
        root.call("PUT", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        root.call("PUT", "kv/data/db", {"data": {"password": "s3cret"}})
        root.call("PUT", "sys/policies/acl/team", {"policy": POLICY})
        root.call("PUT", "auth/token/roles/people", {"allowed_entity_aliases": ["*"], "allowed_policies": ["team"]})
        self.auth = {
            name: root.call("PUT", "auth/token/create/people", {"entity_alias": name}).json()["auth"]
            for name in ("ann", "bob", "cyd")
        }
        for name, auth in self.auth.items():
            root.call("PUT", f"identity/entity/id/{auth['entity_id']}", {"name": name})
        root.call("PUT", "identity/group", {"name": "ops", "member_entity_ids": [self.auth["bob"]["entity_id"]]})

    def run(self, name, *words, **variables):
        out, err = io.StringIO(), io.StringIO()
        environment = {"VAULT_ADDR": self.address, "VAULT_NAMESPACE": self.namespace, "HOME": str(self.home)}
        environment["VAULT_TOKEN"] = self.auth[name]["client_token"]
        code = run(list(words), environment | variables, Streams(io.BytesIO(), out, err), "vault")
        return SimpleNamespace(code=code, out=out.getvalue(), err=err.getvalue())

    def list_pending(self):
        return json.loads(self.run("bob", "approval", "list", "-format=json").out)

    def decide(self, *words):
        (request,) = self.list_pending()
        assert self.run("bob", "approval", *words, request["accessor"]).code == 0
        return request

    def open_client(self, **options):
        return Client(self.address, login=token(self.auth["ann"]["client_token"]), namespace=self.namespace, **options)


@pytest.fixture
def team(dev_server, tmp_path):
    return Team(dev_server, tmp_path)


@pytest.fixture
def while_waiting(monkeypatch):
    """Return a function that sets what happens instead of the CLI's delay between polls."""
    return lambda action: monkeypatch.setattr(
        pending_request, "time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: action())
    )


def test_command_that_needs_approval_fails_and_is_completed_with_unwrap_once_approved(team):
    outcome = team.run("ann", "kv", "put", "-format=json", "-reason=löschen", "kv/db", "\x1b[2J=new")
    info = json.loads(outcome.out)["wrap_info"]
    assert outcome.code == 2
    assert f"vault approval approve -namespace={team.namespace} {info['accessor']}" in outcome.err
    for words in (["list"], ["show", info["accessor"]]):
        text = team.run("bob", "approval", *words).out
        assert all(fragment in text for fragment in ("ann", "update kv/data/db", "pending (0 of 1)", "löschen"))
        assert "\x1b" not in text
    assert team.run("cyd", "approval", "approve", info["accessor"]).code == 2
    assert "can now be run" in team.run("bob", "approval", "approve", info["accessor"]).out
    assert team.run("ann", "unwrap", "-field=version", info["token"]).out == "2"


def test_command_pending_approval_prints_neither_success_nor_a_field_value(team):
    assert "Success" not in team.run("ann", "kv", "delete", "kv/db").out
    outcome = team.run("ann", "kv", "get", "-field=password", "kv/db")
    assert (outcome.code, outcome.out) == (2, "")
    assert team.run("ann", "read", "-field=wrapping_token", "kv/data/db").code == 0


@pytest.mark.parametrize("has_prefix", [False, True])
def test_waiting_command_continues_after_the_approval(team, while_waiting, has_prefix):
    while_waiting(lambda: team.decide("approve"))
    target = ["-namespace=", f"{team.namespace}/kv/db"] if has_prefix else ["kv/db"]
    outcome = team.run("ann", "kv", "get", "-wait-for-approval", "-field=password", *target)
    assert (outcome.code, outcome.out) == (0, "s3cret"), outcome.err


def test_waiting_command_reports_a_missing_secret_after_the_approval(team, while_waiting):
    while_waiting(lambda: team.decide("approve"))
    assert "No value found" in team.run("ann", "kv", "get", "-wait-for-approval", "kv/missing").err


@pytest.mark.parametrize(("name", "message"), [("bob", "denied by bob: no"), ("ann", "withdrawn")])
def test_waiting_command_fails_after_a_denial(team, while_waiting, name, message):
    while_waiting(lambda: team.run(name, "approval", "deny", "-reason=no", team.list_pending()[0]["accessor"]))
    outcome = team.run("ann", "kv", "get", "-wait-for-approval", "kv/db")
    assert (outcome.code, outcome.out) == (2, "")
    assert message in outcome.err


def test_interrupted_command_withdraws_its_request(team, while_waiting):
    def interrupt():
        raise KeyboardInterrupt

    while_waiting(interrupt)
    with pytest.raises(KeyboardInterrupt):
        team.run("ann", "kv", "get", "-wait-for-approval", "kv/db")
    assert team.list_pending() == []


def test_shell_completion_of_a_path_with_a_control_group_prints_nothing(team):
    outcome = team.run("ann", COMP_LINE="vault kv get kv/d")
    assert (outcome.out.strip(), outcome.err) == ("", "")


def test_download_does_not_return_the_wrapping_token_as_its_content(team):
    with pytest.raises(ResponseInvalid, match="requires approval"):
        team.root.with_token(team.auth["ann"]["client_token"]).open("GET", "kv/data/db")


async def test_async_client_raises_unless_configured_to_wait_for_approval(team):
    class ApprovingClock(SystemClock):
        async def sleep(self, seconds):
            if seconds != 2:  # not a poll
                await super().sleep(seconds)
            elif team.list_pending()[0]["reason"] == "incident 7":
                team.decide("approve")
            else:
                team.decide("deny", "-reason=no")

    async with team.open_client(clock=ApprovingClock()) as client:
        assert (await client.with_approval("incident 7").read("kv/db"))["password"] == "s3cret"
        with pytest.raises(ApprovalRequired) as raised:
            await client.write("kv/db", {"password": "new"})
        assert raised.value.wrapping_token not in repr(raised.value)
        assert team.run("ann", "approval", "deny", raised.value.accessor).code == 0
        with pytest.raises(RequestRejected, match="denied by bob: no"):
            await client.with_approval().read("kv/db")


async def test_cancelling_the_waiting_task_withdraws_its_approval_request(team):
    accessors = asyncio.Queue()
    async with team.open_client() as client:
        task = asyncio.create_task(client.with_approval(on_pending=accessors.put_nowait).read("kv/db"))
        assert [await accessors.get()] == [request["accessor"] for request in team.list_pending()]
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert team.list_pending() == []


async def test_cli_and_async_client_send_mfa_credentials(team):
    team.root.call("PUT", "kv/data/mfa", {"data": {"k": "v"}})
    settings = {"issuer": "x", "method_name": "phone", "period": 3600}
    fields = team.root.call("PUT", "identity/mfa/method/totp", settings).data()
    fields["entity_id"] = team.auth["ann"]["entity_id"]
    device = Authenticator(
        team.root.call("PUT", "identity/mfa/method/totp/admin-generate", fields).data()["url"], time.time
    )
    assert "with -mfa" in team.run("ann", "kv", "get", "kv/mfa").err
    assert team.run("ann", "kv", "get", f"-mfa=phone:{device.passcode()}", "-field=k", "kv/mfa").out == "v"
    async with team.open_client() as client:
        assert dict(await client.with_mfa(f"phone:{device.passcode(steps=1)}").read("kv/mfa")) == {"k": "v"}
