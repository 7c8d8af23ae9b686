"""Logging in and renewing."""

import asyncio

import bcrypt
import pytest
from support.harness.node import running_node

from strongroom_node.auth.userpass import ENGINE, login, passwords
from strongroom_node.auth.userpass.passwords import COST, DUMMY_HASH
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.internal.named_paths import index_named_paths
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

WRONG = "invalid username or password"


async def test_login_returns_the_token_settings_of_the_user(users):
    fields = {
        "token_ttl": "10m",
        "token_max_ttl": "20m",
        "token_policies": "dev",
        "token_no_default_policy": True,
        "token_num_uses": 9,
        "token_explicit_max_ttl": "30m",
        "token_bound_cidrs": "127.0.0.1/32",
        "token_type": "service",
    }
    await users.request("update", "users/ann", {"password": "p", **fields})
    result = (await users.request("update", "login/ANN", {"password": "p"}, address="127.0.0.1")).login
    assert (result.display_name, result.alias, result.metadata) == ("ann", "ann", {"username": "ann"})
    assert result.records == ("user/ann",)
    assert (result.token.policies, result.token.no_default_policy, result.token.num_uses) == (("dev",), True, 9)
    assert (result.token.ttl, result.token.max_ttl, result.token.explicit_max_ttl, result.token.type) == (
        600,
        1200,
        1800,
        "service",
    )
    assert result.token.bound_cidrs == ("127.0.0.1",)


@pytest.mark.guarantee(label="G35")
async def test_wrong_password_and_unknown_user_are_indistinguishable(users, monkeypatch):
    work = []
    real = bcrypt.checkpw
    monkeypatch.setattr(bcrypt, "checkpw", lambda candidate, stored: work.append(stored) or real(candidate, stored))
    await users.request("update", "users/ann", {"password": "s3cret"})
    messages = []
    for name, password in (("ann", "wrong"), ("nobody", "s3cret"), ("ann", "S3CRET"), ("nobody", "x" * 80)):
        with pytest.raises(CredentialsInvalid) as caught:
            await users.request("update", f"login/{name}", {"password": password})
        messages.append(caught.value.messages)
    assert messages == [(WRONG,)] * 4
    assert len(work) == 4, "each of them cost one comparison"


@pytest.mark.integration
def test_dummy_hash_has_the_cost_of_a_real_hash():
    assert DUMMY_HASH.startswith(b"$2b$%02d$" % COST)
    assert not bcrypt.checkpw(b"", DUMMY_HASH)


async def test_login_requires_a_password(users):
    await users.request("update", "users/ann", {"password": "s3cret"})
    for data in ({}, {"password": ""}):
        with pytest.raises(BadRequest, match="missing password") as caught:
            await users.request("update", "login/ann", data)
        assert not isinstance(caught.value, CredentialsInvalid)


async def test_password_longer_than_72_bytes_does_not_match_its_prefix(users):
    """bcrypt reads only 72 bytes, so without a check any suffix would be accepted."""
    await users.request("update", "users/ann", {"password": "x" * 72})
    assert await users.request("update", "login/ann", {"password": "x" * 72})
    with pytest.raises(CredentialsInvalid):
        await users.request("update", "login/ann", {"password": "x" * 73})


@pytest.mark.parametrize("password", ["a\0b", "\0b", "ß🔐b", " b", "\ud800b"])
async def test_every_password_character_is_significant(users, password):
    await users.request("update", "users/ann", {"password": password})
    assert await users.request("update", "login/ann", {"password": password})
    for wrong in (password[:-1] + "c", password[:-1], password.strip() if password != password.strip() else "c"):
        with pytest.raises(BadRequest):
            await users.request("update", "login/ann", {"password": wrong})


async def test_bound_cidrs_are_checked_only_after_the_password_is_verified(users):
    fields = {"password": "p", "token_bound_cidrs": ["10.0.0.0/8", "192.0.2.1", "2001:db8::/32"]}
    await users.request("update", "users/far", fields)
    for address in ("127.0.0.1", "", "@unix", "11.0.0.1", "::1"):
        with pytest.raises(PermissionDenied):
            await users.request("update", "login/far", {"password": "p"}, address=address)
        with pytest.raises(CredentialsInvalid):
            await users.request("update", "login/far", {"password": "wrong"}, address=address)
    for address in ("10.255.0.1", "192.0.2.1", "::ffff:10.1.2.3", "2001:db8::7"):
        assert await users.request("update", "login/far", {"password": "p"}, address=address)


@pytest.mark.integration
async def test_login_fails_if_the_password_changes_during_the_comparison(users, monkeypatch):
    await users.request("update", "users/ann", {"password": "old"})
    started, resume = asyncio.Event(), asyncio.Event()

    async def run_when_resumed(work, *args):
        started.set()
        await resume.wait()
        return work(*args)

    monkeypatch.setattr(users.system, "run_blocking", run_when_resumed)
    login = asyncio.ensure_future(users.request("update", "login/ann", {"password": "old"}))
    await asyncio.wait_for(started.wait(), 60)
    monkeypatch.undo()
    await users.request("update", "users/ann/password", {"password": "new"})
    resume.set()
    with pytest.raises(CredentialsInvalid):
        await login


async def test_login_fails_if_the_user_is_deleted_during_the_rehash(users, monkeypatch):
    password_hash = bcrypt.hashpw(b"right", bcrypt.gensalt(5)).decode()
    await users.request("update", "users/ann", {"password_hash": password_hash})
    hashed = login.hash_password
    started, resume = asyncio.Event(), asyncio.Event()
    real = users.system.run_blocking

    async def run_when_resumed(work, *args):
        if work is hashed:
            started.set()
            await resume.wait()
        return await real(work, *args)

    monkeypatch.setattr(users.system, "run_blocking", run_when_resumed)
    attempt = asyncio.ensure_future(users.request("update", "login/ann", {"password": "right"}))
    await asyncio.wait_for(started.wait(), 60)
    await users.request("delete", "users/ann")
    resume.set()
    with pytest.raises(CredentialsInvalid):
        await attempt


@pytest.mark.integration
@pytest.mark.parametrize("cost", [4, 5, 7])
async def test_checking_an_imported_hash_takes_at_least_the_standard_bcrypt_cost_and_a_login_rehashes_it(
    users, monkeypatch, cost
):
    """Timing must not reveal which users exist. A costlier hash reveals it only until the first successful login."""
    monkeypatch.setattr(passwords, "COST", 6)
    password_hash = bcrypt.hashpw(b"right", bcrypt.gensalt(cost)).decode()
    await users.request("update", "users/ann", {"password_hash": password_hash, "token_policies": "dev"})
    work = []
    real = bcrypt.checkpw
    monkeypatch.setattr(
        bcrypt, "checkpw", lambda candidate, stored: work.append(1 << int(stored[4:6])) or real(candidate, stored)
    )
    for _ in range(2):
        with pytest.raises(CredentialsInvalid):
            await users.request("update", "login/ann", {"password": "wrong"})
    assert sum(work) == 2 * max(1 << 6, 1 << cost)
    auths = await asyncio.gather(*(users.request("update", "login/ann", {"password": "right"}) for _ in range(3)))
    assert [response.login.token.policies for response in auths] == [("dev",)] * 3
    assert users.engine.get_user("ann").password_hash.startswith(b"$2b$06$")
    work.clear()
    with pytest.raises(CredentialsInvalid):
        await users.request("update", "login/ann", {"password": "wrong"})
    assert work == [1 << 6]


def build_renewal(*policies, name="ann"):
    token = TokenEntry(key="h", policies=policies, meta={"username": name})
    return Request(Operation.RENEW, "auth/token/renew-self", auth=token)


async def test_renewal_uses_the_current_user_settings(users):
    fields = {"password": "p", "token_policies": ["dev"], "token_ttl": 60, "token_max_ttl": 120}
    await users.request("update", "users/ann", fields)
    result = (await ENGINE.renew_login(users.engine, build_renewal("default", "dev"))).login
    assert (result.token.ttl, result.token.max_ttl, result.token.period) == (60, 120, 0)
    await users.request("update", "users/ann", {"token_policies": ["ops"]})
    with pytest.raises(BadRequest, match="policies have changed, not renewing"):
        await ENGINE.renew_login(users.engine, build_renewal("default", "dev"))
    await users.request("delete", "users/ann")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(users.engine, build_renewal("default", "ops"))


async def test_lockout_alias_is_the_lowercase_username(users):
    fields = next(iter(index_named_paths(login.PATHS).values())).read({"username": "Ann"})
    request = Request(Operation.UPDATE, "auth/userpass/login/Ann", fields=fields)
    assert ENGINE.get_login_alias(request) == "ann"


async def test_correct_password_is_denied_if_parallel_guesses_lock_the_user_out_during_its_check(monkeypatch):
    authenticate_user = login.authenticate_user

    async def lock_out_and_authenticate(engine, name, password):
        for _ in range(5):
            node.core.components.lockout.record_failure(engine.mount, name)
        return await authenticate_user(engine, name, password)

    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        await node.request("update", "auth/userpass/users/ann", password="p")
        monkeypatch.setattr(login, "authenticate_user", lock_out_and_authenticate)
        with pytest.raises(PermissionDenied):
            await node.request("update", "auth/userpass/login/ann", "", password="p")
