"""In-memory files, also on a Python build without `os.memfd_create`."""

import ctypes
import os
from pathlib import Path

import pytest

from strongroom_storage.memory_file import check_memory_file_support, create_memory_file, expose_as_file


def test_memory_file_is_readable_only_inside_the_with_block(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with expose_as_file(b"key") as path:
        assert Path(path).read_bytes() == b"key"
        assert str(Path(path).readlink()).startswith("/memfd:strongroom")
        duplicate = os.open(path, os.O_RDONLY)
    assert os.read(duplicate, 3) == b""
    os.close(duplicate)


def test_child_processes_do_not_inherit_the_file():
    descriptor = create_memory_file()
    assert not os.get_inheritable(descriptor)
    os.close(descriptor)


def test_missing_memfd_create_in_libc_is_reported(monkeypatch):
    monkeypatch.setattr(ctypes, "CDLL", lambda *_arguments, **_options: object())
    with pytest.raises(OSError, match="the C library has no memfd_create"):
        check_memory_file_support()
