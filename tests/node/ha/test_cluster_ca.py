"""The cluster's authority: made once, followed yearly and with each rekey, and no member is ever cut off by that."""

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
    TRUST_DELAY_SECONDS,
    ClusterCAStore,
    StoredCA,
    advance_rotation,
    append_ca,
    find_signing_ca,
    is_rotation_due,
)
from strongroom_node.ha.roster import NodeRecord

DAY = 86_400.0
NODE = NodeRecord()


async def test_the_first_authority_is_made_once(store) -> None:
    clock = [1_700_000_000.0]
    authorities = ClusterCAStore(store.barrier, lambda: clock[0])
    assert authorities.issue_credentials("n1") is None
    assert authorities.index == 0
    await authorities.maintain([NODE])
    index = authorities.index
    assert index
    await authorities.maintain([authorities.add_trust_report(NODE)])
    assert authorities.index == index
    made = authorities.issue_credentials("n1")
    names = x509.load_pem_x509_certificate(made.certificate).extensions.get_extension_for_class(
        x509.SubjectAlternativeName
    )
    assert names.value.get_values_for_type(x509.DNSName) == ["n1"]
    create_tls_context(made, is_server=True)


async def test_another_one_follows_as_fast_as_the_members_do(store) -> None:
    clock = [1_700_000_000.0]
    authorities = ClusterCAStore(store.barrier, lambda: clock[0])
    await authorities.maintain([NODE])
    first, before = authorities.issue_credentials("n1"), authorities.add_trust_report(NODE)
    clock[0] += ROTATION_INTERVAL_SECONDS
    await authorities.maintain([before, before])
    during = authorities.issue_credentials("n1")
    assert during.trusted.count(b"BEGIN CERTIFICATE") == 2
    assert during.trusted.startswith(first.trusted)  # the old one still signs
    trusting = authorities.add_trust_report(NODE)
    clock[0] += 30 * DAY  # one of two members is down: it trusts the old one only
    await authorities.maintain([trusting, before])
    assert authorities.issue_credentials("n1").trusted.startswith(first.trusted)
    await authorities.maintain([trusting, trusting])
    after = authorities.issue_credentials("n1")
    assert not after.trusted.startswith(first.trusted)
    assert first.trusted in after.trusted
    await authorities.maintain([authorities.add_trust_report(NODE), trusting])
    assert len(authorities.all) == 2
    await authorities.maintain([authorities.add_trust_report(NODE)] * 2)
    assert first.trusted not in authorities.issue_credentials("n1").trusted


async def test_a_rekey_brings_another_one_whatever_the_age(store) -> None:
    authorities = ClusterCAStore(store.barrier, lambda: 1_700_000_000.0)
    await authorities.maintain([NODE])
    stolen = authorities.all[0]
    await store.barrier.keyring.rekey(b"k" * 32, None, authorities.build_rotated_record())
    for _ in range(2):
        await authorities.maintain([authorities.add_trust_report(NODE)])
    assert stolen not in authorities.all
    assert len(authorities.all) == 1
    assert authorities.all[0].signs


@pytest.mark.integration
async def test_after_a_power_cut_a_node_has_the_authorities_that_the_others_trust(tmp_path) -> None:
    """Its store is built anew from what it knows to be committed, and without a certificate nobody tells it more."""
    root_key, settings = bytes(range(32)), RaftSettings("n0", "127.0.0.1", 0, "127.0.0.1:1")
    store = open_raft_store(tmp_path, settings)
    store.bootstrap()
    await store.enter(None)
    while not store.log.is_active:
        await store.log.wait_for_change(1.0)
    await store.barrier.keyring.initialize(root_key)
    store.barrier.unseal(root_key)
    authorities = ClusterCAStore(store.barrier, lambda: 1_700_000_000.0)
    await authorities.maintain([NODE])
    await authorities.replace()
    while len(authorities.all) > 1 or not authorities.all[0].signs:
        await authorities.maintain([authorities.add_trust_report(NODE)])
    newest = authorities.all
    await store.close()
    shutil.rmtree(tmp_path / "store")
    (tmp_path / "state").write_text('{"boot": "another", "is_clean": false, "format": 1}')
    again = open_raft_store(tmp_path, settings)
    again.barrier.unseal(root_key)
    assert ClusterCAStore(again.barrier, lambda: 1_700_000_000.0).all == newest
    await again.close()


def test_records_of_the_first_release_are_read() -> None:
    stored = msgpack.encode([{"certificate": b"c", "key": b"k", "made": 1.0}])
    assert msgpack.decode(stored, type=tuple[StoredCA, ...])[0].signs is False


def test_members_that_tell_nothing_have_a_day() -> None:
    """Those of the first release: they trust a new authority soon, and never say so."""
    old, new = StoredCA(b"a", b"", 0.0, signs=True), StoredCA(b"b", b"", 0.0)
    assert advance_rotation((old, new), [NODE], TRUST_DELAY_SECONDS - 1) == (old, new)
    signing = advance_rotation((old, new), [NODE], TRUST_DELAY_SECONDS)
    assert find_signing_ca(signing).name == new.name
    assert advance_rotation(signing, [NODE], 10 * ROTATION_INTERVAL_SECONDS) == signing  # what they show is not known


STEPS = st.lists(st.sampled_from(["rekey", "review", "down", "up", "look", "day"]), max_size=30)


@pytest.mark.integration
@given(STEPS)
@example(["down", "rekey", "day", "rekey", "day", "rekey"])
def test_no_member_is_ever_cut_off_by_a_change_of_authority(steps: list[str]) -> None:
    """Each shows what the others trust: also one that was down, with what it had then."""
    now = 0.0
    known = append_ca((), StoredCA(b"0", b"", now), now)
    seen = {"a": known, "b": known}
    is_down = False
    for number, step in enumerate([*steps, "up", *["look", "review"] * 3], 1):
        match step:
            case "rekey":
                known = append_ca(known, StoredCA(str(number).encode(), b"", now), now)
            case "review":
                told = [NodeRecord(trusts=each[-1].name, shows=find_signing_ca(each).name) for each in seen.values()]
                known = advance_rotation(known, told, now)
            case "down" | "up":
                is_down = step == "down"
            case "day":
                now += DAY
            case "look":
                seen = {"a": known, "b": seen["b"] if is_down else known}
        for one, other in (("a", "b"), ("b", "a")):
            assert find_signing_ca(seen[one]) in [replace(each, signs=True) for each in seen[other]]
        assert len(known) <= 4
    assert len(known) == 1


def test_when_another_one_is_due() -> None:
    authority = StoredCA(b"c", b"k", 0.0)
    assert is_rotation_due([], 0.0)
    assert not is_rotation_due([authority], ROTATION_INTERVAL_SECONDS - 1)
    assert is_rotation_due([authority], ROTATION_INTERVAL_SECONDS)


def test_keys_are_not_shown() -> None:
    assert "secret" not in repr(StoredCA(b"cert", b"secret", 1.0))
