"""Okta logins against a fake Okta."""

import subprocess

import hvac
import pytest
from support.fakes.cloud import CloudProxy
from support.fakes.okta import API_TOKEN, CODE, CONFIG, NUMBER, PASSWORD, FakeOkta
from support.harness.clients.external_groups import create_external_group, list_identity_policies
from support.harness.node import running_node
from support.servers.server import BINARY, clean_environment, running_dev

from strongroom_node.auth.okta import login
from strongroom_node.sdk.errors import CredentialsInvalid, PermissionDenied, Unavailable, UpstreamFailed

pytestmark = pytest.mark.integration

LOGIN = ("update", "auth/okta/login/ann", "")


@pytest.fixture
def okta():
    return FakeOkta()


@pytest.fixture
def proxy(okta, monkeypatch):
    with CloudProxy(okta) as running:
        running.install(monkeypatch)
        yield running


@pytest.fixture
async def node(proxy, monkeypatch):
    monkeypatch.setattr(login, "PUSH_POLL_INTERVAL_SECONDS", 0)
    async with running_node() as running:
        await running.request("update", "sys/auth/okta", type="okta")
        await running.request("update", "auth/okta/config", **CONFIG)
        await running.request("update", "auth/okta/groups/ops team", policies="ops")
        await running.request("update", "auth/okta/groups/SHOP", policies="shop")
        await running.request("update", "auth/okta/groups/local", policies="local")
        await running.request("update", "auth/okta/users/ann@example.com", groups="local", policies="own")
        yield running


@pytest.mark.smoke
async def test_policies_come_from_all_pages_of_groups_and_from_the_user(node):
    short = (await node.request(*LOGIN, password=PASSWORD)).auth
    assert sorted(short.policies) == ["default", "local", "ops", "own", "shop"]
    full = (await node.request("update", "auth/okta/login/ANN@example.com", "", password=PASSWORD)).auth
    assert (full.entity_id, full.policies) == (short.entity_id, short.policies)
    await node.request("update", "auth/okta/config", api_token="")
    assert sorted((await node.request(*LOGIN, password=PASSWORD)).auth.policies) == ["default", "local", "own"]


async def test_login_accepts_thousands_of_groups_in_one_page(node, okta):
    okta.groups, okta.page_size = [*(f"team-{number}" for number in range(2000)), "Shop"], 10_000
    assert "shop" in (await node.request(*LOGIN, password=PASSWORD)).auth.policies


@pytest.mark.parametrize("status", ["LOCKED_OUT", "PASSWORD_EXPIRED", "RECOVERY", "MFA_CHALLENGE", "NEW_STATE"])
async def test_unsuccessful_okta_status_is_reported_as_a_wrong_password_even_if_mfa_is_bypassed(node, okta, status):
    await node.request("update", "auth/okta/config", bypass_okta_mfa=True)
    wrong = await node.expect_error(*LOGIN, password="wrong")
    okta.status = status
    error = await node.expect_error(*LOGIN, password=PASSWORD)
    assert (type(error), error.messages) == (CredentialsInvalid, wrong.messages)


async def test_a_second_factor_is_required_unless_it_is_bypassed(node, okta):
    okta.status, okta.push_result = "MFA_REQUIRED", "REJECTED"
    assert "denied" in str(await node.expect_error(*LOGIN, password=PASSWORD))
    assert isinstance(await node.expect_error(*LOGIN, password=PASSWORD, totp="000000"), CredentialsInvalid)
    assert "provider" in str(await node.expect_error(*LOGIN, password=PASSWORD, totp=CODE, provider="OKTA"))
    assert (await node.request(*LOGIN, password=PASSWORD, totp=CODE, provider="google")).auth
    okta.push_result = "WAITING"
    assert "in time" in str(await node.expect_error(*LOGIN, password=PASSWORD))
    okta.has_challenge = True
    assert "nonce" in str(await node.expect_error(*LOGIN, password=PASSWORD))
    okta.status = "MFA_ENROLL"
    assert "enrollment" in str(await node.expect_error(*LOGIN, password=PASSWORD))
    await node.request("update", "auth/okta/config", bypass_okta_mfa=True)
    assert (await node.request(*LOGIN, password=PASSWORD)).auth


async def test_a_renewal_needs_an_active_account_and_the_same_policies(node, okta):
    okta.status = "MFA_REQUIRED"
    renewal = ("update", "auth/token/renew-self", (await node.request(*LOGIN, password=PASSWORD)).auth.client_token)
    okta.push_result = "REJECTED"
    assert (await node.request(*renewal)).auth
    okta.status = "LOCKED_OUT"
    await node.expect_error(*renewal)
    okta.status, okta.groups = "SUCCESS", ["Shop"]
    assert "policies have changed" in str(await node.expect_error(*renewal))


async def test_okta_failures_are_reported_with_their_cause(node, okta):
    okta.inject(status=429)
    assert "rate limit" in str(await node.expect_error(*LOGIN, password=PASSWORD))
    okta.is_down = True
    assert isinstance(await node.expect_error(*LOGIN, password=PASSWORD), Unavailable)
    okta.is_down = False
    await node.request("update", "auth/okta/config", api_token="revoked")
    assert "api_token" in str(await node.expect_error(*LOGIN, password=PASSWORD))


@pytest.mark.guarantee(label="G55")
async def test_api_token_is_sent_only_to_the_configured_organization(node, okta, proxy):
    okta.link_host = "other.okta.test"
    assert isinstance(await node.expect_error(*LOGIN, password=PASSWORD), UpstreamFailed)
    assert proxy.rejected_hosts == []
    assert "api_token" in str(await node.expect_error("update", "auth/okta/config", org_name="other"))
    assert "base_url" in str(
        await node.expect_error("update", "auth/okta/config", base_url="okta.test/x", api_token="t")
    )
    assert API_TOKEN not in str((await node.request("read", "auth/okta/config")).data)


def test_hvac_configures_the_method_and_the_cli_shows_a_number_challenge(okta, proxy, tmp_path):
    with running_dev(proxy.environment) as server:
        client = hvac.Client(server.address, server.token)
        client.sys.enable_auth_method("okta")
        for read in (client.auth.okta.read_config, client.auth.okta.list_users, client.auth.okta.list_groups):
            with pytest.raises(hvac.exceptions.InvalidPath):
                read()
        client.auth.okta.register_group("shop", policies=["shop"])
        client.auth.okta.register_user("ann")
        assert client.auth.okta.read_user("ann")["data"] == {"groups": [], "policies": []}
        client.auth.okta.configure(ttl="1h", **CONFIG)
        assert client.auth.okta.login("ann", PASSWORD)["auth"]["policies"] == ["default", "shop"]
        client.adapter.close()

        okta.status, okta.push_result, okta.has_challenge = "MFA_REQUIRED", "WAITING", True
        command = [BINARY, "login", "-method=okta", "-no-store", "username=ann", "password=-"]
        environment = clean_environment(tmp_path, {"VAULT_ADDR": server.address})
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen(command, env=environment, text=True, **pipes) as cli:
            cli.stdin.write(PASSWORD)
            cli.stdin.close()
            assert str(NUMBER) in cli.stderr.readline()
            okta.push_result = "SUCCESS"
            assert "shop" in cli.stdout.read()
        assert cli.returncode == 0
        assert PASSWORD not in server.log


async def test_password_is_not_sent_to_okta_from_outside_the_bound_cidrs(node, okta):
    await node.request("update", "auth/okta/config", token_bound_cidrs="10.0.0.0/8")
    assert isinstance(await node.expect_error(*LOGIN, password=PASSWORD), PermissionDenied)
    assert not okta.requests


async def test_empty_password_and_padded_username_are_not_sent_to_okta(node, okta):
    assert "missing password" in str(await node.expect_error(*LOGIN, password=""))
    padded = await node.expect_error("update", "auth/okta/login/a\N{SOFT HYPHEN}nn", "", password=PASSWORD)
    assert isinstance(padded, CredentialsInvalid)
    assert not okta.requests


async def test_login_fails_if_the_config_changes_while_okta_is_queried(node, monkeypatch):
    async def change_config(_api, _user_id):
        await node.request("update", "auth/okta/config", token_policies="less")
        return []

    monkeypatch.setattr(login.OktaAPI, "list_groups", change_config)
    assert "changed during the login" in str(await node.expect_error(*LOGIN, password=PASSWORD))


async def test_logins_in_flight_are_limited_and_a_failed_one_frees_its_slot(node, monkeypatch):
    errors = []

    async def log_in_concurrently(_api, _user_id):
        errors.append(await node.expect_error(*LOGIN, password="wrong"))
        return []

    monkeypatch.setattr(login, "LOGINS_IN_FLIGHT_MAX", 1)
    monkeypatch.setattr(login.OktaAPI, "list_groups", log_in_concurrently)
    await node.expect_error(*LOGIN, password="wrong")
    assert (await node.request(*LOGIN, password=PASSWORD)).auth
    assert "too many concurrent Okta logins" in str(errors[0])


async def test_rejected_renewal_changes_no_membership(node, okta):
    await create_external_group(node, "okta", "search")
    okta.groups = [*okta.groups, "search"]
    auth = (await node.request(*LOGIN, password=PASSWORD)).auth
    assert auth.identity_policies == ["search"]
    await create_external_group(node, "okta", "Shop")
    okta.groups = ["Shop"]
    assert "have changed" in str(await node.expect_error("update", "auth/token/renew-self", auth.client_token))
    assert await list_identity_policies(node, auth) == ["search"]


async def test_deleting_a_user_mapping_revokes_a_login_under_the_short_name_and_keeps_the_alias(node):
    auth = (await node.request(*LOGIN, password=PASSWORD)).auth
    await node.request("delete", "auth/okta/users/ann@example.com")
    assert "invalid token" in str(await node.expect_error("read", "auth/token/lookup-self", auth.client_token))
    later = (await node.request(*LOGIN, password=PASSWORD)).auth
    assert (await node.request("read", "auth/token/lookup-self", later.client_token)).data[
        "entity_id"
    ] == auth.entity_id
