"""Unsealing and sealing, as an operator does it and as an attacker tries to."""

import asyncio
import base64

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, CeremonyHarness, forged_beside

from strongroom_node.core.ceremonies.root_key_store import RECOVERY_KEY_PATH, ROOT_KEY_PATH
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
    made = await harness.init()
    assert await harness.request("GET", "seal-status") == SEALED
    await harness.unseal(*made["keys"][:3])
    assert await harness.request("GET", "seal-status") == {
        **SEALED,
        "sealed": False,
        "cluster_name": "vault-cluster-1",
        "cluster_id": "id-1",
    }


async def test_any_three_of_five_open_and_what_was_written_is_there(opened):
    await opened.write(b"kept")
    await opened.seal_manager.seal()
    assert opened.events[-1] == "sealing"
    first = await opened.unseal(opened.keys[4])
    assert (first["progress"], len(first["nonce"])) == (1, 36)
    again = await opened.unseal(opened.keys[4])
    assert again == {**first, "duplicate_share": True}
    second = await opened.unseal(base64.b64encode(bytes.fromhex(opened.keys[0])).decode())
    assert (second["progress"], second["nonce"]) == (2, first["nonce"])
    last = await opened.unseal(opened.keys[2].upper())
    assert (last["sealed"], last["progress"], last["nonce"]) == (False, 0, "")
    assert opened.read() == b"kept"


async def test_reset_begins_again(harness):
    keys = (await harness.init())["keys"]
    before = await harness.unseal(keys[0])
    assert (await harness.request("PUT", "unseal", {"reset": True, "key": keys[1]}))["progress"] == 0
    after = await harness.unseal(keys[0])
    assert after["progress"] == 1
    assert after["nonce"] != before["nonce"]


async def test_a_share_of_another_length_is_refused_before_it_spoils_the_others(harness):
    """As one of a cluster whose key is held by one person, or one that was cut off."""
    keys = (await harness.init())["keys"]
    for typed in ("22" * 32, keys[2][:-2]):
        with pytest.raises(BadRequest, match=r"has 32 bytes and those of this cluster have 33.* still count"):
            await harness.unseal(keys[0], typed)
        assert (await harness.request("GET", "seal-status"))["progress"] == 1
    await harness.unseal(keys[1], keys[2])
    assert not (await harness.request("GET", "seal-status"))["sealed"]


async def test_two_of_three_do_not_open_whatever_the_third_is(harness):
    keys = (await harness.init())["keys"]
    moved = keys[2][:-2] + ("fe" if keys[2].endswith("ff") else "ff")
    for forged in ("11" * 33, "11" * 32 + "00", moved, "00" * 33):
        with pytest.raises(BadRequest):
            await harness.unseal(keys[0], keys[1], forged)
        status = await harness.request("GET", "seal-status")
        assert (status["sealed"], status["progress"], status["nonce"]) == (True, 0, "")
    assert "unsealed" not in harness.events[3:]


async def test_shares_of_two_clusters_do_not_mix(harness):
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
async def test_what_is_no_share_is_refused_and_not_counted(harness, body, message):
    await harness.init()
    with pytest.raises(BadRequest) as refused:
        await harness.request("PUT", "unseal", body)
    assert refused.value.messages[0].startswith(message)
    assert (await harness.request("GET", "seal-status"))["progress"] == 0


async def test_before_init_and_after_unseal(harness):
    with pytest.raises(BadRequest, match=r"^Vault is not initialized$"):
        await harness.unseal("00" * 33)
    assert (await harness.request("PUT", "unseal", {"reset": True}))["initialized"] is False
    keys = (await harness.init(1, 1))["keys"]
    await harness.unseal(keys[0])
    assert (await harness.unseal("11" * 33))["sealed"] is False
    with pytest.raises(BadRequest, match="vault is unsealed"):
        await harness.request("PUT", "unseal", {"reset": True})


async def test_shares_given_at_the_same_moment_unseal_once(harness):
    keys = (await harness.init())["keys"]
    harness.events.clear()
    await asyncio.gather(*(harness.unseal(key) for key in keys for _ in range(3)))
    assert harness.events == ["unsealed"]


async def test_a_core_that_cannot_start_leaves_the_barrier_closed(harness):
    keys = (await harness.init(1, 1))["keys"]
    harness.fail_next = RuntimeError("broken mount table")
    with pytest.raises(RuntimeError):
        await harness.unseal(keys[0])
    assert harness.seal_manager.is_sealed
    assert (await harness.unseal(keys[0]))["sealed"] is False


async def test_sealing_forgets_half_done_ceremonies(opened):
    await opened.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1})
    await opened.request("PUT", "generate-root/attempt", {})
    await opened.seal_manager.seal()
    await opened.seal_manager.seal()
    assert opened.events.count("sealing") == 2  # one of them within init
    await opened.unseal(*opened.keys[:3])
    assert (await opened.request("GET", "rekey/init"))["started"] is False
    assert (await opened.request("GET", "generate-root/attempt"))["started"] is False


async def test_stop_closes_without_asking_the_core(opened):
    before = list(opened.events)
    await opened.seal_manager.stop()
    assert opened.seal_manager.is_sealed
    assert opened.events == before


async def test_nothing_secret_is_printed(opened):
    for thing in (opened.seal_manager, opened.seal, opened.seal_manager.rekey, opened.seal_manager.generate_root):
        assert not any(key[:16] in repr(thing) for key in opened.keys)


# Seals that open by themselves


async def test_a_node_with_a_static_seal_opens_at_its_start(opened_static):
    await opened_static.write(b"kept")
    opened_static.store.barrier.seal()
    again = CeremonyHarness("static", STATIC, opened_static.store)
    await again.seal_manager.start()
    assert not again.seal_manager.is_sealed
    assert again.read() == b"kept"
    assert again.events == ["unsealed"]


async def test_start_before_init_or_with_shares_waits_for_operators(harness, static_harness):
    await static_harness.seal_manager.start()
    await harness.seal_manager.start()
    await harness.init()
    await harness.seal_manager.start()
    assert harness.seal_manager.is_sealed
    assert static_harness.seal_manager.is_sealed


async def test_recovery_keys_reopen_what_an_operator_sealed_and_only_with_the_seal(opened_static):
    await opened_static.seal_manager.seal()
    with pytest.raises(BadRequest, match="recovery key does not match"):
        await opened_static.unseal(opened_static.keys[0], forged_beside(opened_static.keys[0]))
    assert opened_static.seal_manager.is_sealed
    assert (await opened_static.unseal(*opened_static.keys[:2]))["sealed"] is False
    opened_static.store.barrier.seal()
    stranger = CeremonyHarness("static", {**STATIC, "current_key": "22" * 32}, opened_static.store)
    with pytest.raises(BadRequest):
        await stranger.unseal(*opened_static.keys[:2])
    with pytest.raises(UnwrapFailed):
        await stranger.seal_manager.start()
    assert stranger.seal_manager.is_sealed


async def test_without_recovery_keys_no_share_opens(static_harness):
    await static_harness.request("PUT", "init", {})
    await static_harness.seal_manager.seal()
    with pytest.raises(BadRequest, match="no recovery key found"):
        await static_harness.unseal("11" * 32)
    assert static_harness.seal_manager.is_sealed


async def test_the_previous_key_opens_and_the_current_one_takes_over(opened_static):
    store = opened_static.store
    store.barrier.seal()
    rotated = {"current_key_id": "k2", "current_key": "22" * 32}
    both = CeremonyHarness("static", {**rotated, "previous_key_id": "k1", "previous_key": "11" * 32}, store)
    await both.seal_manager.start()
    assert not both.seal_manager.is_sealed
    await both.seal_manager.watch.check_health()
    store.barrier.seal()
    only_new = CeremonyHarness("static", rotated, store)
    await only_new.seal_manager.start()
    assert not only_new.seal_manager.is_sealed
    await only_new.seal_manager.seal()
    assert (await only_new.unseal(*opened_static.keys[:2]))["sealed"] is False
    store.barrier.seal()
    with pytest.raises(UnwrapFailed, match="neither current nor previous"):
        await CeremonyHarness("static", STATIC, store).seal_manager.start()


async def test_wrapped_keys_cannot_change_places(opened_static):
    barrier = opened_static.store.barrier
    root, recovery = barrier.get_plain(ROOT_KEY_PATH), barrier.get_plain(RECOVERY_KEY_PATH)
    await barrier.put_plain({ROOT_KEY_PATH: recovery, RECOVERY_KEY_PATH: root})
    barrier.seal()
    with pytest.raises(UnwrapFailed, match="for another use"):
        await opened_static.seal_manager.start()
    assert opened_static.seal_manager.is_sealed


async def test_another_kind_of_seal_is_refused_by_name(opened_static):
    opened_static.store.barrier.seal()
    message = r'sealed with "static".*to migrate, keep the stanza seal "static" and add disabled = "true" to it'
    for harness in (
        CeremonyHarness(store=opened_static.store),
        CeremonyHarness(seal=FakeKMS().seal(), store=opened_static.store),
    ):
        with pytest.raises(SealConfigInvalid, match=message):
            harness.seal_manager.key_store.check_seal_type()
        with pytest.raises(SealConfigInvalid, match=message):
            await harness.seal_manager.start()
        with pytest.raises(Internal, match=message):
            await harness.unseal(*opened_static.keys)
        assert (await harness.status())["migration"] is False
        await harness.seal_manager.stop()


async def test_a_service_that_wraps_and_does_not_unwrap_gets_no_keys():
    """As with rights to encrypt only: the next start would find out, and the store would be lost."""
    service = FakeKMS()
    harness = CeremonyHarness(seal=service.seal())
    await harness.store.start()

    async def refuse(_wrapped):
        raise SealRefused("kms:Decrypt is not allowed")

    decrypt, service.decrypt = service.decrypt, refuse
    with pytest.raises(Unavailable, match="the seal rejected the request: kms:Decrypt is not allowed"):
        await harness.request("PUT", "init", {})
    assert not harness.seal_manager.is_initialized
    service.decrypt = decrypt
    assert (await harness.request("PUT", "init", {}))["root_token"]
    assert not harness.seal_manager.is_sealed
    await harness.seal_manager.stop()


async def test_ceremonies_tell_that_the_seal_is_away():
    service = FakeKMS()
    harness = CeremonyHarness(seal=service.seal())
    await harness.store.start()
    keys = (await harness.request("PUT", "init", {"recovery_shares": 1, "recovery_threshold": 1}))["recovery_keys"]
    service.failure = SealUnavailable("connection refused")
    for path in ("rekey", "rekey-recovery-key"):
        nonce = (await harness.request("PUT", f"{path}/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
        with pytest.raises(Unavailable, match="the seal is unreachable: connection refused"):
            await harness.request("PUT", f"{path}/update", {"key": keys[0], "nonce": nonce})
    await harness.write(b"an open node does not need it")
    await harness.seal_manager.seal()
    with pytest.raises(Unavailable, match="the seal is unreachable"):
        await harness.unseal(*keys)
    service.failure = None
    assert (await harness.unseal(*keys))["sealed"] is False
    await harness.seal_manager.stop()


async def test_duplicate_share_is_reported(harness):
    keys = (await harness.init())["keys"]
    assert "duplicate_share" not in await harness.unseal(keys[0])
    status = await harness.unseal(keys[0])
    assert (status["duplicate_share"], status["progress"]) == (True, 1)
    assert "duplicate_share" not in await harness.unseal(keys[1])
