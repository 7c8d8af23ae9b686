import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import batch

KEY = bytes(32)
ENTRY = TokenEntry(
    key="",
    parent="h1",
    policies=("a", "default"),
    path="auth/token/create",
    meta={"team": "red"},
    display_name="token-x",
    creation_time=100.5,
    creation_ttl=60.0,
    type="batch",
    entity_id="e",
    role="r",
    bound_cidrs=("10.0.0.0/8",),
)


def test_batch_token_round_trips_its_entry():
    decrypted = batch.decrypt_token(KEY, batch.encrypt_token(KEY, ENTRY), "hkey")
    assert decrypted is not None
    assert (decrypted.key, decrypted.type, decrypted.renewable, decrypted.accessor) == ("hkey", "batch", False, "")
    assert (decrypted.expire_time, decrypted.ttl) == (160.5, 60.0)
    for name in (
        "parent",
        "policies",
        "path",
        "meta",
        "display_name",
        "creation_time",
        "entity_id",
        "role",
        "bound_cidrs",
    ):
        assert getattr(decrypted, name) == getattr(ENTRY, name)


@pytest.mark.parametrize("policies", [("root",), ("default", "root")])
def test_batch_token_with_the_root_policy_is_rejected(policies):
    assert batch.decrypt_token(KEY, batch.encrypt_token(KEY, replace(ENTRY, policies=policies)), "k") is None


def test_batch_token_is_opaque_and_randomized():
    tokens = {batch.encrypt_token(KEY, ENTRY) for _ in range(10)}
    assert len(tokens) == 10
    raw = base64.urlsafe_b64decode(next(iter(tokens)).removeprefix("hvb.") + "==")
    assert b"default" not in raw


@pytest.mark.integration
@given(st.integers(0), st.integers(1, 255))
def test_modified_batch_token_is_rejected(position, change):
    token = batch.encrypt_token(KEY, ENTRY)
    raw = bytearray(base64.urlsafe_b64decode(token[4:] + "=" * (-len(token[4:]) % 4)))
    raw[position % len(raw)] ^= change
    forged = "hvb." + base64.urlsafe_b64encode(bytes(raw)).rstrip(b"=").decode()
    assert batch.decrypt_token(KEY, forged, "k") is None


@pytest.mark.integration
@given(st.text(max_size=200))
def test_arbitrary_text_is_rejected_without_an_exception(text):
    assert batch.decrypt_token(KEY, "hvb." + text, "k") is None


def test_batch_token_of_another_cluster_is_rejected():
    assert batch.decrypt_token(b"\x01" * 32, batch.encrypt_token(KEY, ENTRY), "k") is None


@pytest.mark.parametrize("cut", [1, 5, 20, 60])
def test_truncated_batch_token_is_rejected(cut):
    assert batch.decrypt_token(KEY, batch.encrypt_token(KEY, ENTRY)[:-cut], "k") is None


def test_oversized_batch_token_is_not_created():
    from msgspec.structs import replace

    with pytest.raises(BadRequest):
        batch.encrypt_token(KEY, replace(ENTRY, meta={"x": "y" * 10_000}))


async def test_batch_token_is_created_and_looked_up_without_storage(harness):
    token, entry = await harness.token(type="batch", ttl=60, renewable=False)
    assert token.startswith("hvb.")
    assert harness.records() == []
    harness.attach()
    assert harness.tokens.lookup(token) == entry
    harness.clock.advance(60)
    assert harness.tokens.lookup(token) is None


async def test_batch_token_is_invalid_once_its_parent_expires_or_is_revoked(harness):
    _, parent = await harness.token(ttl=100)
    token, _ = await harness.token(parent, type="batch", ttl=1000)
    orphan, _ = await harness.token(type="batch", ttl=1000)
    assert harness.tokens.lookup(token) is not None
    harness.clock.advance(100)
    assert harness.tokens.lookup(token) is None
    assert harness.tokens.lookup(orphan) is not None
    _, parent = await harness.token()
    token, _ = await harness.token(parent, type="batch")
    await harness.tokens.revoke(parent.key)
    assert harness.tokens.lookup(token) is None


@pytest.mark.parametrize("suffix", ["", ".other", ".ns12", ".ns"])
def test_batch_token_without_the_suffix_of_its_namespace_is_rejected(suffix):
    token = batch.encrypt_token(KEY, ENTRY)
    assert batch.decrypt_token(KEY, token + ".ns1", "k", "ns1").namespace == "ns1"
    assert batch.decrypt_token(KEY, token + suffix, "k", "ns1") is None


async def test_batch_token_is_invalid_once_its_parent_is_used_up(harness):
    _, parent = await harness.token(num_uses=1)
    token, _ = await harness.token(parent, type="batch")
    await harness.tokens.consume_use(parent)
    assert harness.tokens.lookup(token) is None


def test_non_canonical_base64_encoding_of_a_batch_token_is_rejected():
    """Each further spelling would have an audit hash and a limit on watches of its own."""
    for name in ("a", "ab", "abc"):
        token = batch.encrypt_token(KEY, replace(ENTRY, display_name=name * 100))
        spellings = {token + "=", token + "==", token.replace("-", "+"), token.replace("_", "/")}
        spellings.add(token[:-1] + chr(ord(token[-1]) + 1))  # the last character may have unused bits
        assert [text for text in spellings | {token} if batch.decrypt_token(KEY, text, "k")] == [token]
