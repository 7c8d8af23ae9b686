"""The verifier binds a recovery key to the root key and to its stored form."""

from strongroom_node.core.ceremonies.recovery_verifier import build_verifier, is_verifier_current


def test_recovery_key_verifier_matches_only_the_root_key_and_wrapped_key_it_was_built_from():
    verifier = build_verifier(b"root", b"wrapped", b"recovery")
    assert is_verifier_current(verifier, b"root", b"wrapped")
    assert not is_verifier_current(verifier, b"other", b"wrapped")
    assert not is_verifier_current(verifier, b"root", b"other")
    assert not is_verifier_current(verifier[:31], b"root", b"wrapped")
    assert verifier != build_verifier(b"root", b"wrapped", b"other")
