"""Passwords of static roles and of the bind account."""

import asyncio

import pytest
from node.engines.ldap.conftest import advance, interrupt
from support.servers.managed_directory import MANAGER_PASSWORD

from strongroom_node.sdk.errors import BadRequest, RequestError, SystemUnreachable
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult
from strongroom_node.sdk.rotation import password_schedule

OUTSIDE = "cn=svc3,ou=svc,dc=example,dc=org"


async def read_credentials(node, role="app"):
    return (await node.request("read", f"ldap/static-cred/{role}")).data


async def write_role(node, role="app", **fields):
    await node.request("update", f"ldap/static-role/{role}", **{"username": "app", "rotation_period": "1h", **fields})


async def test_password_is_rotated_on_creation_on_schedule_and_on_demand(node, tree):
    await write_role(node)
    first = await read_credentials(node)
    assert (first["last_password"], first["ttl"]) == ("", 3600)
    assert await tree.accepts("app", first["password"])
    assert (await tree.read_entries())["app"].texts("userPassword")[0].startswith("{SSHA}")
    await advance(node, 3000)
    await write_role(node)
    assert await read_credentials(node) == first | {"ttl": 600}
    await advance(node, 601)
    second = await read_credentials(node)
    assert second["last_password"] == first["password"]
    assert not await tree.accepts("app", first["password"])
    await node.request("update", "ldap/rotate-role/app")
    third = await read_credentials(node)
    assert third["last_password"] == second["password"]
    await node.request("delete", "ldap/static-role/app")
    await advance(node, 7200)
    assert await tree.accepts("app", third["password"])


async def test_rotation_that_misses_its_window_waits_for_the_next_one(node):
    await write_role(node, rotation_period=None, rotation_schedule="0 3 * * *", rotation_window="1h")
    first = await read_credentials(node)
    await advance(node, first["ttl"] + 3601)
    assert (await read_credentials(node))["password"] == first["password"]
    await advance(node, (await read_credentials(node))["ttl"] + 1)
    assert (await read_credentials(node))["last_password"] == first["password"]


async def test_skip_import_rotation_keeps_the_password_when_a_static_role_is_created(node, tree):
    await node.request("update", "ldap/config", skip_static_role_import_rotation=True)
    await write_role(node)
    await write_role(node, "desk", username="desk1", skip_import_rotation=False)
    assert ((await read_credentials(node))["password"], await tree.accepts("app", "app-pw")) == ("", True)
    assert not await tree.accepts("desk1", "desk1-pw")
    await advance(node, 3601)
    assert await tree.accepts("app", (await read_credentials(node))["password"])


@pytest.mark.parametrize("when", ["before", "after"])
async def test_interrupted_rotation_returns_the_pending_password_and_completes_on_retry(node, tree, when, monkeypatch):
    monkeypatch.setattr(password_schedule, "ROTATION_WAIT_SECONDS", 0)
    await write_role(node)
    with interrupt("set_password", 1, when):
        assert isinstance(await node.expect_error("update", "ldap/rotate-role/app"), SystemUnreachable)
    pending = await read_credentials(node)
    assert await tree.accepts("app", pending["password" if when == "before" else "next_password"])
    await advance(node, 61)
    assert (await read_credentials(node))["password"] == pending["next_password"]
    assert await tree.accepts("app", pending["next_password"])


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"username": "APP"}, "already managed"),
        ({"username": "desk*"}, 'no entry with cn "desk*"'),
        ({"username": "x)(cn=desk1"}, "no entry"),
        ({"username": "Vault"}, "use rotate-root"),
        ({"username": "x", "dn": OUTSIDE}, "insufficient access"),
        ({"username": "desk1", "rotation_period": 4}, "5 seconds or more"),
        ({"username": "desk1", "rotation_period": None}, "rotation_period is required"),
    ],
)
async def test_rejected_static_role_is_not_stored_and_modifies_no_ldap_entry(node, tree, fields, message):
    await write_role(node)
    before = await tree.read_entries()
    with pytest.raises(BadRequest) as error:
        await write_role(node, "other", **fields)
    assert message in str(error.value)
    assert (await node.request("list", "ldap/static-role")).data["keys"] == ["app"]
    await advance(node, 61)
    assert await tree.read_entries() == before


async def test_username_that_matches_several_ldap_entries_is_rejected(node):
    await node.request("update", "ldap/config", userattr="objectClass")
    with pytest.raises(BadRequest, match="more than one entry"):
        await write_role(node, username="person")


async def test_static_role_rotates_the_password_of_a_user_whose_name_has_special_characters(node, tree):
    await tree.add_account("Zoë (x), *")
    await write_role(node, username="Zoë (x), *")
    assert await tree.accepts(r"Zoë (x)\, *", (await read_credentials(node))["password"])


async def test_active_directory_gets_a_quoted_utf16_password(node, tree):
    await tree.add_account("ad", userPrincipalName="ad@example.org")
    await node.request("delete", "ldap/config")
    await node.request("update", "ldap/config", **tree.config, schema="ad")
    await write_role(node, username="ad@example.org")
    expected = f'"{(await read_credentials(node))["password"]}"'.encode("utf-16-le")
    assert (await tree.read_entries())["ad"].attributes["unicodepwd"] == [expected]


@pytest.mark.parametrize(("kind", "attribute"), [("password", "racfPassword"), ("phrase", "racfPassPhrase")])
async def test_racf_password_is_set_with_the_noexpired_attribute(node, tree, kind, attribute):
    await tree.add_account("host", racfid="HOST")
    await node.request("update", "ldap/config", schema="racf", userattr="", credential_type=kind, length=8)
    await write_role(node, username="HOST")
    entry, password = (await tree.read_entries())["host"], (await read_credentials(node))["password"]
    assert (entry.texts(attribute), entry.texts("racfAttributes"), len(password)) == ([password], ["noexpired"], 8)


async def test_rotation_falls_back_to_modify_if_the_password_modify_operation_is_unsupported(node, tree, monkeypatch):
    async def reject(*_arguments):
        raise DirectoryErrorResult(2)

    monkeypatch.setattr(Connection, "set_password", reject)
    await write_role(node)
    assert await tree.accepts("app", (await read_credentials(node))["password"])


async def test_requests_succeed_during_root_rotations(node, tree):
    await node.request("update", "ldap/role/app", **tree.role)
    requests = [("update", "ldap/rotate-root"), ("read", "ldap/creds/app")] * 4
    await asyncio.gather(*(node.request(*request) for request in requests))
    assert not await tree.accepts("vault", MANAGER_PASSWORD)


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(("method", "number"), [("bind", 1), ("bind", 2), ("set_password", 1), ("bind", 3)])
async def test_role_writes_and_rotations_succeed_after_an_interrupted_root_rotation(node, tree, method, number, when):
    with interrupt(method, number, when):
        assert isinstance(await node.expect_error("update", "ldap/rotate-root"), SystemUnreachable)
    node.time += 2
    await write_role(node)
    await advance(node, 61)
    assert await tree.accepts("vault", MANAGER_PASSWORD) is ((method, number) == ("bind", 1))
    await node.request("update", "ldap/rotate-root")
    await node.request("update", "ldap/rotate-role/app")
    assert await tree.accepts("app", (await read_credentials(node))["password"])


async def test_root_password_is_rotated_periodically_unless_that_is_disabled(node, tree):
    await node.request("update", "ldap/config", rotation_period="1h", disable_automated_rotation=True)
    await advance(node, 3601)
    assert await tree.accepts("vault", MANAGER_PASSWORD)
    await node.request("update", "ldap/config", disable_automated_rotation=False)
    await advance(node, 3601)
    assert not await tree.accepts("vault", MANAGER_PASSWORD)
    assert (
        (await node.request("read", "ldap/config")).data["last_bind_password_rotation"].startswith("2023-11-15T00:13")
    )
    await write_role(node)


async def test_rotated_root_password_is_replaced_only_by_a_bindpass_that_works(node, tree):
    await node.request("update", "ldap/rotate-root")
    assert "rotated password stays" in (await node.request("update", "ldap/config", **tree.config)).warnings[0]
    await write_role(node)
    async with tree.connect() as admin:
        await admin.set_password(tree.dn("vault"), MANAGER_PASSWORD)
    assert await node.request("update", "ldap/config", **tree.config) is None
    await node.request("update", "ldap/rotate-role/app")


async def test_server_url_cannot_be_changed_after_root_rotation(node, tree):
    await node.request("update", "ldap/rotate-root")
    for fields in ({}, {"bindpass": "guess"}):
        error = await node.expect_error("update", "ldap/config", url=tree.slapd.url, starttls=True, **fields)
        assert "never sent to a different server" in str(error)
    assert (await node.request("read", "ldap/config")).data["url"] == tree.config["url"]
    await write_role(node)


async def test_server_url_cannot_be_changed_while_a_root_rotation_is_incomplete(node, tree):
    with interrupt("set_password", 1, "after"):
        await node.expect_error("update", "ldap/rotate-root")
    error = await node.expect_error(
        "update", "ldap/config", url=tree.slapd.url, starttls=True, bindpass=MANAGER_PASSWORD
    )
    assert "never sent to a different server" in str(error)


async def test_a_request_in_flight_does_not_send_a_new_root_password_to_the_former_server(node, tree, monkeypatch):
    sent = []

    async def reconfigure_and_reject(_connection, _name, password):
        sent.append(password)
        await node.request("update", "ldap/config", url="ldaps://127.0.0.1:1", bindpass="for-another-server")
        raise DirectoryErrorResult(49)

    monkeypatch.setattr(Connection, "bind", reconfigure_and_reject)
    with pytest.raises(RequestError):
        await write_role(node)
    assert sent == [MANAGER_PASSWORD]


async def test_static_role_for_the_bind_account_is_rejected_even_if_binddn_uses_escapes(node, tree):
    await node.request("update", "ldap/config", binddn=tree.dn(r"v\61ult"))
    with pytest.raises(BadRequest, match="use rotate-root"):
        await write_role(node, username="vault")


async def test_missing_password_policy_gets_a_warning_on_config_write_and_fails_rotate_root(node, tree):
    assert (
        '"later" does not exist' in (await node.request("update", "ldap/config", password_policy="later")).warnings[0]
    )
    with pytest.raises(BadRequest, match='"later" does not exist'):
        await node.request("update", "ldap/rotate-root")
    assert await tree.accepts("vault", MANAGER_PASSWORD)


@pytest.mark.guarantee(label="G55")
async def test_weaker_tls_for_a_rotated_password_needs_sudo_even_with_a_bindpass(node, tree):
    await node.policy("writer", 'path "ldap/config" { capabilities = ["update"] }')
    await node.request("update", "ldap/rotate-root")
    change = {"insecure_tls": True, "bindpass": tree.config["bindpass"]}
    error = await node.expect_error("update", "ldap/config", await node.token("writer"), change)
    assert "the password that rotate-root has set with weaker TLS" in str(error)
    move = {"url": tree.slapd.url, "starttls": True, "bindpass": "guess"}  # a new server has its own, stricter rule
    error = await node.expect_error("update", "ldap/config", await node.token("writer"), move)
    assert "the directory rejected the provided bindpass" in str(error)
    await node.request("update", "ldap/config", **change)
