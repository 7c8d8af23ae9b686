"""No key leaves the directory of the `file` storage, and nothing in that directory is replaced."""

import pytest

from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.handback.file_storage import require_storable_key, write_storage
from strongroom_node.takeover.errors import Omitted


@pytest.mark.parametrize("key", ["a/../../b", "/etc/a", "a//b", "a/", "a/./b", "a/b\0c", "a/" * 1600 + "b", "ä" * 125])
def test_key_that_names_another_file_or_none_is_rejected(key):
    with pytest.raises(Omitted):
        require_storable_key(key)


def test_directory_that_was_filled_during_the_conversion_is_rejected(tmp_path):
    (tmp_path / "core").mkdir()
    with pytest.raises(HandbackFailed, match="not empty"):
        write_storage(tmp_path, [("core/a", b"1")], lambda _count: None)
    assert [path.name for path in tmp_path.rglob("*")] == ["core"]
