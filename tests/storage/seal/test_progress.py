"""Progress of unseal, rekey and root generation: nonces, duplicate shares and reset."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.seal.errors import CeremonyRejected
from strongroom_storage.seal.progress import (
    RekeyParameters,
    RekeyProgress,
    RootGeneration,
    ShareCollector,
    UnsealProgress,
    group_by_fingerprint,
    mask_token,
)
from strongroom_storage.seal.shares import ShareConfig

REKEY_PARAMETERS = RekeyParameters(ShareConfig(3, 2), requires_verification=True)


def test_unseal_attempt_keeps_its_first_nonce_and_completes_at_the_threshold():
    progress = UnsealProgress()
    assert progress.submit_share(b"a" * 33, 3, "one") is None
    assert progress.submit_share(b"b" * 33, 3, "two") is None
    assert (progress.nonce, progress.count) == ("one", 2)
    assert progress.submit_share(b"c" * 33, 3, "three") == [b"a" * 33, b"b" * 33, b"c" * 33]
    assert (progress.nonce, progress.count) == ("", 0)


def test_duplicate_share_is_not_counted():
    progress = UnsealProgress()
    for _ in range(5):
        assert progress.submit_share(b"a" * 33, 2, "n") is None
    assert progress.count == 1


def test_reset_discards_shares_and_nonce():
    progress = UnsealProgress()
    progress.submit_share(b"a" * 33, 3, "n")
    progress.reset()
    assert (progress.nonce, progress.count) == ("", 0)


@pytest.mark.integration
@given(st.lists(st.binary(min_size=16, max_size=33), max_size=30), st.integers(1, 6))
def test_unseal_completes_exactly_at_the_threshold_of_distinct_shares(shares, threshold):
    progress = UnsealProgress()
    distinct_shares = set()
    for share in shares:
        distinct_shares.add(share)
        collected = progress.submit_share(share, threshold, "n")
        assert (collected is not None) == (len(distinct_shares) == threshold)
        if collected is not None:
            assert set(collected) == distinct_shares
            distinct_shares = set()
        assert progress.count == len(distinct_shares)


def test_repr_hides_shares_and_keys():
    collector = ShareCollector()
    collector.add(b"very secret share")
    progress = RekeyProgress(REKEY_PARAMETERS, "n", shares=collector)
    progress.begin_verification(b"very secret new key", "v")
    generation = RootGeneration("n", otp="very secret otp", pgp_key="very secret too")
    for state in (collector, progress, generation, UnsealProgress("n", collector)):
        assert "secret share" not in repr(state)
        assert "very secret" not in repr(state)


def test_rekey_rejects_a_wrong_nonce():
    progress = RekeyProgress(REKEY_PARAMETERS, "mine")
    for nonce in ("", "other", "mine ", "é"):
        with pytest.raises(CeremonyRejected, match='nonce for this rekey operation is "mine"'):
            progress.submit_share(nonce, b"a" * 33, 2)
    assert len(progress.shares) == 0


def test_rekey_rejects_a_duplicate_share():
    progress = RekeyProgress(REKEY_PARAMETERS, "n")
    assert progress.submit_share("n", b"a" * 33, 2) is None
    with pytest.raises(CeremonyRejected, match="already been provided during this generation operation"):
        progress.submit_share("n", b"a" * 33, 2)
    assert progress.submit_share("n", b"b" * 33, 2) == [b"a" * 33, b"b" * 33]
    assert len(progress.shares) == 0


def test_rekey_verification_holds_the_new_key_until_new_shares_are_submitted():
    progress = RekeyProgress(REKEY_PARAMETERS, "n")
    with pytest.raises(CeremonyRejected, match="no rekey verification in progress"):
        progress.submit_verification_share("v", b"a" * 33)
    progress.begin_verification(b"new" * 8, "v")
    with pytest.raises(CeremonyRejected, match=r'already finished.*"v"'):
        progress.submit_share("n", b"a" * 33, 2)
    with pytest.raises(CeremonyRejected, match='verify operation is "v"'):
        progress.submit_verification_share("n", b"a" * 33)
    assert progress.submit_verification_share("v", b"a" * 33) is None
    with pytest.raises(CeremonyRejected, match="verify operation"):
        progress.submit_verification_share("v", b"a" * 33)
    progress.restart_verification("w")
    assert (progress.verification_nonce, len(progress.verification_shares)) == ("w", 0)
    assert progress.submit_verification_share("w", b"a" * 33) is None
    assert progress.submit_verification_share("w", b"b" * 33) is not None
    assert progress.matches(b"new" * 8)
    assert not progress.matches(b"new" * 7)
    progress.wipe()
    assert not progress.is_verifying
    assert not progress.matches(b"new" * 8)
    assert not progress.matches(b"")


def test_root_generation_rejects_a_wrong_nonce_and_duplicate_shares():
    generation = RootGeneration("n", otp="x")
    with pytest.raises(CeremonyRejected, match='root generation operation is "n"'):
        generation.submit_share("m", b"a" * 33, 2)
    generation.submit_share("n", b"a" * 33, 2)
    with pytest.raises(CeremonyRejected, match="already been provided"):
        generation.submit_share("n", b"a" * 33, 2)
    generation.wipe()
    assert (generation.otp, len(generation.shares)) == ("", 0)


def test_token_is_xored_with_an_otp_of_the_same_length():
    token, otp = "hvs.abcdefghijklmnopqrstuvwx", "0123456789abcdefghijklmnopqr"
    masked = mask_token(token, otp)
    assert bytes(left ^ right for left, right in zip(masked, otp.encode(), strict=True)).decode() == token
    with pytest.raises(CeremonyRejected, match="wrong length"):
        mask_token(token, otp[:-1])


def test_backup_groups_shares_by_pgp_fingerprint():
    assert group_by_fingerprint(["f", "g", "f"], [b"\x01", b"\x02", b"\x03"]) == {"f": ["01", "03"], "g": ["02"]}


def test_duplicate_share_is_rejected_regardless_of_submission_order_and_authentication():
    generation = RootGeneration("n")
    for share, is_vouched in ((b"a", False), (b"b", True), (b"c", True)):
        generation.submit_share("n", share, 5, is_authenticated=is_vouched)
    for share in (b"a", b"b", b"c"):
        for is_vouched in (False, True):
            with pytest.raises(CeremonyRejected, match="already been provided"):
                generation.submit_share("n", share, 5, is_authenticated=is_vouched)


def test_authenticated_shares_survive_a_forged_share_and_are_wiped_once_they_reach_the_threshold():
    progress = RekeyProgress(REKEY_PARAMETERS, "n")
    assert progress.submit_share("n", b"a", 2, is_authenticated=True) is None
    assert progress.submit_share("n", b"forged", 2) == [b"forged", b"a"]
    assert progress.submit_share("n", b"b", 2, is_authenticated=True) == [b"a", b"b"]
    assert len(progress.shares) == 0


def test_restarted_verification_rejects_the_previous_nonce():
    progress = RekeyProgress(REKEY_PARAMETERS, "n")
    progress.begin_verification(b"new", "v")
    progress.restart_verification("w")
    for nonce in ("v", ""):
        with pytest.raises(CeremonyRejected, match="incorrect nonce"):
            progress.submit_verification_share(nonce, b"a")


def test_root_generation_rejects_an_empty_nonce():
    with pytest.raises(CeremonyRejected, match="incorrect nonce"):
        RootGeneration("n").submit_share("", b"a", 2)
