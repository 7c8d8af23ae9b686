"""Write Vault's `file` storage, which stores the key `a/b` as JSON in the file `a/_b`."""

import ctypes
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_directory, path_exists
from strongroom_node.handback.errors import HandbackFailed
from strongroom_node.handback.go_values import encode_json
from strongroom_node.takeover.errors import Omitted

SEGMENT_BYTES_MAX: Final = 249
"""A file name has 255 bytes, of which Vault needs six for `_` and the `.temp` of its next write."""

_KEY_BYTES_MAX: Final = 3072
"""Leaves 1 KiB of the system's limit of a path to the storage's directory."""

_DRAFT_NAME: Final = "unfinished-handback"
_PROGRESS_INTERVAL_RECORDS: Final = 256


def require_storable_key(key: str) -> None:
    """Raise Omitted for a key that Vault's `file` storage rejects, or confuses with another."""
    segments = key.encode().split(b"/")
    if ".." in key or "\0" in key or b"" in segments or b"." in segments:
        raise Omitted('the file storage cannot hold a name with "..", "//" or "/./"')
    if len(key.encode()) > _KEY_BYTES_MAX or max(map(len, segments)) > SEGMENT_BYTES_MAX:
        raise Omitted("its name is too long for the file storage")


def list_conflicting_paths(key: str) -> Iterator[tuple[str, bytes]]:
    """Yield the key's file, and each of its directories that could be another key's file, with their kinds."""
    directory, _, name = key.rpartition("/")
    yield f"{directory}/_{name}", b"file"
    while "/_" in directory:
        parent, _, name = directory.rpartition("/")
        if name.startswith("_"):
            yield directory, b"directory"
        directory = parent


def require_empty(directory: Path) -> None:
    """Raise HandbackFailed unless the directory is empty, or can be created."""
    if not path_exists(directory) and is_directory(directory.absolute().parent):
        return
    if names := sorted(path.name for path in directory.iterdir() if path.name != "lost+found"):
        raise HandbackFailed(f"{directory} is not empty: it contains {', '.join(names[:5])}")


def write_storage(directory: Path, records: Iterable[tuple[str, bytes]], on_progress: Callable[[int], None]) -> None:
    """Write all records durably, or none. After a crash, the directory has no `core`, which is moved there last."""
    require_empty(directory)
    directory.mkdir(mode=0o700, exist_ok=True)
    draft = directory / _DRAFT_NAME
    draft.mkdir(mode=0o700)
    created = [draft]
    try:
        with _sync_file_system(draft):
            for count, (key, value) in enumerate(records):
                if not count % _PROGRESS_INTERVAL_RECORDS:
                    on_progress(count)
                _write_record(draft, key, value)
        for name in sorted((path.name for path in draft.iterdir()), key=lambda name: name == "core"):
            created.append((draft / name).rename(directory / name))
            _sync(directory)
        draft.rmdir()
        _sync(directory.absolute().parent)
    except BaseException:
        for path in reversed(created):
            shutil.rmtree(path, ignore_errors=True)
        raise


def _write_record(root: Path, key: str, value: bytes) -> None:
    directory, _, name = key.rpartition("/")
    path = root / directory / f"_{name}"
    # With O_EXCL, a file system that ignores case fails here instead of replacing another secret.
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    try:
        descriptor = os.open(path, flags, 0o600)
    except FileNotFoundError:
        for parent in reversed(path.relative_to(root).parents):
            (root / parent).mkdir(mode=0o700, exist_ok=True)
        descriptor = os.open(path, flags, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(encode_json({"Value": value}) + b"\n")


@contextmanager
def _sync_file_system(path: Path) -> Iterator[None]:
    """Flush a directory's file system after the block, because an fsync of each file takes 25 times as long.

    Unlike `sync`, `syncfs` waits for no other file system, and reports the write errors since the directory was opened.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        yield
        if (syncfs := _find_syncfs()) is None:
            os.sync()
        elif syncfs(descriptor):
            raise OSError(number := ctypes.get_errno(), os.strerror(number))
    finally:
        os.close(descriptor)


def _find_syncfs() -> Callable[[int], int] | None:
    return getattr(ctypes.CDLL(None, use_errno=True), "syncfs", None)  # only Linux has it


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
