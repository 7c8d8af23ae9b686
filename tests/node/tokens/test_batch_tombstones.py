"""A batch token ends with its user, role or auth method, although it is not stored."""

import asyncio

import pytest
from msgspec.structs import replace
from support.harness.namespaces import list_keys
from support.harness.node import running_node
from support.samples.people import People

from strongroom_node.core.logins import LoginProcessor
from strongroom_node.core.mounts.deletions import DeletionService
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.tokens import batch_tombstones
from strongroom_node.tokens.login import LoginContext, draft_login_token
from strongroom_node.tokens.tombstones import TokenSelector
from strongroom_node.tokens.ttl import TTLLimits

DAY_SECONDS = 86_400
RECORDS = {"role": "auth/approle/role/", "user": "auth/userpass/users/", "token role": "auth/token/roles/"}
FIELDS = {
    "role": {"token_policies": "all", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1"},
    "user": {"token_policies": "all,admin", "password": "correct-horse"},
    "token role": {"allowed_policies": "all", "orphan": True, "renewable": False},
}


class BatchLogins(People):
    prefix = ""

    async def issue(self, kind, name="a"):
        """Write a record, and return a batch token of it."""
        role_id = {"role_id": name} if kind == "role" else {}
        await self.write(self.prefix + RECORDS[kind] + name, token_type="batch", **FIELDS[kind], **role_id)
        if kind == "token role":
            response = await self.write(f"{self.prefix}auth/token/create/{name}")
        elif kind == "role":
            response = await self.write(f"{self.prefix}auth/approle/login", "", role_id=name)
        else:
            response = await self.write(f"{self.prefix}auth/userpass/login/{name}", "", password="correct-horse")
        assert response.auth.client_token.startswith("hvb.")
        return response.auth.client_token

    async def delete(self, path):
        await self.node.request("delete", self.prefix + path)

    async def list_valid(self, *tokens):
        return [token for token in tokens if await self.is_valid(token, "team/")]


@pytest.fixture
async def logins():
    async with running_node() as node:
        logins = await BatchLogins(node).set_up()
        for prefix in ("", "team/"):
            for method in ("approle", "userpass"):
                await logins.write(f"{prefix}sys/auth/{method}", type=method)
        await logins.run_due_work(60)  # tasks start some seconds after a node becomes active
        yield logins


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("kind", RECORDS)
async def test_batch_token_ends_with_its_record_and_a_namesake_keeps_its_own(logins, kind, prefix):
    logins.prefix = prefix
    first = await logins.issue(kind)
    bystander = await logins.issue(kind, "ab")
    await logins.delete(RECORDS[kind] + "a")
    second = await logins.issue(kind)  # at the same time by the clock
    assert await logins.list_valid(first, second, bystander) == [second, bystander]
    await logins.run_due_work(3600)
    assert await logins.list_valid(first, second, bystander) == [second, bystander]
    await logins.delete(RECORDS[kind] + "a")
    assert await logins.list_valid(first, second, bystander) == [bystander]


async def test_batch_token_ends_if_its_user_loses_a_policy(logins):
    token = await logins.issue("user")
    await logins.write(RECORDS["user"] + "a", token_policies="all")
    assert await logins.list_valid(token) == []


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("way", ["trash", "move"])
async def test_auth_method_that_returns_revives_no_batch_token(logins, prefix, way):
    logins.prefix = prefix
    former = await logins.issue("role")
    bystander = await logins.issue("user")
    if way == "trash":
        await logins.delete("sys/auth/approle")
        assert await logins.list_valid(former) == []
        await logins.write(f"{prefix}sys/trash/auth/approle")
    else:
        for source, target in (("approle", "moved"), ("moved", "approle")):
            await logins.write(f"{prefix}sys/remount", **{"from": f"auth/{source}", "to": f"auth/{target}"})
    later = await logins.issue("role")
    assert await logins.list_valid(former, later, bystander) == [later, bystander]


@pytest.mark.parametrize(("tuned_days", "later_days", "kept_days"), [(1, 1, 32), (40, 40, 40), (40, 1, 40)])
async def test_tombstone_is_kept_for_the_longest_ttl(logins, tuned_days, later_days, kept_days):
    def list_tombstones():
        return [key for key in list_keys(logins.node) if "lease/batch-tombstone/" in key]

    for days in (tuned_days, later_days):
        await logins.write("sys/auth/approle/tune", max_lease_ttl=days * DAY_SECONDS)
        await logins.issue("role")
        await logins.delete(RECORDS["role"] + "a")
    await logins.run_due_work(kept_days * DAY_SECONDS - 1)
    assert list_tombstones()
    await logins.run_due_work(3600)
    assert list_tombstones() == []


@pytest.mark.parametrize("path", ["auth/approle/role/a", "sys/auth/approle"])
@pytest.mark.parametrize("later_ttl", ["24h", "system"])
async def test_token_from_before_a_lower_max_ttl_does_not_outlive_its_tombstone(logins, path, later_ttl):
    await logins.write("sys/auth/approle/tune", default_lease_ttl="2160h", max_lease_ttl="2160h")
    token = await logins.issue("role")
    bystander = await logins.issue("role", "b")
    await logins.write("sys/auth/approle/tune", default_lease_ttl="1h", max_lease_ttl=later_ttl)
    await logins.delete(path)
    await logins.run_due_work(89 * DAY_SECONDS)
    assert await logins.list_valid(token, bystander) == ([] if path.startswith("sys/") else [bystander])
    await logins.run_due_work(2 * DAY_SECONDS)
    assert [key for key in list_keys(logins.node) if "batch" in key and "lease/" in key] == []


async def test_token_from_before_a_lower_server_limit_does_not_outlive_its_tombstone(logins):
    token = await logins.issue("role")
    logins.node.core.components.mounts.default_limits = TTLLimits(3600, 3600)
    await logins.delete(RECORDS["role"] + "a")
    await logins.run_due_work(31 * DAY_SECONDS)
    assert await logins.list_valid(token) == []


@pytest.mark.parametrize("path", ["auth/approle/role/a", "sys/auth/approle"])
@pytest.mark.parametrize("lowered_by", ["server", "previous release"])
async def test_token_from_before_an_unrecorded_lower_limit_stays_invalid(logins, monkeypatch, path, lowered_by):
    mounts = logins.node.core.components.mounts

    async def set_ttl(days):
        seconds = days * DAY_SECONDS
        if lowered_by == "server":
            mounts.default_limits = TTLLimits(seconds, seconds)
        else:
            for method in ("approle", "userpass"):
                await logins.write(f"sys/auth/{method}/tune", default_lease_ttl=seconds, max_lease_ttl=seconds)

    monkeypatch.setattr(DeletionService, "retain_max_ttl", lambda *_: asyncio.sleep(0))
    await set_ttl(90)
    token = await logins.issue("role")
    other_mounts_token = await logins.issue("user")
    await set_ttl(1)
    await logins.delete(path)
    if path.startswith("sys/"):
        await logins.write(path, type="approle")
    await set_ttl(90)
    logins.node.time += 1
    later = await logins.issue("role")
    await logins.run_due_work(33 * DAY_SECONDS)
    assert not [key for key in list_keys(logins.node) if "lease/batch-tombstone/" in key]
    assert await logins.list_valid(token, other_mounts_token, later) == [other_mounts_token, later]


async def expire_tombstone(logins, mount_path, time):
    components = logins.node.core.components
    with components.scope.view("").transaction() as tx:
        key = components.tokens.batch_tombstones.put(tx, TokenSelector(mount_path, "role"), "a", time)
    await tx.commit()
    await components.tokens.batch_tombstones.delete(key)


async def test_cutoffs_never_go_back_and_the_latest_are_kept(logins, monkeypatch):
    monkeypatch.setattr(batch_tombstones, "CUTOFFS_MAX", 2)
    for name, time in (("a", 30), ("b", 10), ("a", 5), ("c", 20)):
        await expire_tombstone(logins, f"auth/{name}/", time)
    draft = TokenEntry(key="", type="batch", creation_time=10, creation_ttl=90 * DAY_SECONDS)
    store = logins.node.core.components.tokens.batch_tombstones
    assert [name for name in "abc" if store.is_invalidated(replace(draft, path=f"auth/{name}/login"))] == ["a", "c"]


async def test_cutoff_from_a_clock_that_was_ahead_rejects_no_token_with_the_default_ttl(logins):
    await expire_tombstone(logins, "auth/approle/", logins.node.time + 365 * DAY_SECONDS)
    assert await logins.list_valid(await logins.issue("role"))


async def test_expiry_of_a_tombstone_leaves_the_later_ones_in_force(logins):
    await logins.issue("role")
    await logins.delete(RECORDS["role"] + "a")
    await logins.run_due_work(10 * DAY_SECONDS)
    token = await logins.issue("role", "b")
    await logins.delete(RECORDS["role"] + "b")
    await logins.run_due_work(23 * DAY_SECONDS)
    assert await logins.list_valid(token) == []


async def test_later_token_of_an_older_node_is_valid_without_an_exemption(logins, monkeypatch):
    await logins.issue("role")
    await logins.delete(RECORDS["role"] + "a")
    monkeypatch.setattr(logins.node.core.components.tokens.batch_tombstones, "add_exemptions", lambda _draft: {})
    logins.node.time += 1
    assert await logins.list_valid(await logins.issue("role"))


async def test_batch_login_fails_if_its_role_is_deleted_meanwhile(logins, monkeypatch):
    monkeypatch.setattr(LoginProcessor, "_apply_updates", lambda *_: logins.delete(RECORDS["role"] + "a"))
    with pytest.raises(BadRequest, match="deleted or changed during the request"):
        await logins.issue("role")


async def test_batch_token_ends_with_a_role_that_its_metadata_does_not_name(logins):
    await logins.write("sys/auth/aws", type="aws")
    await logins.write("auth/aws/role/a", bound_iam_principal_arn="arn:aws:iam::123456789012:*")
    login = Login(records=(), internal={"role": "a", "arn": "x"}, token=TokenParams(policies=("all",)))
    context = LoginContext("auth/aws/login", "batch", TTLLimits(60, 60), 0)
    draft = draft_login_token(login, "", (), context, logins.node.time).entry
    token, entry = await logins.node.core.components.tokens.create(draft)
    assert (entry.internal, await logins.list_valid(token)) == ({"role": "a"}, [token])
    await logins.delete("auth/aws/role/a")
    assert await logins.list_valid(token) == []


@pytest.mark.parametrize("path", ["", "auth/ldap/login/a//../b"])
async def test_batch_token_with_an_unusual_path_is_valid(logins, path):
    draft = TokenEntry(key="", type="batch", policies=("all",), creation_time=logins.node.time, creation_ttl=60)
    token, _ = await logins.node.core.components.tokens.create(replace(draft, path=path))
    assert await logins.list_valid(token) == [token]
