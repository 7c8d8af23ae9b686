"""The cluster CA is created once and rotated yearly and on each rekey, without disconnecting any member."""

import shutil

import pytest
from cryptography import x509
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.tls.credentials import create_tls_context
from strongroom_node.ha.cluster_ca import (
    ROTATION_INTERVAL_SECONDS,
    ClusterCAStore,
    StoredCA,
    advance_rotation,
    append_ca,
    find_signing_ca,
    is_rotation_due,
)
from strongroom_node.ha.node_records import NodeRecord

DAY = 86_400.0
NODE = NodeRecord()


async def test_first_ca_is_created_once(store) -> None:
    clock = [1_700_000_000.0]
    ca_store = ClusterCAStore(store.barrier, lambda: clock[0])
    assert ca_store.issue_credentials("n1") is None
    assert ca_store.index == 0
    await ca_store.maintain([NODE])
    index = ca_store.index
    assert index
    await ca_store.maintain([ca_store.add_ca_fingerprints(NODE)])
    assert ca_store.index == index
    credentials = ca_store.issue_credentials("n1")
    names = x509.load_pem_x509_certificate(credentials.certificate).extensions.get_extension_for_class(
        x509.SubjectAlternativeName
    )
    assert names.value.get_values_for_type(x509.DNSName) == ["n1"]
    create_tls_context(credentials, is_server=True)


async def test_ca_rotation_advances_only_when_all_members_trust_the_new_ca(store) -> None:
    clock = [1_700_000_000.0]
    ca_store = ClusterCAStore(store.barrier, lambda: clock[0])
    await ca_store.maintain([NODE])
    first, before = ca_store.issue_credentials("n1"), ca_store.add_ca_fingerprints(NODE)
    clock[0] += ROTATION_INTERVAL_SECONDS
    await ca_store.maintain([before, before])
    during = ca_store.issue_credentials("n1")
    assert during.trusted_cas.count(b"BEGIN CERTIFICATE") == 2
    assert during.trusted_cas.startswith(first.trusted_cas)  # the old CA still signs
    trusting = ca_store.add_ca_fingerprints(NODE)
    clock[0] += 30 * DAY  # one of two members is down and trusts only the old CA
    await ca_store.maintain([trusting, before])
    assert ca_store.issue_credentials("n1").trusted_cas.startswith(first.trusted_cas)
    await ca_store.maintain([trusting, trusting])
    after = ca_store.issue_credentials("n1")
    assert not after.trusted_cas.startswith(first.trusted_cas)
    assert first.trusted_cas in after.trusted_cas
    await ca_store.maintain([ca_store.add_ca_fingerprints(NODE), trusting])
    assert len(ca_store.all) == 2
    await ca_store.maintain([ca_store.add_ca_fingerprints(NODE)] * 2)
    assert first.trusted_cas not in ca_store.issue_credentials("n1").trusted_cas


async def test_rekey_rotates_the_ca_regardless_of_its_age(store) -> None:
    ca_store = ClusterCAStore(store.barrier, lambda: 1_700_000_000.0)
    await ca_store.maintain([NODE])
    stolen = ca_store.all[0]
    await store.barrier.keyring.rekey(b"k" * 32, None, ca_store.build_rotated_record())
    for _ in range(2):
        await ca_store.maintain([ca_store.add_ca_fingerprints(NODE)])
    assert stolen not in ca_store.all
    assert len(ca_store.all) == 1
    assert ca_store.all[0].is_signing


@pytest.mark.integration
async def test_current_cluster_cas_are_available_after_an_unclean_restart(tmp_path) -> None:
    """Its store is rebuilt up to the saved commit index, and without a trusted certificate it cannot catch up."""
    root_key, settings = bytes(range(32)), RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1")
    store = open_raft_store(tmp_path, settings)
    store.bootstrap()
    await store.start_raft(None)
    while not store.log.is_active:
        await store.log.wait_for_change(1.0)
    await store.barrier.keyring.initialize(root_key)
    store.barrier.unseal(root_key)
    ca_store = ClusterCAStore(store.barrier, lambda: 1_700_000_000.0)
    await ca_store.maintain([NODE])
    await ca_store.start_rotation()
    while len(ca_store.all) > 1 or not ca_store.all[0].is_signing:
        await ca_store.maintain([ca_store.add_ca_fingerprints(NODE)])
    current_cas = ca_store.all
    await store.close()
    shutil.rmtree(tmp_path / "store")
    (tmp_path / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    restarted = open_raft_store(tmp_path, settings)
    restarted.barrier.unseal(root_key)
    assert ClusterCAStore(restarted.barrier, lambda: 1_700_000_000.0).all == current_cas
    await restarted.close()


def test_records_of_the_first_release_are_read() -> None:
    stored = msgpack.encode([{"certificate": b"c", "key": b"k", "made": 1.0}])
    assert msgpack.decode(stored, type=tuple[StoredCA, ...])[0].is_signing is False


def test_ca_rotation_waits_for_a_member_that_has_not_reported_its_trusted_cas() -> None:
    cas = (StoredCA(b"a", b"", 0.0, is_signing=True), StoredCA(b"b", b"", 0.0))
    assert advance_rotation(cas, [NODE]) == cas


STEPS = st.lists(st.sampled_from(["rekey", "review", "down", "up", "look"]), max_size=30)


@pytest.mark.integration
@given(STEPS)
@example(["down", "rekey", "rekey", "rekey"])
def test_ca_rotation_never_disconnects_a_member(steps: list[str]) -> None:
    """Every member presents a certificate that the others trust, even one that was down and has stale CAs."""
    cas = append_ca((), StoredCA(b"0", b"", 0.0))
    cas_by_member = {"a": cas, "b": cas}
    is_down = False
    for number, step in enumerate([*steps, "up", *["look", "review"] * 3], 1):
        match step:
            case "rekey":
                cas = append_ca(cas, StoredCA(str(number).encode(), b"", 0.0))
            case "review":
                records = [
                    NodeRecord(trusted_ca=item[-1].fingerprint, issuing_ca=find_signing_ca(item).fingerprint)
                    for item in cas_by_member.values()
                ]
                cas = advance_rotation(cas, records)
            case "down" | "up":
                is_down = step == "down"
            case "look":
                cas_by_member = {"a": cas, "b": cas_by_member["b"] if is_down else cas}
        for one, other in (("a", "b"), ("b", "a")):
            assert find_signing_ca(cas_by_member[one]) in [
                replace(item, is_signing=True) for item in cas_by_member[other]
            ]
        assert len(cas) <= 3
    assert len(cas) == 1


def test_rotation_is_due_without_a_ca_or_after_the_interval() -> None:
    ca = StoredCA(b"c", b"k", 0.0)
    assert is_rotation_due([], 0.0)
    assert not is_rotation_due([ca], ROTATION_INTERVAL_SECONDS - 1)
    assert is_rotation_due([ca], ROTATION_INTERVAL_SECONDS)


def test_repr_hides_the_ca_key() -> None:
    assert "secret" not in repr(StoredCA(b"cert", b"secret", 1.0))


@pytest.mark.parametrize(("seconds_ahead", "ca_count"), [(DAY - 1, 1), (DAY, 2), (365 * DAY, 2)])
async def test_ca_that_a_wrong_clock_dated_in_the_future_is_rotated(store, seconds_ahead, ca_count) -> None:
    now = 1_700_000_000.0
    await ClusterCAStore(store.barrier, lambda: now + seconds_ahead).maintain([NODE])
    ca_store = ClusterCAStore(store.barrier, lambda: now)
    for _ in range(2):
        await ca_store.maintain([NODE])
        assert len(ca_store.all) == ca_count
