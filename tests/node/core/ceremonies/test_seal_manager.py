"""Unsealing and sealing, with valid and with forged shares."""

import asyncio
import base64

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, CeremonyHarness, forge_share

from strongroom_node.core.ceremonies.stored_keys import RECOVERY_KEY_PATH, ROOT_KEY_PATH
from strongroom_node.sdk.errors import BadRequest, Internal, Unavailable
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed

SEALED = {
    "type": "shamir",
    "initialized": True,
    "sealed": True,
    "t": 3,
    "n": 5,
    "progress": 0,
    "nonce": "",
    "version": "1.15.2",
    "build_date": "2023-11-06T11:33:28Z",
    "migration": False,
    "recovery_seal": False,
    "storage_type": "inmem",
}


async def test_the_status_has_exactly_vaults_fields(harness):
    empty = {**SEALED, "initialized": False, "t": 0, "n": 0}
    assert await harness.request("GET", "seal-status") == empty
    response = await harness.init()
    assert await harness.request("GET", "seal-status") == SEALED
    await harness.unseal(*response["keys"][:3])
    assert await harness.request("GET", "seal-status") == {
        **SEALED,
        "sealed": False,
        "cluster_name": "vault-cluster-1",
        "cluster_id": "id-1",
    }


async def test_any_three_of_five_shares_unseal_and_data_is_preserved(unsealed):
    await unsealed.write(b"kept")
    await unsealed.seal_manager.seal()
    assert unsealed.events[-1] == "sealing"
    first = await unsealed.unseal(unsealed.keys[4])
    assert (first["progress"], len(first["nonce"])) == (1, 36)
    duplicate = await unsealed.unseal(unsealed.keys[4])
    assert duplicate == {**first, "duplicate_share": True}
    second = await unsealed.unseal(base64.b64encode(bytes.fromhex(unsealed.keys[0])).decode())
    assert (second["progress"], second["nonce"]) == (2, first["nonce"])
    last = await unsealed.unseal(unsealed.keys[2].upper())
    assert (last["sealed"], last["progress"], last["nonce"]) == (False, 0, "")
    assert unsealed.read() == b"kept"


async def test_reset_restarts_the_unseal_attempt(harness):
    keys = (await harness.init())["keys"]
    before = await harness.unseal(keys[0])
    assert (await harness.request("PUT", "unseal", {"reset": True, "key": keys[1]}))["progress"] == 0
    after = await harness.unseal(keys[0])
    assert after["progress"] == 1
    assert after["nonce"] != before["nonce"]


async def test_share_of_the_wrong_length_is_rejected_without_losing_progress(harness):
    """Examples are the key of a cluster with a single share, and a truncated share."""
    keys = (await harness.init())["keys"]
    for share in ("22" * 32, keys[2][:-2]):
        with pytest.raises(BadRequest, match=r"got 32 bytes, expected 33.* still count"):
            await harness.unseal(keys[0], share)
        assert (await harness.request("GET", "seal-status"))["progress"] == 1
    await harness.unseal(keys[1], keys[2])
    assert not (await harness.request("GET", "seal-status"))["sealed"]


@pytest.mark.guarantee(label="G13")
async def test_two_valid_shares_and_a_forged_one_do_not_unseal(harness):
    keys = (await harness.init())["keys"]
    wrong_coordinate = keys[2][:-2] + ("fe" if keys[2].endswith("ff") else "ff")
    for forged in ("11" * 33, "11" * 32 + "00", wrong_coordinate, "00" * 33):
        with pytest.raises(BadRequest):
            await harness.unseal(keys[0], keys[1], forged)
        status = await harness.request("GET", "seal-status")
        assert (status["sealed"], status["progress"], status["nonce"]) == (True, 0, "")
    assert "unsealed" not in harness.events[3:]


async def test_unseal_fails_with_shares_of_another_cluster(harness):
    other = CeremonyHarness()
    await other.store.start()
    foreign = (await other.init())["keys"]
    await other.store.close()
    keys = (await harness.init())["keys"]
    with pytest.raises(BadRequest):
        await harness.unseal(keys[0], keys[1], foreign[2])
    with pytest.raises(BadRequest, match=r"message authentication failed|duplicate part"):
        await harness.unseal(*foreign[:3])
    assert harness.seal_manager.is_sealed
    assert (await harness.unseal(*keys[:3]))["sealed"] is False


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, "'key' must be specified in request body as JSON, or 'reset' set to true"),
        ({"key": None}, "'key' must be specified in request body as JSON, or 'reset' set to true"),
        ({"key": ""}, "'key' must be specified in request body as JSON, or 'reset' set to true"),
        ({"key": 5}, "failed to decode JSON input: "),
        ({"key": "zz"}, "'key' must be a valid hex or base64 string"),
        ({"key": "AAAA"}, "invalid key: key is shorter than minimum 16 bytes"),
        ({"key": "00" * 34}, "invalid key: key is longer than maximum 33 bytes"),
        ({"key": "00" * 1_000_000}, "key is longer than maximum 33 bytes"),
        ({"key": "00" * 33, "migrate": True}, "can't perform a seal migration, no migration seal found"),
        ([1], "failed to decode JSON input: "),
        ("text", "failed to decode JSON input: "),
    ],
)
async def test_malformed_share_is_rejected_and_not_counted(harness, body, message):
    await harness.init()
    with pytest.raises(BadRequest) as raised:
        await harness.request("PUT", "unseal", body)
    assert raised.value.messages[0].startswith(message)
    assert (await harness.request("GET", "seal-status"))["progress"] == 0


async def test_unseal_is_rejected_before_init_and_is_a_noop_when_unsealed(harness):
    with pytest.raises(BadRequest, match=r"^Vault is not initialized$"):
        await harness.unseal("00" * 33)
    assert (await harness.request("PUT", "unseal", {"reset": True}))["initialized"] is False
    keys = (await harness.init(1, 1))["keys"]
    await harness.unseal(keys[0])
    assert (await harness.unseal("11" * 33))["sealed"] is False
    with pytest.raises(BadRequest, match="vault is unsealed"):
        await harness.request("PUT", "unseal", {"reset": True})


async def test_concurrent_shares_unseal_once(harness):
    keys = (await harness.init())["keys"]
    harness.events.clear()
    await asyncio.gather(*(harness.unseal(key) for key in keys for _ in range(3)))
    assert harness.events == ["unsealed"]


async def test_failed_post_unseal_setup_leaves_the_node_sealed(harness):
    keys = (await harness.init(1, 1))["keys"]
    harness.fail_next = RuntimeError("broken mount table")
    with pytest.raises(RuntimeError):
        await harness.unseal(keys[0])
    assert harness.seal_manager.is_sealed
    assert (await harness.unseal(keys[0]))["sealed"] is False


async def test_sealing_cancels_ceremonies_in_progress(unsealed):
    await unsealed.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1})
    await unsealed.request("PUT", "generate-root/attempt", {})
    await unsealed.seal_manager.seal()
    await unsealed.seal_manager.seal()
    assert unsealed.events.count("sealing") == 2  # one of them during init
    await unsealed.unseal(*unsealed.keys[:3])
    assert (await unsealed.request("GET", "rekey/init"))["started"] is False
    assert (await unsealed.request("GET", "generate-root/attempt"))["started"] is False


async def test_stop_seals_the_barrier_without_running_the_seal_callbacks(unsealed):
    before = list(unsealed.events)
    await unsealed.seal_manager.stop()
    assert unsealed.seal_manager.is_sealed
    assert unsealed.events == before


async def test_repr_hides_the_shares(unsealed):
    for component in (
        unsealed.seal_manager,
        unsealed.seal,
        unsealed.seal_manager.rekey,
        unsealed.seal_manager.generate_root,
    ):
        assert not any(key[:16] in repr(component) for key in unsealed.keys)


# Auto-unseal


async def test_static_seal_unseals_at_startup(unsealed_static):
    await unsealed_static.write(b"kept")
    unsealed_static.store.barrier.seal()
    restarted = CeremonyHarness("static", STATIC, unsealed_static.store)
    await restarted.seal_manager.start()
    assert not restarted.seal_manager.is_sealed
    assert restarted.read() == b"kept"
    assert restarted.events == ["unsealed"]


async def test_node_stays_sealed_at_startup_if_uninitialized_or_shamir(harness, static_harness):
    await static_harness.seal_manager.start()
    await harness.seal_manager.start()
    await harness.init()
    await harness.seal_manager.start()
    assert harness.seal_manager.is_sealed
    assert static_harness.seal_manager.is_sealed


async def test_recovery_keys_unseal_a_manually_sealed_node_only_with_the_right_seal(unsealed_static):
    await unsealed_static.seal_manager.seal()
    with pytest.raises(BadRequest, match="recovery key does not match"):
        await unsealed_static.unseal(unsealed_static.keys[0], forge_share(unsealed_static.keys[0]))
    assert unsealed_static.seal_manager.is_sealed
    assert (await unsealed_static.unseal(*unsealed_static.keys[:2]))["sealed"] is False
    unsealed_static.store.barrier.seal()
    wrong_key = CeremonyHarness("static", {**STATIC, "current_key": "22" * 32}, unsealed_static.store)
    with pytest.raises(BadRequest):
        await wrong_key.unseal(*unsealed_static.keys[:2])
    with pytest.raises(UnwrapFailed):
        await wrong_key.seal_manager.start()
    assert wrong_key.seal_manager.is_sealed


async def test_unseal_is_rejected_without_recovery_keys(static_harness):
    await static_harness.request("PUT", "init", {})
    await static_harness.seal_manager.seal()
    with pytest.raises(BadRequest, match="no recovery key found"):
        await static_harness.unseal("11" * 32)
    assert static_harness.seal_manager.is_sealed


async def test_static_seal_unseals_with_its_previous_key_and_rewraps_with_its_current_key(unsealed_static):
    store = unsealed_static.store
    store.barrier.seal()
    rotated = {"current_key_id": "k2", "current_key": "22" * 32}
    both = CeremonyHarness("static", {**rotated, "previous_key_id": "k1", "previous_key": "11" * 32}, store)
    await both.seal_manager.start()
    assert not both.seal_manager.is_sealed
    await both.seal_manager.health_monitor.check_health()
    store.barrier.seal()
    only_new = CeremonyHarness("static", rotated, store)
    await only_new.seal_manager.start()
    assert not only_new.seal_manager.is_sealed
    await only_new.seal_manager.seal()
    assert (await only_new.unseal(*unsealed_static.keys[:2]))["sealed"] is False
    store.barrier.seal()
    with pytest.raises(UnwrapFailed, match="neither current_key_id nor previous_key_id"):
        await CeremonyHarness("static", STATIC, store).seal_manager.start()


async def test_wrapped_root_and_recovery_keys_cannot_be_swapped(unsealed_static):
    barrier = unsealed_static.store.barrier
    root, recovery = barrier.get_plain(ROOT_KEY_PATH), barrier.get_plain(RECOVERY_KEY_PATH)
    await barrier.put_plain({ROOT_KEY_PATH: recovery, RECOVERY_KEY_PATH: root})
    barrier.seal()
    with pytest.raises(UnwrapFailed, match="for a different purpose"):
        await unsealed_static.seal_manager.start()
    assert unsealed_static.seal_manager.is_sealed


async def test_wrong_seal_type_is_rejected_with_migration_advice(unsealed_static):
    unsealed_static.store.barrier.seal()
    message = r'sealed with "static".*to migrate, keep the stanza seal "static" and add disabled = "true" to it'
    for harness in (
        CeremonyHarness(store=unsealed_static.store),
        CeremonyHarness(seal=FakeKMS().seal(), store=unsealed_static.store),
    ):
        with pytest.raises(SealConfigInvalid, match=message):
            harness.seal_manager.key_store.check_seal_type()
        with pytest.raises(SealConfigInvalid, match=message):
            await harness.seal_manager.start()
        with pytest.raises(Internal, match=message):
            await harness.unseal(*unsealed_static.keys)
        assert (await harness.status())["migration"] is False
        await harness.seal_manager.stop()


async def test_init_fails_if_the_kms_can_wrap_but_not_unwrap():
    """With encrypt-only permissions, the store would be lost at the next restart."""
    kms = FakeKMS()
    harness = CeremonyHarness(seal=kms.seal())
    await harness.store.start()

    async def reject(_wrapped):
        raise SealRefused("kms:Decrypt is not allowed")

    decrypt, kms.decrypt = kms.decrypt, reject
    with pytest.raises(Unavailable, match="the seal rejected the request: kms:Decrypt is not allowed"):
        await harness.request("PUT", "init", {})
    assert not harness.seal_manager.is_initialized
    kms.decrypt = decrypt
    assert (await harness.request("PUT", "init", {}))["root_token"]
    assert not harness.seal_manager.is_sealed
    await harness.seal_manager.stop()


async def test_ceremonies_report_an_unreachable_seal():
    kms = FakeKMS()
    harness = CeremonyHarness(seal=kms.seal())
    await harness.store.start()
    keys = (await harness.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1}))["recovery_keys"]
    kms.failure = SealUnavailable("connection refused")
    for path in ("rekey", "rekey-recovery-key"):
        nonce = (await harness.request("PUT", f"{path}/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
        with pytest.raises(Unavailable, match="the seal is unreachable: connection refused"):
            await harness.request("PUT", f"{path}/update", {"key": keys[0], "nonce": nonce})
    await harness.write(b"an open node does not need it")
    await harness.seal_manager.seal()
    with pytest.raises(Unavailable, match="the seal is unreachable"):
        await harness.unseal(*keys)
    kms.failure = None
    assert (await harness.unseal(*keys))["sealed"] is False
    await harness.seal_manager.stop()


async def test_duplicate_share_is_reported(harness):
    keys = (await harness.init())["keys"]
    assert "duplicate_share" not in await harness.unseal(keys[0])
    status = await harness.unseal(keys[0])
    assert (status["duplicate_share"], status["progress"]) == (True, 1)
    assert "duplicate_share" not in await harness.unseal(keys[1])
