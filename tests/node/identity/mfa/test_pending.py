"""Pending logins, which wait for their second factor."""

import asyncio

import msgspec
import pytest

from strongroom_node.identity.mfa.pending import PENDING_TTL_SECONDS, PendingLogins
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token_fields import TokenParams

RECORDED = bytes.fromhex(
    "85a461757468de0019a8706f6c696369657392a161a162ac646973706c61795f6e616d65a86c6461702d616e6ea86d6574616461746181a8"
    "757365726e616d65a3616e6ea8696e7465726e616c81a870617373776f7264a170aa616c6961735f6e616d65a3616e6eae616c6961735f6d"
    "6574616461746180ad67726f75705f616c696173657391a167a374746ccb404e000000000000a76d61785f74746ccb0000000000000000b0"
    "6578706c696369745f6d61785f74746ccb0000000000000000a6706572696f64cb0000000000000000a86e756d5f7573657305a972656e65"
    "7761626c65c3ab626f756e645f636964727391aa31302e302e302e302f38b07374726963746c795f62696e645f6970c2b16e6f5f64656661"
    "756c745f706f6c696379c2aa746f6b656e5f74797065a56261746368ac636c69656e745f746f6b656ea0a86163636573736f72a0ae746f6b"
    "656e5f706f6c696369657390b16964656e746974795f706f6c696369657390a9656e746974795f6964a165a66f727068616ec3ae6c656173"
    "655f6475726174696f6e00af6d66615f726571756972656d656e74c0a470617468b3617574682f6c6461702f6c6f67696e2f616e6ea86163"
    "636573736f72a178a761646472657373a831302e302e302e31a4656e6473cb41cdcd6500000000"
)
"""A pending login as commit 3d9ad31 stored it."""

CONTEXT = {"path": "auth/ldap/login/ann", "accessor": "a", "address": "10.0.0.1", "record_indexes": {"config": 7}}
OLD_ID = "3f2b8c1e-7a4d-4e9b-8c55-0d6f1a2b3c4d"


async def put_old_login(mfa, clock, **fields):
    record = msgspec.msgpack.decode(RECORDED) | {"ends": clock() + 1} | fields
    with mfa.view.transaction() as tx:
        tx.put(f"login/{OLD_ID}", msgspec.msgpack.encode(record))
    await tx.commit()


async def test_storage_keys_have_no_usable_id(mfa):
    logins = PendingLogins(mfa)
    request_id = await logins.store(Login(records=()), "e", **CONTEXT)
    assert logins.get(request_id) is not None
    assert not any(logins.get(segment) for key in mfa.view.walk() for segment in key.split("/"))


async def test_login_that_is_stored_under_its_id_is_valid_but_cannot_enroll(mfa, clock):
    logins = PendingLogins(mfa)
    await put_old_login(mfa, clock)
    with pytest.raises(BadRequest, match="log in again"):
        await logins.add_new_secret(OLD_ID, "method", TOTP(secret=b"s" * 20))
    assert await logins.consume(OLD_ID) is not None
    assert mfa.view.walk() == []


async def test_updates_that_an_earlier_release_listed_as_records_are_not_taken_for_records(mfa, clock):
    await put_old_login(mfa, clock, changes={"config": 7, "pending-group-update": -1, "pending-metadata-update": -1})
    assert PendingLogins(mfa).get(OLD_ID).record_indexes == {"config": 7}


async def test_pending_login_can_be_consumed_only_once(mfa):
    logins = PendingLogins(mfa)
    login = Login(
        records=("config",),
        display_name="ann",
        metadata={"b": "c"},
        internal={"a": [1]},
        token=TokenParams(policies=("p",), ttl=9),
    )
    request_id = await logins.store(login, "e", **CONTEXT)
    pending = PendingLogins(mfa).get(request_id)
    assert (pending.login, pending.entity_id, pending.record_indexes) == (login, "e", {"config": 7})
    results = await asyncio.gather(*(logins.consume(request_id) for _ in range(3)))
    assert sorted(result is not None for result in results) == [False, False, True]
    assert logins.get(request_id) is None
    assert mfa.view.walk() == []


async def test_stored_record_is_compatible_with_the_first_release(mfa, clock):
    logins = PendingLogins(mfa)
    token = TokenParams(policies=("a", "b"), ttl=60, num_uses=5, bound_cidrs=("10.0.0.0/8",), type="batch")
    login = Login(
        records=(), display_name="ldap-ann", metadata={"username": "ann"}, internal={"password": "p"}, token=token
    )
    await logins.store(login, "e", **CONTEXT)
    (name,) = mfa.view.list_page("login")
    recorded = msgspec.msgpack.decode(RECORDED)
    stored = msgspec.msgpack.decode(mfa.view.get(f"login/{name}"))
    used = recorded["auth"].keys() & stored["auth"].keys()
    assert {name: stored["auth"][name] for name in used} == {name: recorded["auth"][name] for name in used}
    assert {"policies", "ttl", "token_type", "entity_id", "internal", "strictly_bind_ip"} < used
    await put_old_login(mfa, clock)
    pending = logins.get(OLD_ID)
    assert (pending.entity_id, pending.login) == ("e", login)


async def test_pending_logins_expire_and_are_deleted(mfa, clock):
    logins = PendingLogins(mfa)
    old = [await logins.store(Login(records=()), "", **CONTEXT) for _ in range(3)]
    clock.advance(PENDING_TTL_SECONDS)
    assert logins.get(old[0]) is None
    assert await logins.consume(old[0]) is None
    new = await logins.store(Login(records=()), "", **CONTEXT)
    assert len(mfa.view.list_page("login")) == 1
    assert logins.get(new) is not None


def test_pending_login_lookup_returns_none_for_an_invalid_request_id(mfa):
    logins = PendingLogins(mfa)
    assert logins.get("") is None
    assert logins.get("../enforcement/all") is None
