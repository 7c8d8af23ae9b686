"""The exceptions to hashing cover no more than they must."""

import pytest

from strongroom_node.audit.hashing import Hasher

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
