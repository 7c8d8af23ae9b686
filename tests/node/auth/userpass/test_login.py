"""Logging in and renewing."""

import asyncio

import bcrypt
import pytest

from strongroom_node.auth.userpass import ENGINE, login, passwords
from strongroom_node.auth.userpass.passwords import COST, DUMMY_HASH
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.names.named_paths import index_named_paths
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

WRONG = "invalid username or password"


async def test_a_login_answers_what_the_user_was_given(users):
    given = {
        "token_ttl": "10m",
        "token_max_ttl": "20m",
        "token_policies": "dev",
        "token_no_default_policy": True,
        "token_num_uses": 9,
        "token_explicit_max_ttl": "30m",
        "token_bound_cidrs": "127.0.0.1/32",
        "token_type": "service",
    }
    await users.request("update", "users/ann", {"password": "p", **given})
    answer = (await users.request("update", "login/ANN", {"password": "p"}, address="127.0.0.1")).login
    assert (answer.display_name, answer.alias, answer.metadata) == ("ann", "ann", {"username": "ann"})
    assert answer.records == ("user/ann",)
    assert (answer.token.policies, answer.token.no_default_policy, answer.token.num_uses) == (("dev",), True, 9)
    assert (answer.token.ttl, answer.token.max_ttl, answer.token.explicit_max_ttl, answer.token.type) == (
        600,
        1200,
        1800,
        "service",
    )
    assert answer.token.bound_cidrs == ("127.0.0.1",)


async def test_a_wrong_password_and_an_unknown_user_look_the_same(users, monkeypatch):
    work = []
    real = bcrypt.checkpw
    monkeypatch.setattr(bcrypt, "checkpw", lambda given, known: work.append(known) or real(given, known))
    await users.request("update", "users/ann", {"password": "s3cret"})
    told = []
    for name, password in (("ann", "wrong"), ("nobody", "s3cret"), ("ann", "S3CRET"), ("nobody", "x" * 80)):
        with pytest.raises(CredentialsInvalid) as caught:
            await users.request("update", f"login/{name}", {"password": password})
        told.append(caught.value.messages)
    assert told == [(WRONG,)] * 4
    assert len(work) == 4, "each of them cost one comparison"


@pytest.mark.integration
def test_the_hash_of_nobody_costs_what_a_users_hash_costs():
    assert DUMMY_HASH.startswith(b"$2b$%02d$" % COST)
    assert not bcrypt.checkpw(b"", DUMMY_HASH)


async def test_a_password_is_needed(users):
    await users.request("update", "users/ann", {"password": "s3cret"})
    for data in ({}, {"password": ""}):
        with pytest.raises(BadRequest, match="missing password") as caught:
            await users.request("update", "login/ann", data)
        assert not isinstance(caught.value, CredentialsInvalid)


async def test_a_longer_password_that_begins_alike_is_wrong(users):
    """bcrypt reads 72 bytes: without the rule everything after them would be free to guess."""
    await users.request("update", "users/ann", {"password": "x" * 72})
    assert await users.request("update", "login/ann", {"password": "x" * 72})
    with pytest.raises(CredentialsInvalid):
        await users.request("update", "login/ann", {"password": "x" * 73})


@pytest.mark.parametrize("password", ["a\0b", "\0b", "ß🔐b", " b", "\ud800b"])
async def test_every_character_counts(users, password):
    await users.request("update", "users/ann", {"password": password})
    assert await users.request("update", "login/ann", {"password": password})
    for wrong in (password[:-1] + "c", password[:-1], password.strip() if password != password.strip() else "c"):
        with pytest.raises(BadRequest):
            await users.request("update", "login/ann", {"password": wrong})


async def test_only_who_knows_the_password_learns_of_the_address_rule(users):
    given = {"password": "p", "token_bound_cidrs": ["10.0.0.0/8", "192.0.2.1", "2001:db8::/32"]}
    await users.request("update", "users/far", given)
    for address in ("127.0.0.1", "", "@unix", "11.0.0.1", "::1"):
        with pytest.raises(PermissionDenied):
            await users.request("update", "login/far", {"password": "p"}, address=address)
        with pytest.raises(CredentialsInvalid):
            await users.request("update", "login/far", {"password": "wrong"}, address=address)
    for address in ("10.255.0.1", "192.0.2.1", "::ffff:10.1.2.3", "2001:db8::7"):
        assert await users.request("update", "login/far", {"password": "p"}, address=address)


@pytest.mark.integration
async def test_a_password_that_changes_while_it_is_compared_lets_nobody_in(users, monkeypatch):
    await users.request("update", "users/ann", {"password": "old"})
    started, go_on = asyncio.Event(), asyncio.Event()

    async def held(work, *args):
        started.set()
        await go_on.wait()
        return work(*args)

    monkeypatch.setattr(users.system, "run_blocking", held)
    login = asyncio.ensure_future(users.request("update", "login/ann", {"password": "old"}))
    await asyncio.wait_for(started.wait(), 60)
    monkeypatch.undo()
    await users.request("update", "users/ann/password", {"password": "new"})
    go_on.set()
    with pytest.raises(CredentialsInvalid):
        await login


async def test_a_user_who_goes_while_their_hash_is_taken_anew_does_not_get_in(users, monkeypatch):
    ready = bcrypt.hashpw(b"right", bcrypt.gensalt(5)).decode()
    await users.request("update", "users/ann", {"password_hash": ready})
    hashed = login.hash_password
    started, go_on = asyncio.Event(), asyncio.Event()
    real = users.system.run_blocking

    async def held(work, *args):
        if work is hashed:
            started.set()
            await go_on.wait()
        return await real(work, *args)

    monkeypatch.setattr(users.system, "run_blocking", held)
    attempt = asyncio.ensure_future(users.request("update", "login/ann", {"password": "right"}))
    await asyncio.wait_for(started.wait(), 60)
    await users.request("delete", "users/ann")
    go_on.set()
    with pytest.raises(CredentialsInvalid):
        await attempt


@pytest.mark.integration
@pytest.mark.parametrize("cost", [4, 5, 7])
async def test_a_hash_that_was_taken_over_costs_what_others_do(users, monkeypatch, cost):
    """How long a wrong password takes must not tell who exists; a dearer hash tells until the first right login."""
    monkeypatch.setattr(passwords, "COST", 6)
    ready = bcrypt.hashpw(b"right", bcrypt.gensalt(cost)).decode()
    await users.request("update", "users/ann", {"password_hash": ready, "token_policies": "dev"})
    work = []
    real = bcrypt.checkpw
    monkeypatch.setattr(bcrypt, "checkpw", lambda given, known: work.append(1 << int(known[4:6])) or real(given, known))
    for _ in range(2):
        with pytest.raises(CredentialsInvalid):
            await users.request("update", "login/ann", {"password": "wrong"})
    assert sum(work) == 2 * max(1 << 6, 1 << cost)
    auths = await asyncio.gather(*(users.request("update", "login/ann", {"password": "right"}) for _ in range(3)))
    assert [answer.login.token.policies for answer in auths] == [("dev",)] * 3
    assert users.engine.get_user("ann").password_hash.startswith(b"$2b$06$")
    work.clear()
    with pytest.raises(CredentialsInvalid):
        await users.request("update", "login/ann", {"password": "wrong"})
    assert work == [1 << 6]


def renewal(*policies, name="ann"):
    token = TokenEntry(key="h", policies=policies, meta={"username": name})
    return Request(Operation.RENEW, "auth/token/renew-self", auth=token)


async def test_renewal_follows_the_user(users):
    given = {"password": "p", "token_policies": ["dev"], "token_ttl": 60, "token_max_ttl": 120}
    await users.request("update", "users/ann", given)
    answer = (await ENGINE.renew_login(users.engine, renewal("default", "dev"))).login
    assert (answer.token.ttl, answer.token.max_ttl, answer.token.period) == (60, 120, 0)
    await users.request("update", "users/ann", {"token_policies": ["ops"]})
    with pytest.raises(BadRequest, match="policies have changed, not renewing"):
        await ENGINE.renew_login(users.engine, renewal("default", "dev"))
    await users.request("delete", "users/ann")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(users.engine, renewal("default", "ops"))


async def test_the_alias_is_known_before_the_login(users):
    fields = next(iter(index_named_paths(login.PATHS).values())).read({"username": "Ann"})
    request = Request(Operation.UPDATE, "auth/userpass/login/Ann", fields=fields)
    assert ENGINE.alias_of_login(request) == "ann"
