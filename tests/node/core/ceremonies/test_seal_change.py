"""An unsealed node moves to a staged seal while the old KMS is gone, and a failed attempt changes nothing."""

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC, CeremonyHarness, forge_share

from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardRejected
from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.core.ceremonies.recovery_verifier import build_verifier
from strongroom_node.core.ceremonies.seal_peers import ADOPT_SEAL_REQUEST, Peer, handle_peer_request
from strongroom_node.core.ceremonies.stored_keys import (
    JOIN_KEY_PATH,
    RECOVERY_KEY_PATH,
    RECOVERY_VERIFIER_PATH,
    ROOT_KEY_PATH,
    SEAL_CONFIG_PATH,
)
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealRefused, SealUnavailable, UnwrapFailed

UNREACHABLE = SealUnavailable("connection refused")
NEW_SEALS = {
    "static": lambda: create_seal("static", STATIC),
    "same-kind": lambda: FakeKMS("another").seal(),
    "shamir": create_seal,
}


@pytest.fixture
def old_kms():
    return FakeKMS()


@pytest.fixture
async def node(old_kms):
    """Return an unsealed node with three recovery keys, a threshold of two, and an unreachable KMS."""
    node = CeremonyHarness(seal=old_kms.seal())
    await node.store.start()
    node.keys = (await node.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2}))["recovery_keys"]
    await node.write(b"secret")
    old_kms.failure = UNREACHABLE
    yield node
    await node.seal_manager.stop()
    await node.store.close()


def read_records(node):
    paths = (ROOT_KEY_PATH, RECOVERY_KEY_PATH, RECOVERY_VERIFIER_PATH, JOIN_KEY_PATH, SEAL_CONFIG_PATH)
    return [node.store.barrier.get_plain(path) for path in paths]


async def submit(node, *keys):
    change = node.seal_manager.seal_change
    nonce = change.get_status()["nonce"]
    return [await change.submit_share(bytes.fromhex(key), nonce) for key in keys][-1]


async def change_seal(node, seal, keys=None, skip_nodes=()):
    node.seal_manager.stage_seal(seal)
    await node.seal_manager.seal_change.start(skip_nodes)
    return await submit(node, *(keys or node.keys[:2]))


async def restart(node, seal):
    """Start a node with only `seal` over the same store, and return the secret that it reads."""
    await node.seal_manager.stop()
    restarted = CeremonyHarness(seal=seal, store=node.store)
    await restarted.seal_manager.start()
    if not seal.stores_keys:
        await restarted.unseal(*node.keys[1:])
    secret = restarted.read()
    await restarted.seal_manager.stop()
    return secret


@pytest.fixture
async def standby(node, old_kms):
    """Return a second seal manager over the node's store. It does not receive the request kinds in `standby.drops`."""
    standby = CeremonyHarness(seal=old_kms.seal(), store=node.store)
    standby.drops = set()

    async def catch_up():
        """Return at once: the store is shared."""

    async def channel(header, payload, timeout_seconds):
        if header["kind"] in standby.drops:
            raise ForwardRejected("connection refused")
        request = ForwardedRequest("active", header, payload, timeout_seconds)
        return await handle_peer_request(request, standby.seal_manager.key_store, standby.seal_manager.staged, catch_up)

    node.peers["standby"] = Peer("", channel)
    yield standby
    await standby.seal_manager.stop()


@pytest.mark.parametrize("new_seal", NEW_SEALS.values(), ids=NEW_SEALS)
async def test_all_nodes_switch_to_the_new_seal_in_one_commit(node, standby, new_seal):
    standby.seal_manager.stage_seal(new_seal())
    index = node.store.applied_index
    status, warnings = await change_seal(node, new_seal())
    assert (status["complete"], status["progress"], warnings) == (True, 2, [])
    assert node.store.applied_index == index + 1
    for member in (node, standby):
        seal_status = await member.status()
        assert (seal_status["type"], seal_status["migration"], seal_status["t"]) == (new_seal().kind, False, 2)
        assert member.seal_manager.staged.seal is None
    assert await restart(node, new_seal()) == b"secret"


async def test_seal_change_to_shamir_cancels_a_rekey_in_progress(node):
    await node.seal_manager.rekey.start(RekeyBody(secret_shares=3, secret_threshold=2))
    await change_seal(node, create_seal())
    assert not node.seal_manager.rekey.get_status()["started"]


async def test_shamir_cluster_switches_to_auto_unseal(unsealed):
    await unsealed.write(b"secret")
    await change_seal(unsealed, NEW_SEALS["static"](), unsealed.keys[:3])
    assert await restart(unsealed, NEW_SEALS["static"]()) == b"secret"


async def test_rekey_after_a_seal_change_uses_the_new_seal(node):
    await change_seal(node, NEW_SEALS["static"]())
    nonce = (await node.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
    responses = [await node.request("PUT", "rekey/update", {"key": key, "nonce": nonce}) for key in node.keys[:2]]
    assert responses[-1]["complete"]
    assert await restart(node, NEW_SEALS["static"]()) == b"secret"


@pytest.mark.guarantee(label="G17")
async def test_forged_key_share_is_rejected_without_a_write_or_a_call_to_the_new_seal(node):
    before, new_kms = read_records(node), FakeKMS("another")
    node.seal_manager.stage_seal(new_kms.seal())
    await node.seal_manager.seal_change.start()
    calls = new_kms.call_count
    with pytest.raises(BadRequest, match="recovery key does not match"):
        await submit(node, node.keys[0], forge_share(node.keys[0]))
    assert (read_records(node), new_kms.call_count) == (before, calls)
    assert (await submit(node, *node.keys[1:]))[0]["complete"]


async def test_duplicate_key_share_or_wrong_nonce_does_not_advance_the_progress(node):
    await change_seal(node, NEW_SEALS["static"](), node.keys[:1])
    with pytest.raises(BadRequest, match="already been provided"):
        await submit(node, node.keys[0])
    with pytest.raises(BadRequest, match="incorrect nonce"):
        await node.seal_manager.seal_change.submit_share(bytes.fromhex(node.keys[1]), "other")
    assert node.seal_manager.seal_change.get_status()["progress"] == 1


async def test_config_reload_cancels_a_seal_change_in_progress(node):
    status, _ = await change_seal(node, NEW_SEALS["static"](), node.keys[:1])
    node.seal_manager.stage_seal(NEW_SEALS["same-kind"]())
    with pytest.raises(BadRequest, match="no seal change is in progress"):
        await node.seal_manager.seal_change.submit_share(bytes.fromhex(node.keys[1]), status["nonce"])


async def test_seal_change_requires_a_staged_seal_and_recovery_keys(static_harness):
    await static_harness.request("PUT", "init", {})
    with pytest.raises(BadRequest, match="no new seal is staged"):
        await static_harness.seal_manager.seal_change.start()
    with pytest.raises(BadRequest, match="without recovery keys"):
        await change_seal(static_harness, FakeKMS().seal(), ["00"])


class InterruptedKMS(FakeKMS):
    """Runs `interrupt` in place of one call, counted from 1."""

    def __init__(self, call, interrupt):
        super().__init__("another")
        self.call, self.interrupt = call, interrupt

    async def decrypt(self, wrapped):
        self.call -= 1
        if self.call == 0:
            await self.interrupt()
        return await super().decrypt(wrapped)


@pytest.mark.parametrize("call", [1, 2, 3, 4, 5], ids=["probe", "root", "join", "recovery", "last-probe"])
async def test_seal_change_is_aborted_if_the_new_seal_fails_to_wrap_or_unwrap(node, old_kms, call):
    async def reject():
        raise SealRefused("decrypt is denied")

    before = read_records(node)
    with pytest.raises(Unavailable, match="nothing was changed: decrypt is denied"):
        await change_seal(node, InterruptedKMS(call, reject).seal())
    assert read_records(node) == before
    old_kms.failure = None
    assert await restart(node, old_kms.seal()) == b"secret"


async def test_concurrently_replaced_root_key_is_not_overwritten(node):
    before = read_records(node)
    new_kms = InterruptedKMS(4, lambda: node.store.barrier.keyring.rekey(b"r" * 32))
    with pytest.raises(Unavailable, match="replaced concurrently"):
        await change_seal(node, new_kms.seal())
    assert read_records(node) == before


@pytest.mark.parametrize(
    ("staged", "reason"),
    [
        (None, 'standby: the configured seal type is "fakekms" .no new seal is staged on that node'),
        (create_seal("static", STATIC | {"current_key": "22" * 32}), "standby: the configured seal cannot unwrap"),
    ],
)
async def test_seal_change_is_rejected_if_a_standby_has_not_staged_the_new_seal(node, standby, staged, reason):
    standby.seal_manager.stage_seal(NEW_SEALS["static"]())
    await change_seal(node, NEW_SEALS["static"](), node.keys[:1])
    standby.seal_manager.stage_seal(staged)
    before = read_records(node)
    with pytest.raises(BadRequest, match=reason):
        await submit(node, node.keys[1])
    assert read_records(node) == before


async def test_unreachable_standby_blocks_the_seal_change_unless_it_is_skipped_by_name(node, standby):
    standby.drops = {"seal-check", ADOPT_SEAL_REQUEST}
    with pytest.raises(BadRequest, match="standby: unreachable"):
        await change_seal(node, NEW_SEALS["static"]())
    with pytest.raises(BadRequest, match="'typo' is not the id of a standby"):
        await change_seal(node, NEW_SEALS["static"](), skip_nodes=["typo"])
    _, (warning,) = await change_seal(node, NEW_SEALS["static"](), skip_nodes=["standby"])
    assert "skipped: standby" in warning


async def test_standby_that_misses_the_notification_is_reported_and_adopts_the_new_seal_later(node, standby):
    standby.drops = {ADOPT_SEAL_REQUEST}
    standby.seal_manager.stage_seal(NEW_SEALS["static"]())
    await standby.seal_manager.staged.adopt_if_current()
    _, (warning,) = await change_seal(node, NEW_SEALS["static"]())
    assert "have not confirmed" in warning
    assert (await standby.status())["type"] == "fakekms"
    await standby.seal_manager.staged.adopt_if_current()
    assert (await standby.status())["type"] == "static"


async def test_node_skipped_in_a_seal_change_cannot_rekey_back_to_its_old_seal(node, standby, old_kms):
    await change_seal(node, create_seal(), skip_nodes=["standby"])
    old_kms.failure = None
    nonce = (await standby.request("PUT", "rekey/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
    await standby.request("PUT", "rekey/update", {"key": node.keys[0], "nonce": nonce})
    with pytest.raises(BadRequest, match="configured seal is not the seal that wrapped"):
        await standby.request("PUT", "rekey/update", {"key": node.keys[1], "nonce": nonce})


async def test_new_credentials_for_the_same_key_are_adopted_without_a_ceremony(node):
    before, seal = read_records(node), FakeKMS().seal()
    node.seal_manager.stage_seal(seal)
    await node.seal_manager.staged.adopt_if_current()
    assert node.seal_manager.key_store.seal is seal
    await node.seal_manager.health_monitor.check_health()
    assert (node.seal_manager.seal_unreachable_seconds, read_records(node)) == (0, before)


async def test_config_reload_does_not_adopt_a_staged_seal_with_a_rotated_key(unsealed_static):
    rotated = {"current_key_id": "k2", "current_key": "22" * 32, "previous_key_id": "k1", "previous_key": "11" * 32}
    unsealed_static.seal_manager.stage_seal(create_seal("static", rotated))
    await unsealed_static.seal_manager.staged.adopt_if_current()
    assert unsealed_static.seal_manager.key_store.seal is unsealed_static.seal


async def test_a_root_token_is_generated_without_the_kms(node):
    nonce = (await node.request("PUT", "generate-root/attempt", {}))["nonce"]
    responses = [
        await node.request("PUT", "generate-root/update", {"key": key, "nonce": nonce}) for key in node.keys[:2]
    ]
    assert responses[-1]["encoded_token"]


@pytest.mark.parametrize("event", ["upgrade", "kms-rotation", "root-rekey", "recovery-rekey"])
async def test_recovery_keys_are_verifiable_without_the_kms_after_an_upgrade_kms_rotation_or_rekey(
    node, old_kms, event
):
    old_kms.failure = None
    if event == "upgrade":
        await node.store.barrier.put_plain({RECOVERY_VERIFIER_PATH: None})
        await node.seal_manager.maintain_seal()
    elif event == "kms-rotation":
        old_kms.rotate()
        await node.seal_manager.health_monitor.check_health()
    else:
        path = "rekey" if event == "root-rekey" else "rekey-recovery-key"
        nonce = (await node.request("PUT", f"{path}/init", {"secret_shares": 3, "secret_threshold": 2}))["nonce"]
        responses = [await node.request("PUT", f"{path}/update", {"key": key, "nonce": nonce}) for key in node.keys[:2]]
        node.keys = responses[-1]["keys"] or node.keys
    old_kms.failure = UNREACHABLE
    assert (await change_seal(node, NEW_SEALS["static"]()))[0]["complete"]


async def test_missing_recovery_key_verifier_is_stored_once_the_kms_is_reachable_again(node, old_kms):
    await node.store.barrier.put_plain({RECOVERY_VERIFIER_PATH: None})
    await node.seal_manager.maintain_seal_when_elected()
    assert node.store.barrier.get_plain(RECOVERY_VERIFIER_PATH) is None
    old_kms.failure = None
    await node.seal_manager.health_monitor.check_health()
    assert node.store.barrier.get_plain(RECOVERY_VERIFIER_PATH) is not None


async def test_forged_recovery_key_verifier_is_not_trusted(node):
    barrier, planted_key = node.store.barrier, b"p" * 32
    planted = build_verifier(b"g" * 32, barrier.get_plain(RECOVERY_KEY_PATH), planted_key)
    await barrier.put_plain({RECOVERY_VERIFIER_PATH: barrier.get_plain(RECOVERY_VERIFIER_PATH)[:32] + planted[32:]})
    with pytest.raises(UnwrapFailed, match="does not match"):
        await node.seal_manager.key_store.authenticate_with_verifier(planted_key)


async def test_seal_change_rejects_old_recovery_keys_after_a_rekey_by_an_older_version(node, old_kms):
    old_kms.failure = None
    key_store = node.seal_manager.key_store
    records = await key_store.build_recovery_records(b"n" * 32, key_store.read_share_config())
    await node.store.barrier.put_plain({RECOVERY_KEY_PATH: records[RECOVERY_KEY_PATH]})
    old_kms.failure = UNREACHABLE
    with pytest.raises(Unavailable, match="the seal is unreachable"):
        await change_seal(node, NEW_SEALS["static"]())


@pytest.mark.parametrize("path", [ROOT_KEY_PATH, RECOVERY_KEY_PATH])
async def test_concurrently_replaced_wrapped_key_is_not_overwritten(node, path):
    new_kms = InterruptedKMS(4, lambda: node.store.barrier.put_plain({path: b"replaced"}))
    with pytest.raises(Unavailable, match="replaced concurrently"):
        await change_seal(node, new_kms.seal())
    assert node.store.barrier.get_plain(path) == b"replaced"


@pytest.mark.parametrize("call", [1, 4])
async def test_config_reload_during_a_kms_call_aborts_the_seal_change(node, call):
    async def reload():
        node.seal_manager.staged.seal = NEW_SEALS["static"]()

    before = read_records(node)
    with pytest.raises(BadRequest, match="reloaded during the seal change"):
        await change_seal(node, InterruptedKMS(call, reload).seal())
    assert read_records(node) == before
    assert node.seal_manager.seal_change.get_status()["started"] == (call == 4)


async def test_second_start_does_not_discard_the_shares_of_a_seal_change(node):
    change = node.seal_manager.seal_change
    await change_seal(node, NEW_SEALS["static"](), node.keys[:1])
    with pytest.raises(BadRequest, match="already in progress"):
        await change.start(())
    assert change.get_status()["progress"] == 1


@pytest.mark.parametrize("event", ["config-reload", "root-rekey"])
async def test_staged_seal_is_not_adopted_if_it_becomes_stale_during_its_check(node, monkeypatch, event):
    key_store = node.seal_manager.key_store
    is_wrapped_by = type(key_store).is_wrapped_by

    async def check_and_interrupt(key_store, seal):
        assert await is_wrapped_by(key_store, seal)
        if event == "config-reload":
            node.seal_manager.stage_seal(None)
        else:
            await node.store.barrier.put_plain({ROOT_KEY_PATH: b"wrapped by another seal"})
        return True

    monkeypatch.setattr(type(key_store), "is_wrapped_by", check_and_interrupt)
    node.seal_manager.stage_seal(FakeKMS().seal())
    await node.seal_manager.staged.adopt_if_current()
    assert key_store.seal is node.seal
