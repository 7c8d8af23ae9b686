"""Joining: only who holds the join key comes in, once, under the name and address that it said."""

import time
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_cluster.autopilot import PeerStatus
from strongroom_cluster.membership import Members
from strongroom_cluster.network import join as joining
from strongroom_cluster.network.join import (
    CHALLENGE_TTL_SECONDS,
    JoinCandidate,
    JoinChallenger,
    JoinFailed,
    JoinRejected,
    derive_join_key,
    open_grant,
    require_admissible,
    solve_challenge,
    validate_address,
    validate_node_id,
)
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context
from strongroom_storage.crypto.secret import SecretBytes

KEY = SecretBytes(bytes(range(32)))
OTHER = SecretBytes(bytes(32))
NEW = JoinCandidate("n4", "10.0.0.4:8201")
MEMBERS = Members({"n1": "10.0.0.1:8201"}, {"n2": "10.0.0.2:8201"})
AUTHORITY = generate_ca(time.time())
CREDENTIALS = issue_node_certificate(AUTHORITY, "n4", time.time())


@pytest.fixture
def challenger() -> JoinChallenger:
    return JoinChallenger(KEY)


def test_a_holder_of_the_join_key_comes_in(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    challenger.verify_proof(challenge, solve_challenge(KEY, challenge, NEW), NEW, 101.0)
    sealed = challenger.seal_grant(challenge, NEW, CREDENTIALS, MEMBERS)
    grant = open_grant(KEY, sealed, challenge, NEW)
    assert grant.members == MEMBERS
    assert grant.credentials.trusted == AUTHORITY.certificate
    create_tls_context(grant.credentials, is_server=True)
    assert grant.credentials.key.reveal() not in sealed
    assert "PRIVATE" not in repr(grant)


def test_another_key_neither_answers_nor_opens(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinFailed, match="different seal"):
        solve_challenge(OTHER, challenge, NEW)
    theirs = JoinChallenger(OTHER).issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="not issued by this node"):
        challenger.verify_proof(theirs, solve_challenge(OTHER, theirs, NEW), NEW, 101.0)
    sealed = challenger.seal_grant(challenge, NEW, CREDENTIALS, MEMBERS)
    with pytest.raises(JoinFailed):
        open_grant(OTHER, sealed, challenge, NEW)


def test_an_answer_counts_once(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, NEW)
    challenger.verify_proof(challenge, proof, NEW, 101.0)
    for now in (101.0, 150.0, 161.0):
        with pytest.raises(JoinRejected):
            challenger.verify_proof(challenge, proof, NEW, now)


def test_a_wrong_answer_does_not_spoil_the_right_one(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, bytes(32), NEW, 101.0)
    challenger.verify_proof(challenge, solve_challenge(KEY, challenge, NEW), NEW, 101.0)


def test_a_challenge_expires(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="has expired"):
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, NEW), NEW, 100.0 + CHALLENGE_TTL_SECONDS)


@pytest.mark.parametrize(
    "other",
    [JoinCandidate("n5", NEW.address), JoinCandidate("n4", "6.6.6.6:8201"), JoinCandidate("n4", NEW.address, True)],
)
def test_an_answer_speaks_for_what_it_named(challenger: JoinChallenger, other: JoinCandidate) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, NEW)
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, proof, other, 101.0)


def test_a_challenge_is_for_one_node(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n5", 100.0)
    with pytest.raises(JoinFailed, match="another node"):
        solve_challenge(KEY, challenge, NEW)
    # Even a holder of the key cannot use it under another name.
    nonce = joining._read_challenge(challenger._salts[0].aead, challenge)[0]
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, joining._compute_proof(nonce, NEW), NEW, 101.0)


def test_another_node_or_a_restarted_one_does_not_take_it(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, NEW)
    restarted = JoinChallenger(KEY)
    restarted.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="not issued by this node"):
        restarted.verify_proof(challenge, proof, NEW, 101.0)


@pytest.mark.integration
@given(st.integers(0, 10_000), st.integers(1, 255))
@settings(max_examples=60)
def test_a_changed_challenge_is_refused_by_both(at: int, change: int) -> None:
    challenger = JoinChallenger(KEY)
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, NEW)
    changed = bytearray(challenge)
    changed[at % len(changed)] ^= change
    with pytest.raises(JoinFailed):
        solve_challenge(KEY, bytes(changed), NEW)
    with pytest.raises(JoinRejected):
        challenger.verify_proof(bytes(changed), proof, NEW, 101.0)


@pytest.mark.integration
@given(st.binary(max_size=2000), st.binary(max_size=64))
@settings(max_examples=60)
def test_garbage_is_refused(challenge: bytes, proof: bytes) -> None:
    challenger = JoinChallenger(KEY)
    challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected):
        challenger.verify_proof(challenge, proof, NEW, 101.0)
    with pytest.raises(JoinFailed):
        solve_challenge(KEY, challenge, NEW)
    with pytest.raises(JoinFailed):
        open_grant(KEY, challenge, proof, NEW)


def test_a_grant_answers_one_challenge_of_one_node(challenger: JoinChallenger) -> None:
    challenge, later = challenger.issue_challenge("n4", 100.0), challenger.issue_challenge("n4", 100.0)
    sealed = challenger.seal_grant(challenge, NEW, CREDENTIALS, MEMBERS)
    for said, who in ((later, NEW), (challenge, JoinCandidate("n5", NEW.address))):
        with pytest.raises(JoinFailed):
            open_grant(KEY, sealed, said, who)


def test_a_challenge_is_no_grant_and_no_proof(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinFailed):
        open_grant(KEY, challenge, challenge, NEW)


def test_a_flood_of_challenges_takes_no_memory_and_keeps_nobody_out(challenger: JoinChallenger, monkeypatch) -> None:
    monkeypatch.setattr(joining, "CHALLENGES_PER_SALT_MAX", 3000)
    honest = challenger.issue_challenge("n4", 100.0)
    assert len({challenger.issue_challenge("n4", 100.0) for _ in range(4000)}) == 4000
    assert not challenger._answered
    assert len(challenger._salts) == 2
    challenger.verify_proof(honest, solve_challenge(KEY, honest, NEW), NEW, 130.0)


def test_what_was_answered_is_remembered_in_bounds(challenger: JoinChallenger, monkeypatch) -> None:
    monkeypatch.setattr(joining, "SOLVED_CHALLENGES_MAX", 3)

    def join(now: float) -> None:
        challenge = challenger.issue_challenge("n4", now)
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, NEW), NEW, now)

    for _ in range(3):
        join(100.0)
    with pytest.raises(JoinRejected, match="too many"):
        join(101.0)
    join(100.0 + CHALLENGE_TTL_SECONDS)
    assert len(challenger._answered) == 1


def test_a_sealed_node_makes_nothing(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, NEW)
    challenger.wipe()
    with pytest.raises(JoinRejected):
        challenger.verify_proof(challenge, proof, NEW, 101.0)
    with pytest.raises(JoinRejected, match="sealed"):
        challenger.issue_challenge("n4", 101.0)
    assert len(KEY) == 32  # the caller's own copy is the caller's


@pytest.mark.parametrize("node_id", ["n1", "a", "node-1.dc_2", "A" * 128, "0f3c2e1a-0000-4000-8000-000000000000"])
def test_node_ids(node_id: str) -> None:
    assert validate_node_id(node_id) == node_id


@pytest.mark.parametrize("node_id", ["", "A" * 129, "-a", "a.", "a b", "a/b", "*", "ä", "a\n", "a\x00", "*.x"])
def test_node_ids_that_are_none(node_id: str) -> None:
    with pytest.raises(JoinRejected):
        validate_node_id(node_id)


@pytest.mark.parametrize(
    "address", ["10.0.0.1:8201", "[fd00::1]:8201", "node-1.example:1", "localhost:65535", "127.0.0.1:8201"]
)
def test_addresses(address: str) -> None:
    assert validate_address(address) == address


@pytest.mark.parametrize(
    "address",
    [
        "",
        ":8201",
        "host",
        "host:",
        "host:0",
        "host:65536",
        "host:99999999",
        "host:-1",
        "host:٣",
        "0.0.0.0:8201",
        "[::]:8201",
        "::1:8201",
        "[10.0.0.1]:8201",
        "[fe80::1%eth0]:8201",
        "224.0.0.1:1",
        "https://host:8201",
        "user@host:8201",
        "a b:1",
        "[host]:1",
        "h" * 254 + ":1",
        "host\n:1",
    ],
)
def test_addresses_that_are_none(address: str) -> None:
    with pytest.raises(JoinRejected):
        validate_address(address)


def test_who_may_come_in() -> None:
    require_admissible(MEMBERS, NEW)
    require_admissible(MEMBERS, JoinCandidate("n2", "10.0.0.2:8201"))  # a join that was interrupted
    require_admissible(MEMBERS, JoinCandidate("n2", "10.0.0.9:8201"))
    with pytest.raises(JoinRejected, match="remove it first"):
        require_admissible(MEMBERS, JoinCandidate("n1", "10.0.0.1:8201"))
    with pytest.raises(JoinRejected, match="another id"):
        require_admissible(MEMBERS, JoinCandidate("n4", "10.0.0.2:8201"))
    upgraded = replace(MEMBERS, format=2)
    require_admissible(upgraded, replace(NEW, reads=2))
    with pytest.raises(JoinRejected, match="older version"):
        require_admissible(upgraded, NEW)
    full = Members({f"m{number}": f"10.0.1.{number}:1" for number in range(64)})
    with pytest.raises(JoinRejected, match="64"):
        require_admissible(full, NEW)


def seen(*silences: float) -> list[PeerStatus]:
    """The voters n0, which leads, n1, and so on, by how long they have been silent."""
    return [
        PeerStatus(f"n{number}", is_voter=True, is_leader=not number, silence_seconds=silence, last_index=9)
        for number, silence in enumerate((0.0, *silences))
    ]


@pytest.mark.parametrize(
    ("silences", "reason"),
    [
        ((6.0, 0.1), ""),
        ((6.0, 0.1, 0.1, 30.0), ""),
        ((0.1, 0.1), "responded recently"),
        ((4.0, 0.1), "responded recently"),
        ((6.0, 3.0), "no quorum without it"),
        ((6.0, 0.1, 30.0, 30.0), "no quorum without it"),
    ],
)
def test_a_voter_gives_way_to_an_emptied_node_of_its_name(silences: tuple[float, ...], reason: str) -> None:
    peers = seen(*silences)
    members = Members({peer.node_id: f"10.0.0.{number}:8201" for number, peer in enumerate(peers, 1)})
    candidate = JoinCandidate("n1", "10.0.0.200:8201")
    if not reason:
        require_admissible(members, candidate, peers)
    else:
        with pytest.raises(JoinRejected, match=reason):
            require_admissible(members, candidate, peers)
    with pytest.raises(JoinRejected, match="responded recently"):
        require_admissible(members, replace(candidate, node_id="n0"), peers)  # the active node itself


def test_the_join_key_follows_from_the_root_key_and_not_the_other_way() -> None:
    root = bytes(range(32))
    assert derive_join_key(root).reveal() == derive_join_key(root).reveal()
    assert derive_join_key(root).reveal() not in {root, derive_join_key(root[::-1]).reveal()}
