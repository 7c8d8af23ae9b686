"""A share link is audited under its secret's path, tells its holder nothing about it, and can be withdrawn."""

import asyncio
import json

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces

from strongroom_node.core import wrapping
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied

SHARE, WITHDRAW, UNWRAP = "sys/wrapping/share", "sys/wrapping/share/withdraw", "sys/wrapping/unwrap"
SECRET = "secret/data/payroll"
SENDER = {SECRET: "read", "sys/wrapping/wrap": "update"}
SHARED_AT = "2023-11-14T22:13:20Z"


@pytest.fixture
async def node(tmp_path):
    async with run_audited_node(tmp_path) as running:
        running.folder = tmp_path
        yield running


async def share(node, token="root", path=SECRET, prefix="", **fields):
    return (await node.request("update", prefix + SHARE, token, path=path, data={"k": "s3cret"}, **fields)).wrap_info


async def list_open(node, token="root"):
    return [entry["accessor"] for entry in (await node.request("read", SHARE, token)).data["shares"]]


async def find(node, path, token="root"):
    """Return the audit entries that are not reads, oldest first."""
    await wait_for_entries(node, node.folder)
    entries = (await node.request("update", "sys/audit-find", token, path=path)).data["entries"]
    return sorted((entry for entry in entries if entry["operation"] != "read"), key=lambda entry: entry["time"])


@pytest.mark.parametrize("is_logged_in", [False, True])
@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_share_and_its_opening_are_found_under_the_path_of_the_secret(node, prefix, is_logged_in):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    sender = await create_token(node, {prefix + SECRET: "read", "sys/wrapping/wrap": "update"})
    link = await share(node, sender, prefix=prefix)
    node.time += 1
    caller, body = ("root", {"token": link.token}) if is_logged_in else (link.token, {})
    response = await node.request("update", UNWRAP, caller, body, address="192.0.2.7")
    assert json.loads(response.raw.body)["data"] == {"k": "s3cret"}
    assert b"payroll" not in response.raw.body

    created, opened = await find(node, f"{prefix}secret/payroll")
    assert (created["operation"], created["path"]) == ("share", prefix + SECRET)
    assert (opened["operation"], opened["path"]) == ("open-share", prefix + SECRET)
    assert (opened["shared_by"], opened["shared_at"]) == (created["display_name"], SHARED_AT)
    assert opened["remote_address"] == "192.0.2.7"
    assert (opened["caller"] == "link holder") != is_logged_in
    assert "s3cret" not in (node.folder / "audit.log").read_text()


async def test_holder_cannot_open_a_link_without_a_trace(node):
    assert isinstance(await node.expect_error("read", "cubbyhole/response", (await share(node)).token), NotFound)
    node.time += 1
    link = await share(node)
    node.time += 1
    rewrapped = (await node.request("update", "sys/wrapping/rewrap", token=link.token)).wrap_info
    assert await list_open(node) == [rewrapped.accessor]
    node.time += 1
    await node.request("update", UNWRAP, rewrapped.token)
    assert [entry["operation"] for entry in await find(node, SECRET)] == [
        "share",
        "share",
        "rewrap-share",
        "open-share",
    ]


@pytest.mark.parametrize(
    ("rules", "path"),
    [
        ({"sys/wrapping/wrap": "update", SECRET: "update list"}, SECRET),
        (SENDER, f"{SECRET}2"),
        ({SECRET: "read"}, SECRET),
        (SENDER | {SHARE: "deny"}, SECRET),
        (SENDER | {"secret/*": "read"}, "secret/metadata/payroll"),
        (SENDER | {"secret/*": "read"}, "secret/payroll"),
        (SENDER | {"secret/*": "read"}, f"{SECRET}/"),
        (SENDER | {"secret/*": "read"}, "secret/data//payroll"),
        (SENDER | {"*": "read"}, "sys/mounts"),
        (SENDER | {"*": "read"}, "absent/a"),
    ],
)
async def test_source_must_be_a_secret_that_the_sender_may_read_and_wrap(node, rules, path):
    token = await create_token(node, rules)
    assert isinstance(await node.expect_error("update", SHARE, token, path=path, data={"k": "v"}), PermissionDenied)


async def test_secret_whose_read_needs_mfa_or_a_denied_wrap_in_a_child_namespace_is_rejected(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await node.policy("mfa", f'path "{SECRET}" {{ capabilities = ["read"]\nmfa_methods = ["app"] }}')
    guest = await create_token(node, {f"a/{SECRET}": "read", "a/sys/wrapping/wrap": "deny"})
    for path, token in {SHARE: await node.token("mfa", "default"), f"a/{SHARE}": guest}.items():
        assert isinstance(
            await node.expect_error("update", path, token, path=SECRET, data={"k": "v"}), PermissionDenied
        )


@pytest.mark.parametrize("fields", [{"data": {}}, {"ttl": 0}])
async def test_share_without_values_or_a_ttl_is_rejected(node, fields):
    body = {"path": SECRET, "data": {"k": "v"}} | fields
    assert isinstance(await node.expect_error("update", SHARE, "root", body), BadRequest)


async def test_link_without_a_source_needs_only_wrapping_and_can_be_withdrawn(node):
    denied = await create_token(node, {SECRET: "read"})
    assert isinstance(await node.expect_error("update", SHARE, denied, data={"k": "v"}), PermissionDenied)
    sender = await create_token(node, {"sys/wrapping/wrap": "update"})
    opened, withdrawn = [await share(node, sender, path="") for _ in range(2)]
    assert json.loads((await node.request("update", UNWRAP, opened.token)).raw.body)["data"] == {"k": "s3cret"}
    assert await list_open(node, sender) == [withdrawn.accessor]
    await node.request("update", WITHDRAW, sender, accessor=withdrawn.accessor)
    assert isinstance(await node.expect_error("update", UNWRAP, withdrawn.token), BadRequest)
    assert [entry for entry in await find(node, "*") if "share" in entry["operation"]] == []


async def test_source_is_hidden_from_the_holder_other_users_and_an_auditor_with_a_deny(node):
    link = await share(node)
    lookups = [
        await node.request("update", "sys/wrapping/lookup", "", token=link.token),
        await node.request("update", "auth/token/lookup-accessor", accessor=link.accessor),
    ]
    assert "payroll" not in f"{link} {[response.data for response in lookups]}"
    assert await list_open(node, await create_token(node, SENDER)) == []
    await node.request("update", UNWRAP, link.token)
    auditor = await create_token(node, {"sys/audit-find": "update sudo", SECRET: "deny"})
    assert len(await find(node, "sys/wrapping/*", auditor)) == 3
    for pattern in ("sys/wrapping/*", "secret/*", "*"):
        assert "payroll" not in str(await find(node, pattern, auditor))


async def test_only_the_sender_withdraws_a_link_also_after_another_login(node):
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.policy("sender", f'path "{SECRET}" {{ capabilities = ["read"] }}')
    await node.request("update", "auth/userpass/users/ann", password="pw", token_policies="sender")
    first, second = [await node.request("update", "auth/userpass/login/ann", "", password="pw") for _ in range(2)]
    link, kept = [await share(node, first.auth.client_token) for _ in range(2)]
    await node.request("update", "auth/token/revoke-self", first.auth.client_token)
    assert isinstance(await node.expect_error("update", WITHDRAW, accessor=link.accessor), BadRequest)

    node.time += 1
    await node.request("update", WITHDRAW, second.auth.client_token, accessor=link.accessor)
    assert isinstance(await node.expect_error("update", UNWRAP, link.token), BadRequest)
    assert await list_open(node, second.auth.client_token) == [kept.accessor]
    last = (await find(node, SECRET))[-1]
    assert (last["operation"], last["shared_by"]) == ("withdraw-share", "userpass-ann")


async def test_open_links_are_limited_and_expired_ones_leave_the_index(node, monkeypatch):
    monkeypatch.setattr(wrapping, "OPEN_SHARES_MAX", 2)
    opened = await share(node, ttl=60)
    await share(node, ttl=60)
    assert "2 open links" in str(await node.expect_error("update", SHARE, path=SECRET, data={"k": "v"}))
    await node.request("update", UNWRAP, opened.token)
    lasting = await share(node, ttl=600)
    node.time += 62
    await share(node, await create_token(node, SENDER))
    assert await list_open(node) == [lasting.accessor]
    assert len(node.core.components.barrier.root_view.walk("shares/")) == 4  # two entries for each open link


async def test_withdrawal_fails_if_the_link_is_being_opened(node):
    link = await share(node)
    wrapper = node.core.components.wrapping
    sender = node.core.components.tokens.compute_key("root")
    opened, withdrawn = await asyncio.gather(
        wrapper.rewrap(link.token), wrapper.withdraw_share(sender, link.accessor), return_exceptions=True
    )
    assert await list_open(node) == [opened.wrap_info.accessor]
    assert isinstance(withdrawn, BadRequest)


@pytest.mark.parametrize("name", ["wrapinfo", "shared-response"])
async def test_link_whose_record_is_missing_is_rejected(node, name):
    link, components = await share(node), node.core.components
    with components.barrier.root_view.transaction() as tx:
        tx.delete(f"cubbyhole/{components.tokens.compute_key(link.token)}/{name}")
    await tx.commit()
    assert str(await node.expect_error("update", UNWRAP, token=link.token)) == wrapping.NO_WRAP_INFO_MESSAGE
