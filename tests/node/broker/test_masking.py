"""Masking against a model that sees the whole stream."""

from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.broker.masking import StreamMasker, mask_secrets


def build_texts(min_size, max_size):
    """Two letters make overlapping and partial occurrences common."""
    return st.text("ab", min_size=min_size, max_size=max_size).map(str.encode)


SECRETS = st.lists(build_texts(1, 5), max_size=3)
CHUNKS = st.lists(build_texts(0, 7), max_size=8)


def mask_by_position(data, secrets):
    hidden = {
        start + offset
        for secret in secrets
        for start in range(len(data))
        if data.startswith(secret, start)
        for offset in range(len(secret))
    }
    return bytes(ord("*") if index in hidden else byte for index, byte in enumerate(data))


@given(SECRETS, CHUNKS)
def test_output_hides_exactly_the_occurrences_however_the_stream_is_split(secrets, chunks):
    masker = StreamMasker(secrets)
    output = b"".join(map(masker.mask_chunk, chunks)) + masker.finish()
    assert output == mask_by_position(b"".join(chunks), secrets) == mask_secrets(b"".join(chunks), secrets)
    assert not any(secret in output for secret in secrets)


@given(SECRETS, CHUNKS)
def test_delay_is_the_longest_end_that_is_an_incomplete_secret(secrets, chunks):
    masker = StreamMasker(secrets)
    received = sent = b""
    for chunk in chunks:
        received += chunk
        sent += masker.mask_chunk(chunk)
        lengths = [size for secret in secrets for size in range(len(secret)) if received.endswith(secret[:size])]
        assert len(received) - len(sent) == max(lengths, default=0)
