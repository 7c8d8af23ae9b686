"""Recovery keys unseal only if the operator chose so, and the store holds nothing that reveals them."""

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, forge_share
from support.samples.seal_sets import UNREACHABLE, combine_seals, run_rekey, run_seal_change

from strongroom_node.config.seal import SealConfig
from strongroom_node.core.ceremonies import recovery_key
from strongroom_node.core.ceremonies.stored_keys import RECOVERY_KEY_PATH, RECOVERY_PUBLIC_KEY_PATH
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.seals.registry import create_seal
from strongroom_node.server.seals import create_seals
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage import codec
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed
from strongroom_storage.seal.shares import combine_shares


def create_unreachable_seal():
    kms = FakeKMS()
    kms.failure = UNREACHABLE
    return kms.seal()


def create_uninitialized_seal():
    stanza = SealConfig("static", settings={"current_key_id": "k1", "current_key": "file:///missing/key"})
    return create_seals([stanza], Metrics(), defer_errors=True)[0]


FAILED_SEALS = {
    "unreachable": create_unreachable_seal,
    "wrong-key": lambda: FakeKMS("another").seal(),
    "other-type": lambda: create_seal("static", STATIC),
    "uninitialized": create_uninitialized_seal,
}


@pytest.fixture
async def node(start_node):
    return await start_node(FakeKMS().seal(), recovery_unseal=True)


@pytest.mark.parametrize("create_failed_seal", FAILED_SEALS.values(), ids=FAILED_SEALS)
async def test_node_with_a_failed_seal_stays_up_and_recovery_keys_unseal_it(node, start_node, create_failed_seal):
    node = await start_node(create_failed_seal())
    status = await node.status()
    assert (status["sealed"], status["recovery_unseal"], status["t"]) == (True, True, 2)
    assert "/missing" not in status["seal_unavailable"]["reason"]
    assert (await node.unseal(*node.keys[1:], recovery=True))["unsealed_by_recovery_keys"]
    assert node.read() == b"secret"
    await run_seal_change(node, FakeKMS("new key").seal())
    assert "unsealed_by_recovery_keys" not in await node.status()
    assert (await (await start_node(FakeKMS("new key").seal())).status())["recovery_unseal"]


async def test_seal_that_the_node_started_with_gets_the_root_key_only_through_a_seal_change(node, start_node):
    node = await start_node(FakeKMS("another").seal())
    await node.unseal(*node.keys[:2], recovery=True)
    records = node.seal_manager.key_store.stored.export()
    await node.seal_manager.health_monitor.check_health()
    with pytest.raises(BadRequest, match="not of this key"):
        await run_rekey(node)
    assert node.seal_manager.key_store.stored.export() == records
    await run_seal_change(node)
    assert (await start_node(FakeKMS("another").seal())).read() == b"secret"


async def test_node_without_recovery_unseal_does_not_start_with_an_uninitialized_seal(start_node):
    assert "recovery_unseal" not in await (await start_node(create_seal("static", STATIC))).status()
    with pytest.raises(SealConfigInvalid, match="/missing/key"):
        await start_node(create_uninitialized_seal())


async def test_wrong_recovery_keys_do_not_unseal(node):
    await node.seal_manager.seal()
    with pytest.raises(BadRequest, match="recovery key does not match"):
        await node.unseal(node.keys[0], forge_share(node.keys[0]), recovery=True)
    with pytest.raises(BadRequest, match="cannot be combined"):
        await node.unseal(node.keys[0], recovery=True, migrate=True)


async def test_store_has_neither_the_wrapped_recovery_key_nor_a_readable_public_half(node):
    records = node.seal_manager.key_store.stored.export()
    combined_key = combine_shares([bytes.fromhex(key) for key in node.keys[:2]], 2)
    assert RECOVERY_KEY_PATH not in records
    assert recovery_key.derive_public_key(combined_key) not in b"".join(records.values())


async def test_recovery_keys_unseal_after_a_root_key_rotation(start_node):
    node = await start_node(combine_seals(FakeKMS("main"), FakeKMS("other")), recovery_unseal=True)
    await run_rekey(node)
    node = await start_node(create_unreachable_seal())
    assert (await node.unseal(*node.keys[:2], recovery=True))["sealed"] is False


async def test_recovery_rekey_turns_the_setting_on_keeps_it_and_turns_it_off(start_node):
    node = await start_node(FakeKMS().seal())
    stored = node.seal_manager.key_store.stored
    for fields, is_on in (
        ({}, False),
        ({"recovery_unseal": True}, True),
        ({}, True),
        ({"recovery_unseal": False}, False),
    ):
        old_key = combine_shares([bytes.fromhex(key) for key in node.keys[:2]], 2)
        node.keys = (await run_rekey(node, "rekey-recovery-key", **fields))["keys"]
        assert (stored.has_recovery_unseal, RECOVERY_KEY_PATH not in stored.export()) == (is_on, is_on)
        with pytest.raises(UnwrapFailed):
            await stored.unwrap_with_shares(old_key)


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("rekey", {"recovery_unseal": True}, "only to a rekey of the recovery"),
        ("rekey-recovery-key", {"skip_seals": ["a"]}, "does not apply"),
        ("rekey", {"skip_seals": ["a"]}, "several seals"),
    ],
)
async def test_rekey_field_that_would_have_no_effect_is_rejected(node, path, fields, message):
    with pytest.raises(BadRequest, match=message):
        await run_rekey(node, path, **fields)


async def test_recovery_unseal_needs_recovery_keys(harness, static_harness):
    with pytest.raises(BadRequest, match="recovery_unseal not applicable to seal type shamir"):
        await harness.init(recovery_unseal=True)
    with pytest.raises(BadRequest, match="recovery_unseal needs recovery keys"):
        await static_harness.request("PUT", "init", {"recovery_unseal": True})


@pytest.mark.guarantee(label="G17")
async def test_write_access_to_the_storage_cannot_turn_recovery_unseal_on(start_node):
    node = await start_node(combine_seals(FakeKMS("main"), FakeKMS("other")))
    encrypted_key, _ = codec.unpack(node.store.barrier.get_plain(RECOVERY_PUBLIC_KEY_PATH))
    await node.store.barrier.put_plain({RECOVERY_PUBLIC_KEY_PATH: codec.pack([encrypted_key, b"copy"])})
    with pytest.raises(BadRequest, match="recovery key was modified"):
        await run_rekey(node)


async def test_write_access_to_the_storage_cannot_replace_the_recovery_key(node):
    public_key = recovery_key.RecoveryPublicKey(recovery_key.derive_public_key(b"x" * 32), can_unseal=True)
    await node.store.barrier.put_plain({RECOVERY_PUBLIC_KEY_PATH: recovery_key.encode_record(public_key, b"r" * 32)})
    with pytest.raises(UnwrapFailed, match="was modified"):
        await node.seal_manager.key_store.authenticate_with_verifier(b"x" * 32)


async def test_forced_restore_may_rely_on_the_recovery_keys_of_the_snapshot(node, start_node):
    node = await start_node(FakeKMS("another").seal())
    key_store = node.seal_manager.key_store
    with pytest.raises(BadRequest, match="cannot unwrap the snapshot's root key"):
        await key_store.require_restorable(node.store.barrier.backend.get)
    assert await key_store.require_restorable(node.store.barrier.backend.get, is_forced=True) is None
