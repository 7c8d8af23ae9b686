"""File copies on a Python build without `os.copy_file_range`."""

import os

from strongroom_storage.backends.lmdb_copy import copy_file


def test_file_is_copied_without_copy_file_range(tmp_path, monkeypatch):
    monkeypatch.delattr(os, "copy_file_range", raising=False)
    content = os.urandom((1 << 20) + 17)
    (tmp_path / "source").write_bytes(content)
    copy_file(tmp_path / "source", tmp_path / "target")
    assert (tmp_path / "target").read_bytes() == content
