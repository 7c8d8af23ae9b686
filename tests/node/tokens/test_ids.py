import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.tokens import ids

SALT = bytes(32)


def test_tokens_accessors_and_salts_have_the_expected_format():
    token = ids.generate_service_token()
    assert token.startswith("hvs.")
    assert token.removeprefix("hvs.").isalnum()
    assert len(token) == len("hvs.") + 24
    assert len(ids.generate_accessor()) == 24
    assert ids.generate_accessor().isalnum()
    assert len(ids.generate_salt()) == 32


@pytest.mark.integration
@given(st.text(alphabet=st.characters(codec=None), max_size=40))
def test_any_text_hashes_to_a_valid_storage_key(text):
    key = ids.hash_token(SALT, text)
    assert key[0] == "h"
    assert int(key[1:], 16) >= 0
    assert len(key) == 65
    assert ids.hash_accessor(SALT, text) != key[1:]


def test_token_hash_depends_on_the_salt():
    assert ids.hash_token(SALT, "x") != ids.hash_token(b"\x01" * 32, "x")
