"""The join protocol: only a holder of the join key is admitted, once, with the node ID and address in its proof."""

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
    decrypt_grant,
    derive_join_key,
    require_admissible,
    solve_challenge,
    validate_address,
    validate_node_id,
)
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context
from strongroom_storage.crypto.secret import SecretBytes

KEY = SecretBytes(bytes(range(32)))
OTHER_KEY = SecretBytes(bytes(32))
CANDIDATE = JoinCandidate("n4", "10.0.0.4:8201")
MEMBERS = Members({"n1": "10.0.0.1:8201"}, {"n2": "10.0.0.2:8201"})
CA = generate_ca()
CREDENTIALS = issue_node_certificate(CA, "n4")


@pytest.fixture
def challenger() -> JoinChallenger:
    return JoinChallenger(KEY)


def test_node_with_the_join_key_receives_its_credentials_and_the_members(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, 101.0)
    sealed = challenger.encrypt_grant(challenge, CANDIDATE, CREDENTIALS, MEMBERS)
    grant = decrypt_grant(KEY, sealed, challenge, CANDIDATE)
    assert grant.members == MEMBERS
    assert grant.credentials.trusted_cas == CA.certificate
    create_tls_context(grant.credentials, is_server=True)
    assert grant.credentials.key.reveal() not in sealed
    assert "PRIVATE" not in repr(grant)


@pytest.mark.guarantee(label="G32")
def test_node_with_a_different_seal_cannot_solve_a_join_challenge_or_decrypt_a_grant(
    challenger: JoinChallenger,
) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinFailed, match="different seal"):
        solve_challenge(OTHER_KEY, challenge, CANDIDATE)
    foreign_challenge = JoinChallenger(OTHER_KEY).issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="not issued by this node"):
        challenger.verify_proof(
            foreign_challenge, solve_challenge(OTHER_KEY, foreign_challenge, CANDIDATE), CANDIDATE, 101.0
        )
    sealed = challenger.encrypt_grant(challenge, CANDIDATE, CREDENTIALS, MEMBERS)
    with pytest.raises(JoinFailed):
        decrypt_grant(OTHER_KEY, sealed, challenge, CANDIDATE)


def test_proof_cannot_be_replayed(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, CANDIDATE)
    challenger.verify_proof(challenge, proof, CANDIDATE, 101.0)
    for now in (101.0, 150.0, 161.0):
        with pytest.raises(JoinRejected):
            challenger.verify_proof(challenge, proof, CANDIDATE, now)


def test_invalid_proof_does_not_consume_the_challenge(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, bytes(32), CANDIDATE, 101.0)
    challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, 101.0)


def test_challenge_expires(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="has expired"):
        challenger.verify_proof(
            challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, 100.0 + CHALLENGE_TTL_SECONDS
        )


@pytest.mark.parametrize(
    "other",
    [
        JoinCandidate("n5", CANDIDATE.address),
        JoinCandidate("n4", "6.6.6.6:8201"),
        JoinCandidate("n4", CANDIDATE.address, True),
    ],
)
def test_challenge_response_is_valid_only_for_the_joining_node_that_computed_it(
    challenger: JoinChallenger, other: JoinCandidate
) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, CANDIDATE)
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, proof, other, 101.0)


def test_challenge_is_bound_to_the_node_id(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n5", 100.0)
    with pytest.raises(JoinFailed, match="another node"):
        solve_challenge(KEY, challenge, CANDIDATE)
    # Even a holder of the key cannot use the challenge with another node ID.
    nonce = joining._read_challenge(challenger._salted_keys[0].aead, challenge)[0]
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, joining._compute_proof(nonce, CANDIDATE), CANDIDATE, 101.0)


def test_join_challenge_is_rejected_by_a_node_that_did_not_issue_it_or_has_restarted(
    challenger: JoinChallenger,
) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, CANDIDATE)
    restarted = JoinChallenger(KEY)
    restarted.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="not issued by this node"):
        restarted.verify_proof(challenge, proof, CANDIDATE, 101.0)


@pytest.mark.integration
@given(st.integers(0, 10_000), st.integers(1, 255))
@settings(max_examples=60)
def test_modified_challenge_is_rejected_by_both_sides(offset: int, mask: int) -> None:
    challenger = JoinChallenger(KEY)
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, CANDIDATE)
    changed = bytearray(challenge)
    changed[offset % len(changed)] ^= mask
    with pytest.raises(JoinFailed):
        solve_challenge(KEY, bytes(changed), CANDIDATE)
    with pytest.raises(JoinRejected):
        challenger.verify_proof(bytes(changed), proof, CANDIDATE, 101.0)


@pytest.mark.integration
@given(st.binary(max_size=2000), st.binary(max_size=64))
@settings(max_examples=60)
def test_arbitrary_bytes_are_rejected_as_challenge_proof_or_grant(challenge: bytes, proof: bytes) -> None:
    challenger = JoinChallenger(KEY)
    challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected):
        challenger.verify_proof(challenge, proof, CANDIDATE, 101.0)
    with pytest.raises(JoinFailed):
        solve_challenge(KEY, challenge, CANDIDATE)
    with pytest.raises(JoinFailed):
        decrypt_grant(KEY, challenge, proof, CANDIDATE)


def test_join_grant_does_not_decrypt_with_another_challenge_or_joining_node(challenger: JoinChallenger) -> None:
    challenge, later_challenge = challenger.issue_challenge("n4", 100.0), challenger.issue_challenge("n4", 100.0)
    sealed = challenger.encrypt_grant(challenge, CANDIDATE, CREDENTIALS, MEMBERS)
    for other_challenge, candidate in (
        (later_challenge, CANDIDATE),
        (challenge, JoinCandidate("n5", CANDIDATE.address)),
    ):
        with pytest.raises(JoinFailed):
            decrypt_grant(KEY, sealed, other_challenge, candidate)


def test_challenge_is_not_accepted_as_a_grant(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinFailed):
        decrypt_grant(KEY, challenge, challenge, CANDIDATE)


def test_challenge_flood_uses_no_memory_and_blocks_no_join(challenger: JoinChallenger, monkeypatch) -> None:
    monkeypatch.setattr(joining, "CHALLENGES_PER_SALT_MAX", 3000)
    challenge = challenger.issue_challenge("n4", 100.0)
    assert len({challenger.issue_challenge("n4", 100.0) for _ in range(4000)}) == 4000
    assert not challenger._solved_challenges
    assert len(challenger._salted_keys) == 2
    challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, 130.0)


def test_replay_cache_of_solved_challenges_is_bounded(challenger: JoinChallenger, monkeypatch) -> None:
    monkeypatch.setattr(joining, "SOLVED_CHALLENGES_MAX", 3)

    def join(now: float) -> None:
        challenge = challenger.issue_challenge("n4", now)
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, now)

    for _ in range(3):
        join(100.0)
    with pytest.raises(JoinRejected, match="too many"):
        join(101.0)
    join(100.0 + CHALLENGE_TTL_SECONDS)
    assert len(challenger._solved_challenges) == 1


def test_challenger_issues_no_challenge_and_accepts_no_proof_after_its_key_is_wiped(challenger: JoinChallenger) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    proof = solve_challenge(KEY, challenge, CANDIDATE)
    challenger.wipe()
    with pytest.raises(JoinRejected):
        challenger.verify_proof(challenge, proof, CANDIDATE, 101.0)
    with pytest.raises(JoinRejected, match="sealed"):
        challenger.issue_challenge("n4", 101.0)
    assert len(KEY) == 32  # the caller's copy of the key is not wiped


@pytest.mark.parametrize("node_id", ["n1", "a", "node-1.dc_2", "A" * 128, "0f3c2e1a-0000-4000-8000-000000000000"])
def test_valid_node_id_is_accepted(node_id: str) -> None:
    assert validate_node_id(node_id) == node_id


@pytest.mark.parametrize("node_id", ["", "A" * 129, "-a", "a.", "a b", "a/b", "*", "ä", "a\n", "a\x00", "*.x"])
def test_invalid_node_id_is_rejected(node_id: str) -> None:
    with pytest.raises(JoinRejected):
        validate_node_id(node_id)


@pytest.mark.parametrize(
    "address", ["10.0.0.1:8201", "[fd00::1]:8201", "node-1.example:1", "localhost:65535", "127.0.0.1:8201"]
)
def test_valid_address_is_accepted(address: str) -> None:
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
def test_invalid_address_is_rejected(address: str) -> None:
    with pytest.raises(JoinRejected):
        validate_address(address)


def test_join_is_rejected_for_an_existing_voter_a_duplicate_address_an_older_version_or_a_full_cluster() -> None:
    require_admissible(MEMBERS, CANDIDATE)
    require_admissible(MEMBERS, JoinCandidate("n2", "10.0.0.2:8201"))  # a join that was interrupted
    require_admissible(MEMBERS, JoinCandidate("n2", "10.0.0.9:8201"))
    with pytest.raises(JoinRejected, match="remove it first"):
        require_admissible(MEMBERS, JoinCandidate("n1", "10.0.0.1:8201"))
    with pytest.raises(JoinRejected, match="a different node"):
        require_admissible(MEMBERS, JoinCandidate("n4", "10.0.0.2:8201"))
    upgraded = replace(MEMBERS, format=2)
    require_admissible(upgraded, replace(CANDIDATE, max_format=2))
    with pytest.raises(JoinRejected, match="older version"):
        require_admissible(upgraded, replace(CANDIDATE, max_format=1))
    full = Members({f"m{number}": f"10.0.1.{number}:1" for number in range(64)})
    with pytest.raises(JoinRejected, match="64"):
        require_admissible(full, CANDIDATE)


def build_peer_statuses(*silences: float) -> list[PeerStatus]:
    """Build the statuses of leader n0 and of voters n1, n2, ... with the given silence in seconds."""
    return [
        PeerStatus(f"n{number}", is_voter=True, is_leader=not number, seconds_since_contact=silence, last_index=9)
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
def test_wiped_node_can_rejoin_only_if_the_voter_with_its_id_is_unresponsive_and_a_quorum_remains(
    silences: tuple[float, ...], reason: str
) -> None:
    peers = build_peer_statuses(*silences)
    members = Members({peer.node_id: f"10.0.0.{number}:8201" for number, peer in enumerate(peers, 1)})
    candidate = JoinCandidate("n1", "10.0.0.200:8201")
    if not reason:
        require_admissible(members, candidate, peers)
    else:
        with pytest.raises(JoinRejected, match=reason):
            require_admissible(members, candidate, peers)
    with pytest.raises(JoinRejected, match="responded recently"):
        require_admissible(members, replace(candidate, node_id="n0"), peers)  # the active node itself


def test_join_key_is_derived_deterministically_from_the_root_key() -> None:
    root = bytes(range(32))
    assert derive_join_key(root).reveal() == derive_join_key(root).reveal()
    assert derive_join_key(root).reveal() not in {root, derive_join_key(root[::-1]).reveal()}


def test_learner_does_not_count_toward_the_quorum_for_replacing_a_voter() -> None:
    peers = build_peer_statuses(6.0, 3.0)
    peers.append(replace(peers[0], node_id="learner", is_voter=False, is_leader=False))
    with pytest.raises(JoinRejected, match="no quorum without it"):
        joining.require_replaceable(peers, "n1")


def test_proof_cannot_be_replayed_after_another_join(challenger: JoinChallenger) -> None:
    challenges = [challenger.issue_challenge("n4", 100.0) for _ in range(2)]
    for challenge in challenges:
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE), CANDIDATE, 101.0)
    with pytest.raises(JoinRejected, match="already used"):
        challenger.verify_proof(challenges[0], solve_challenge(KEY, challenges[0], CANDIDATE), CANDIDATE, 159.9)


@pytest.mark.parametrize("size", [0, 31])
def test_truncated_proof_is_rejected(challenger: JoinChallenger, size: int) -> None:
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="is invalid"):
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, CANDIDATE)[:size], CANDIDATE, 101.0)


def test_valid_proof_for_an_invalid_address_is_rejected(challenger: JoinChallenger) -> None:
    candidate = replace(CANDIDATE, address="0.0.0.0:8201")
    challenge = challenger.issue_challenge("n4", 100.0)
    with pytest.raises(JoinRejected, match="unspecified or multicast"):
        challenger.verify_proof(challenge, solve_challenge(KEY, challenge, candidate), candidate, 101.0)
