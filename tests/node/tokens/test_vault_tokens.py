"""The parsers of Vault's token forms never raise, and accept nothing that the old keys did not encrypt."""

from hypothesis import given, settings
from hypothesis import strategies as st
from support.takeover.storage import SourceStorage, encode_protobuf, encrypt
from support.takeover.tokens import build_batch_token, sign_token

from strongroom_node.sdk.parsing.encoding import decode_base64url, encode_base64url
from strongroom_node.tokens import batch, ids
from strongroom_node.tokens.vault_tokens import BATCH_PREFIXES, decrypt_batch_token, extract_stored_token

STORAGE = SourceStorage()
TERMS = {1: STORAGE.term_key}
SCALARS = st.integers(-1, 2**64 - 1) | st.binary(max_size=8) | st.text(max_size=8)
MESSAGES = st.dictionaries(st.integers(1, 22), SCALARS | st.dictionaries(st.integers(1, 3), SCALARS), max_size=3)
ENCODED = (st.binary(max_size=40) | MESSAGES.map(encode_protobuf)).map(encode_base64url)


def test_stored_token_is_extracted_from_a_server_side_consistent_token():
    signed = "hvs.CAESIKUoMjG0w9nfDoTh-bxlWhehp73RD2U9tLVnnPyC6HL5Gh4KHGh2cy5aa2FjMmc1TmJwVmZueFNKN0haWXFWNUY"
    assert extract_stored_token(signed) == "hvs.Zkac2g5NbpVfnxSJ7HZYqV5F"
    assert extract_stored_token("hvx" + signed[3:]) == "hvx" + signed[3:]


def test_strongroom_tokens_differ_from_vault_tokens_in_length_and_prefix():
    ours = batch.encrypt_token(batch.generate_key(), decrypt_batch_token(TERMS, build_batch_token(STORAGE)).entry)
    assert not ours.startswith(BATCH_PREFIXES)
    others = (sign_token("hvs.a"), build_batch_token(STORAGE, {4: [], 5: [], 10: [], 16: []}, prefix="b."))
    assert len(ids.generate_service_token() + ".abcdef") <= ids.SERVICE_TOKEN_CHARACTERS_MAX < min(map(len, others))


@settings(max_examples=50)
@given(st.sampled_from(["hvs.", "hvb.AAAAAQ", "b.AA", ""]), ENCODED | st.text(st.characters()))
def test_arbitrary_text_is_not_accepted_as_a_batch_token_and_never_raises(prefix, text):
    assert decrypt_batch_token(TERMS, prefix + text) is None
    assert 0 < len(extract_stored_token(prefix + text)) <= len(prefix + text) or not prefix + text


@settings(max_examples=50)
@given(MESSAGES)
def test_batch_token_with_arbitrary_claims_is_rejected_or_has_an_expiry(claims):
    token = decrypt_batch_token(TERMS, build_batch_token(STORAGE, claims))
    assert token is None or token.entry.expire_time > 0


def test_batch_token_is_rejected_if_truncated_or_any_bit_is_flipped():
    frame = decode_base64url(build_batch_token(STORAGE)[4:])
    variants = [(int.from_bytes(frame) ^ 1 << bit).to_bytes(len(frame)) for bit in range(8 * len(frame))]
    variants += [frame[:length] for length in range(len(frame))]
    variants.append(frame[:5] + encrypt(STORAGE.term_key, b'{"a": "stored record"}'))
    assert not any(decrypt_batch_token(TERMS, "hvb." + encode_base64url(variant)) for variant in variants)


def test_batch_token_has_only_one_encoding():
    for name in ("a", "ab", "abc"):
        token = build_batch_token(STORAGE, {7: name})
        spellings = {token, token[:-1] + chr(ord(token[-1]) + 1), token[:20] + "\r\n\r\n" + token[20:]}
        assert [text for text in spellings if decrypt_batch_token(TERMS, text)] == [token]
