"""File copies: the fallback for a Python build without `os.copy_file_range`, and errors."""

import os

import pytest

from strongroom_storage.backends.lmdb_copy import copy_file


def test_file_is_copied_without_copy_file_range(tmp_path, monkeypatch):
    monkeypatch.delattr(os, "copy_file_range", raising=False)
    content = os.urandom((1 << 20) + 17)
    (tmp_path / "source").write_bytes(content)
    copy_file(tmp_path / "source", tmp_path / "target")
    assert (tmp_path / "target").read_bytes() == content


def test_source_is_closed_if_the_target_cannot_be_created(tmp_path, monkeypatch):
    (tmp_path / "source").write_bytes(b"data")
    descriptors = []
    original_open = os.open
    monkeypatch.setattr(os, "open", lambda *arguments: descriptors.append(original_open(*arguments)) or descriptors[-1])
    closed_descriptors = []
    original_close = os.close
    monkeypatch.setattr(
        os, "close", lambda descriptor: closed_descriptors.append(descriptor) or original_close(descriptor)
    )
    with pytest.raises(FileNotFoundError):
        copy_file(tmp_path / "source", tmp_path / "missing" / "target")
    assert descriptors[0] in closed_descriptors
