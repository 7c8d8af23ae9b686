"""Any one of several seals unseals, and only key holders decide which seals get the root key."""

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import CeremonyHarness, forge_share
from support.samples.seal_sets import UNREACHABLE, combine_seals, run_rekey, run_seal_change

from strongroom_cluster.forwarding.outcome import ForwardedRequest
from strongroom_cluster.network.join import derive_join_key
from strongroom_node.core.ceremonies.key_records import encode_root_records, wrap_copy
from strongroom_node.core.ceremonies.seal_peers import Peer, handle_peer_request
from strongroom_node.core.ceremonies.seal_status import build_backend_status
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH, StoredKeys
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.seal_set import NamedSeal, SealSet
from strongroom_storage.seal.copies import encode_copies
from strongroom_storage.seal.errors import SealRefused, UnwrapFailed

SINGLE_SEAL_PATHS = {
    "core/seal-config",
    "core/hsm/barrier-unseal-keys",
    "core/hsm/join-key",
    "core/recovery-config",
    "core/recovery-key",
    "core/recovery-key-verifier",
}


@pytest.fixture
def main():
    return FakeKMS("main")


@pytest.fixture
def other():
    return FakeKMS("other")


@pytest.fixture
async def node(start_node, main, other):
    return await start_node(combine_seals(main, other))


def read_stored(node) -> StoredKeys:
    return node.seal_manager.key_store.stored


def list_wrapping_seals(node):
    return [copy.name for copy in read_stored(node).list_copies() if not copy.is_stale]


async def check_backends(node):
    await node.seal_manager.health_monitor.check_health()
    return build_backend_status(node.seal_manager.list_seal_states(), 1_700_000_000)


def replace_key_of_other(main):
    """Return seals whose second stanza has the listed name, but another key."""
    return SealSet([NamedSeal("main", main.seal()), NamedSeal("other", FakeKMS("impostor").seal())])


def add_standby(node, seal):
    standby = CeremonyHarness(seal=seal, store=node.store).seal_manager

    async def catch_up():
        """Return at once: the store is shared."""

    async def send(header, payload, timeout_seconds):
        request = ForwardedRequest("active", header, payload, timeout_seconds)
        return await handle_peer_request(request, standby.key_store, standby.staged, catch_up)

    node.peers["standby"] = Peer("", send)
    return standby


async def test_either_seal_unseals_while_the_other_is_unreachable(node, start_node, main, other):
    assert (await node.status())["type"] == "multiseal"
    for failing in (main, other):
        failing.failure = UNREACHABLE
        assert (await start_node(combine_seals(main, other))).read() == b"secret"
        failing.failure = None


async def test_node_with_one_unnamed_seal_of_the_cluster_unseals(node, start_node, other):
    assert (await start_node(other.seal())).read() == b"secret"


async def test_node_without_a_seal_of_the_cluster_does_not_start(node, start_node):
    with pytest.raises(UnwrapFailed, match="cannot unseal this storage"):
        await start_node(FakeKMS("impostor").seal())


async def test_sealed_node_reports_every_seal_as_unhealthy(node, start_node, main, other):
    main.failure = other.failure = UNREACHABLE
    node = await start_node(combine_seals(main, other))
    assert 'seal "other": connection refused' in (await node.status())["seal_unavailable"]["reason"]
    status = build_backend_status(node.seal_manager.list_seal_states(), 0)
    assert [status["healthy"], *(backend["healthy"] for backend in status["backends"])] == [False] * 3


async def test_init_fails_and_stores_nothing_if_one_seal_is_unreachable(start_node, main, other):
    other.failure = UNREACHABLE
    with pytest.raises(Unavailable, match='seal "other": connection refused'):
        await start_node(combine_seals(main, other))


async def test_recovery_keys_authorize_but_do_not_decrypt(node):
    await node.seal_manager.seal()
    with pytest.raises(BadRequest, match="created without recovery_unseal"):
        await node.unseal(*node.keys[:2], recovery=True)
    with pytest.raises(BadRequest, match="recovery key does not match"):
        await node.unseal(node.keys[0], forge_share(node.keys[0]))
    assert (await node.unseal(*node.keys[:2]))["sealed"] is False


@pytest.mark.guarantee(label="G17")
async def test_stanza_gets_the_root_key_only_through_a_seal_change(start_node, main, other):
    await start_node(main.seal())
    node = await start_node(combine_seals(other, main))
    status = await check_backends(node)
    assert (status["fully_wrapped"], [backend["healthy"] for backend in status["backends"]]) == (False, [False, True])
    await run_rekey(node)
    assert read_stored(node).export().keys() == SINGLE_SEAL_PATHS
    with pytest.raises(UnwrapFailed):
        await read_stored(node).unwrap_with_seal(other.seal())
    await run_seal_change(node)
    assert (await check_backends(node))["fully_wrapped"]
    assert (await start_node(combine_seals(other))).read() == b"secret"


async def test_removing_a_lost_seal_restores_the_form_that_released_nodes_read(node, start_node, main, other):
    main.failure = UNREACHABLE
    node.seal_manager.stage_seal(combine_seals(other))
    await node.seal_manager.staged.adopt_if_current()
    assert list_wrapping_seals(node) == ["main", "other"]  # a reload alone removes nothing
    assert node.seal_manager.seal_change.get_status()["removed_seals"] == ["main"]
    await run_seal_change(node)
    assert (read_stored(node).seal_type, read_stored(node).export().keys()) == ("fakekms", SINGLE_SEAL_PATHS)
    with pytest.raises(BadRequest, match="no new seal is staged"):
        await run_seal_change(node)
    main.failure = None
    with pytest.raises(UnwrapFailed):
        await start_node(combine_seals(main))


async def test_seal_change_keeps_a_skipped_seal_that_only_a_standby_configures(node, start_node, main, other):
    node = await start_node(combine_seals(main))
    standby = add_standby(node, combine_seals(other))
    third = FakeKMS("third one")
    with pytest.raises(BadRequest, match="could not restart under the new seal"):
        await run_seal_change(node, combine_seals(main, third))
    _, warnings = await run_seal_change(node, combine_seals(main, third), skip_seals=["other"])
    assert (list_wrapping_seals(node), warnings) == (["main", "third one", "other"], [])
    await standby.stop()


async def test_seal_change_is_rejected_if_a_standby_has_the_wrong_key_for_one_new_seal(start_node, main, other):
    node = await start_node(main.seal())
    add_standby(node, replace_key_of_other(main))
    with pytest.raises(BadRequest, match=r'standby: .*seal "other"'):
        await run_seal_change(node, combine_seals(main, other))


async def test_seal_change_cannot_exceed_five_seals(node):
    new_seals = combine_seals(*(FakeKMS("x" * length) for length in range(6, 10)))
    with pytest.raises(BadRequest, match="at most 5 seals"):
        await run_seal_change(node, new_seals, skip_seals=["main", "other"])


async def test_skipped_seal_is_stale_after_a_rekey_until_it_returns(node, start_node, main, other):
    other.failure = UNREACHABLE
    with pytest.raises(BadRequest, match=r'seal "other": connection refused.*skip_seals'):
        await run_rekey(node)
    assert (await run_rekey(node, skip_seals=["other"]))["skip_seals"] == ["other"]
    status = await check_backends(node)
    assert (list_wrapping_seals(node), status["fully_wrapped"], status["healthy"]) == (["main"], False, False)
    assert status["backends"][1]["unhealthy_since"] == "2023-11-14T22:13:20Z"
    assert node.seal_manager.seal_unreachable_seconds == 0
    other.failure = None
    status = await check_backends(node)
    assert (status["fully_wrapped"], status["healthy"]) == (True, True)
    assert (await start_node(combine_seals(other))).read() == b"secret"


async def test_rekey_changes_nothing_if_a_seal_fails_after_it_started(node, other):
    records = read_stored(node).export()
    nonce = (await node.request("PUT", "rekey/init", {}))["nonce"]
    other.failure = UNREACHABLE
    await node.request("PUT", "rekey/update", {"key": node.keys[0], "nonce": nonce})
    with pytest.raises(BadRequest, match="skip_seals"):
        await node.request("PUT", "rekey/update", {"key": node.keys[1], "nonce": nonce})
    assert read_stored(node).export() == records


@pytest.mark.parametrize(
    ("skip_seals", "message"),
    [
        ([], "not configured on the active node"),
        (["unknown"], "not one of: main, other"),
        (["main", "other"], "every seal"),
    ],
)
async def test_rekey_with_invalid_skip_seals_is_rejected(node, start_node, main, skip_seals, message):
    node = await start_node(combine_seals(main))
    with pytest.raises(BadRequest, match=message):
        await run_rekey(node, skip_seals=skip_seals)


async def test_stanza_with_a_listed_name_and_another_key_gets_no_root_key(node, start_node, main):
    node = await start_node(replace_key_of_other(main))
    with pytest.raises(BadRequest, match='seal "other": not of this key'):
        await run_rekey(node)
    await run_rekey(node, skip_seals=["other"])
    assert not (await check_backends(node))["healthy"]
    assert list_wrapping_seals(node) == ["main"]


@pytest.mark.guarantee(label="G17")
async def test_seal_that_was_added_in_the_storage_gets_no_root_key(node, start_node, main, other):
    intruder = FakeKMS("intruder")
    copies = read_stored(node).list_copies()
    pin = await intruder.seal().wrap(b"join\x00" + bytes(32))
    forged_list = encode_copies([*copies, copies[0]._replace(name="intruder", blob=b"", pin=pin)], bytes(32))
    await node.store.barrier.put_plain({ROOT_KEY_PATH: forged_list})
    node = await start_node(combine_seals(main, other, intruder))
    await check_backends(node)
    with pytest.raises(BadRequest, match="list of seals was modified"):
        await run_rekey(node)
    assert read_stored(node).get(ROOT_KEY_PATH) == forged_list
    await run_seal_change(node, combine_seals(main, other))
    assert (await run_rekey(node))["complete"]


async def test_unlisted_stanza_gets_no_copy_when_the_listed_seals_are_rewrapped(node, start_node, main, other):
    node = await start_node(combine_seals(main, other, FakeKMS("unlisted")))
    other.rotate()
    assert not (await check_backends(node))["fully_wrapped"]
    assert list_wrapping_seals(node) == ["main", "other"]


async def test_rekey_is_rejected_if_a_seal_decrypts_but_cannot_encrypt(node, other, monkeypatch):
    async def deny(_data_key):
        raise SealRefused("permission denied")

    monkeypatch.setattr(other, "encrypt", deny)
    with pytest.raises(Unavailable, match='seal "other": permission denied'):
        await run_rekey(node)
    assert list_wrapping_seals(node) == ["main", "other"]


async def test_probe_detects_a_deleted_key_version_that_a_test_value_does_not(node, other):
    other.rotate()
    other.versions[0] = other.versions[1]
    assert [backend["healthy"] for backend in (await check_backends(node))["backends"]] == [True, False]


async def test_copy_is_rewrapped_after_its_key_has_rotated(node, start_node, other):
    other.rotate()
    await check_backends(node)
    other.versions[0] = other.versions[1]
    assert (await start_node(combine_seals(other))).read() == b"secret"


async def test_one_seal_in_common_unwraps_the_join_key_and_a_snapshot(node, other):
    root_key = node.store.barrier.keys.root_key()
    seal_type, _, wrapped_join_key = node.seal_manager.key_store.build_join_seal_info()
    key_store = CeremonyHarness(seal=combine_seals(FakeKMS("foreign"), other), store=node.store).seal_manager.key_store
    assert (await key_store.unwrap_join_key(wrapped_join_key)).reveal() == derive_join_key(root_key).reveal()
    assert await key_store.require_restorable(node.store.barrier.backend.get) == root_key
    assert await key_store.unwrap_snapshot_key(seal_type, read_stored(node).get(ROOT_KEY_PATH)) == root_key
    assert not any(copy.blob in wrapped_join_key for copy in read_stored(node).list_copies())


async def test_shamir_cluster_migrates_to_several_seals(unsealed, main, other):
    await unsealed.seal_manager.stop()
    node = CeremonyHarness(seal=combine_seals(main, other), store=unsealed.store)
    assert (await node.unseal(*unsealed.keys[:3], migrate=True))["migration"] is False
    assert list_wrapping_seals(node) == ["main", "other"]
    await node.seal_manager.stop()


@pytest.mark.parametrize("path", ["rekey", "rekey-recovery-key"])
async def test_list_that_was_replaced_by_one_seals_record_gives_that_seal_no_key(node, start_node, main, other, path):
    intruder = FakeKMS("intruder")
    node = await start_node(combine_seals(main, other, intruder))
    forged_copy = await wrap_copy(NamedSeal("intruder", intruder.seal()), bytes(32))
    await node.store.barrier.put_plain(encode_root_records([forged_copy], bytes(32)))
    records = read_stored(node).export()
    with pytest.raises(BadRequest, match="is not the root key"):
        await run_rekey(node, path)
    assert read_stored(node).export() == records
