"""Checking accounts out and in."""

import asyncio

import pytest
from node.engines.ldap.conftest import advance, interrupt
from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult

SET = "ldap/library/desk"


@pytest.fixture(autouse=True)
async def library(node):
    await node.policy("borrower", f'path "{SET}/check-*" {{ capabilities = ["update"] }}')
    await node.request("update", SET, service_account_names="desk1,desk2", ttl="1h", max_ttl="2h")


async def list_available(node):
    return [name for name, status in (await node.request("read", f"{SET}/status")).data.items() if status["available"]]


async def test_each_account_has_one_borrower_until_its_lease_expires(node, tree):
    results = await asyncio.gather(
        *(node.request("update", f"{SET}/check-out", ttl="9h") for _ in range(3)), return_exceptions=True
    )
    *loans, rejection = results
    assert str(rejection) == "No service accounts available for check-out."
    assert [(loan.data["service_account_name"], loan.secret.ttl) for loan in loans] == [
        ("desk1", 3600),
        ("desk2", 3600),
    ]
    assert not await tree.accepts("desk1", "desk1-pw")
    await advance(node, 3000)
    await node.request("update", "sys/leases/renew", lease_id=loans[1].secret.lease_id)
    await advance(node, 601)
    assert [await tree.accepts(*loan.data.values()) for loan in loans] == [False, True]
    assert await list_available(node) == ["desk1"]


async def test_expiry_of_an_earlier_lease_does_not_check_in_an_account_that_was_checked_out_again(node, tree):
    old = await node.request("update", f"{SET}/check-out", ttl=60)
    assert (await node.request("update", f"{SET}/check-in")).data == {"check_ins": ["desk1"]}
    assert not await tree.accepts(*old.data.values())
    new = await node.request("update", f"{SET}/check-out")
    assert "already checked in" in str(
        await node.expect_error("update", "sys/leases/renew", lease_id=old.secret.lease_id)
    )
    await advance(node, 61)
    assert await tree.accepts("desk1", new.data["password"])


async def test_check_in_is_allowed_only_for_the_borrower_or_through_the_manage_path(node):
    await mount_scripted(node, "s")
    ann, ann_again, bob = [
        (await log_in(node, "s", alias=alias, token={"policies": ["borrower"]})).client_token for alias in "aab"
    ]
    first, second = await node.token("borrower"), await node.token("borrower")
    await node.request("update", f"{SET}/check-out", ann)
    await node.request("update", f"{SET}/check-out", first)
    assert ann not in str((await node.request("read", f"{SET}/status")).data)
    for token, name in ((bob, "desk1"), (second, "desk2")):
        assert "wasn't checked out by" in str(
            await node.expect_error("update", f"{SET}/check-in", token, service_account_names=name)
        )
        assert (await node.request("update", f"{SET}/check-in", token)).data == {"check_ins": []}
    assert "must be provided" in str(await node.expect_error("update", "ldap/library/manage/desk/check-in"))
    assert (await node.request("update", f"{SET}/check-in", ann_again)).data == {"check_ins": ["desk1"]}
    assert (await node.request("update", "ldap/library/manage/desk/check-in")).data == {"check_ins": ["desk2"]}
    await node.request("update", f"{SET}/check-out", ann)
    await node.request("update", SET, disable_check_in_enforcement=True)
    assert (await node.request("update", f"{SET}/check-in", bob)).data == {"check_ins": ["desk1"]}


async def test_library_set_cannot_check_in_or_claim_the_accounts_of_another_set(node):
    await node.request("update", "ldap/library/open", service_account_names="app", disable_check_in_enforcement=True)
    await node.request("update", f"{SET}/check-out")
    assert "not an account of" in str(
        await node.expect_error("update", "ldap/library/open/check-in", service_account_names="desk1")
    )
    for name in ("desk2", "DESK2"):
        assert "already managed" in str(
            await node.expect_error("update", "ldap/library/open", service_account_names=name)
        )
    role = {"username": "desk2", "rotation_period": 60}
    assert "already managed" in str(await node.expect_error("update", "ldap/static-role/x", **role))
    assert "checked out" in str(await node.expect_error("update", SET, service_account_names="desk2"))
    assert "checked out" in str(await node.expect_error("delete", SET))
    await node.request("update", SET, service_account_names="desk1")
    await node.request("update", "ldap/static-role/x", **role)


@pytest.mark.parametrize("when", ["before", "after"])
async def test_an_interrupted_check_in_is_completed_before_the_next_check_out(node, tree, when):
    old = await node.request("update", f"{SET}/check-out")
    with interrupt("set_password", 1, when):
        assert isinstance(await node.expect_error("update", f"{SET}/check-in"), SystemUnreachable)
    assert await list_available(node) == ["desk2"]
    await advance(node, 61)
    new = await node.request("update", f"{SET}/check-out")
    assert [await tree.accepts("desk1", loan.data["password"]) for loan in (old, new)] == [False, True]


async def test_initial_rotation_of_a_library_account_is_retried_if_the_password_is_rejected(node, tree, monkeypatch):
    async def reject(_connection, _dn, password):
        raise DirectoryErrorResult(19, f"{password} is too simple")

    with monkeypatch.context() as patched:
        patched.setattr(Connection, "set_password", reject)
        for _ in range(2):
            with pytest.raises(BadRequest, match=r'"app" is unavailable.*\[redacted\] is too simple'):
                await node.request("update", SET, service_account_names="app,desk1")
    assert await list_available(node) == ["desk1"]
    await advance(node, 61)
    assert await tree.accepts("app", (await node.request("update", f"{SET}/check-out")).data["password"])
