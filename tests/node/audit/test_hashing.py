"""The exceptions to hashing cover no more than they must, and its shortcuts do not change the result."""

import msgspec
import pytest

from strongroom_node.audit.hashing import VALUES_MAX, WHOLE_OBJECT_KEY, Hasher

TIME = "2026-01-02T03:04:05Z"


@pytest.mark.parametrize(
    "data",
    [
        {"a": TIME + "hunter2"},
        {"a": ["hunter2" + TIME]},
        {"a": ["x", "hunter2"]},
        {"plain": ["x", {"a": "hunter2"}]},
        {"plain": {"a": "hunter2"}},
        {"plain2": "hunter2"},
        {"plain": "x", "a": b"hunter2"},
    ],
)
def test_secret_beside_a_timestamp_or_an_unhashed_key_is_hashed(data):
    assert "hunter2" not in str(Hasher(b"salt").hash_data(data, frozenset({"plain"})))


@pytest.mark.parametrize(
    "json", ['"vault:v1:YQ=="', '""', '"é"', r'"a\"b"', r'"\u00e9\n"', ' "a"', '"a" ', f'"{TIME}"', '["a","b"]', "1"]
)
def test_raw_json_is_hashed_like_its_decoded_value(json):
    hasher = Hasher(b"salt")
    expected = hasher.hash_data({"a": msgspec.json.decode(json)}, frozenset())
    assert hasher.hash_data({"a": msgspec.Raw(json.encode())}, frozenset()) == expected


@pytest.mark.parametrize("first_value", [0, 1 << 64, "\ud800", Hasher], ids=["zero", "long", "surrogate", "object"])
def test_data_is_hashed_as_one_value_only_above_the_value_count_limit_for_every_value_type(first_value):
    hasher = Hasher(b"salt")
    values = [first_value] + [0] * (VALUES_MAX - 2)
    assert set(hasher.hash_data({"a": values}, frozenset())) == {"a"}
    if first_value != "\ud800":  # JSON cannot encode it either
        assert set(hasher.hash_data({"a": [*values, 0]}, frozenset())) == {WHOLE_OBJECT_KEY}


@pytest.mark.parametrize("parse", [msgspec.json.decode, msgspec.Raw])
def test_data_that_is_too_deep_to_traverse_is_hashed_as_a_whole(parse):
    data = {"claim": parse(b"[" * 3000 + b'"hunter2"' + b"]" * 3000)}
    hasher = Hasher(b"salt")
    assert hasher.hash_data(data, frozenset()) == hasher.hash_whole(data)
