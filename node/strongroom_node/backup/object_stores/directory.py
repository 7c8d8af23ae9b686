"""An object store in a local directory. Below its root, it follows no symbolic link."""

import errno
import os
import re
import stat
import time
from collections.abc import AsyncGenerator, AsyncIterable, Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import BinaryIO, Final

from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN
from strongroom_node.backup.object_stores.store import (
    ObjectExists,
    ObjectMissing,
    StoredObject,
    is_valid_name,
    iter_chunks,
    require_valid_name,
    require_valid_prefix,
)
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.sdk.errors import SystemRejected, SystemUnreachable
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.files import open_subdirectory
from strongroom_storage.io_thread import IOThread

_CHUNK_BYTES: Final = 1 << 20
LIST_PAGE_OBJECTS: Final = 5000
"""The objects that a listing reads at a time: more than an hour of a log archive, in about 30 ms."""

_DIRECTORY_FLAGS: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_OUTAGE_ERRNOS: Final = frozenset({errno.EIO, errno.ESTALE, errno.ETIMEDOUT, errno.EMFILE, errno.ENFILE})
_DRAFT_NAME: Final = re.compile(r"\.[0-9a-f]{16}\.incomplete")
_DRAFT_IDLE_SECONDS_MAX: Final = 3600
"""A draft that was not written for this long was left by a crash. A younger one may be another node's."""


class DirectoryObjectStore:
    """The files below `root/parts`. `root` must exist; directories below it are created by the first write."""

    def __init__(self, root: Path, parts: Sequence[str] = ()) -> None:
        self._root = root.absolute()
        self._parts = tuple(parts)
        self._io_thread = IOThread("object-store")
        self._swept_directories: set[str] = set()
        self.url = f"file://{self._root.joinpath(*parts)}"

    async def create(self, name: str, content: bytes | AsyncIterable[bytes]) -> None:
        """Write a hidden draft, and link it to its name; see `ObjectStore`."""
        require_valid_name(name)
        path, _, file_name = name.rpartition("/")
        draft = _Draft()
        try:
            with self._translate_errors("write", name):
                await self._io_thread.run(draft.open, self._root, self._split(path))
                if path not in self._swept_directories:
                    self._swept_directories.add(path)
                    await self._io_thread.run(draft.delete_abandoned_drafts)
            async for chunk in iter_chunks(content):
                with self._translate_errors("write", name):
                    await self._io_thread.run(draft.write, chunk)
            with self._translate_errors("write", name):
                await self._io_thread.run(draft.publish, file_name)
        finally:
            await self._io_thread.run(draft.discard)

    async def read(self, name: str) -> AsyncGenerator[bytes]:
        """Yield a file's content; see `ObjectStore`."""
        require_valid_name(name)
        with self._translate_errors("read", name), await self._io_thread.run(self._open_file, name) as file:
            while chunk := await self._io_thread.run(file.read, _CHUNK_BYTES):
                yield chunk

    async def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        """Yield the regular files below a directory; see `ObjectStore`."""
        require_valid_prefix(prefix)

        def read_page(after: str) -> tuple[StoredObject, ...]:
            with closing(self._walk(prefix, after, is_recursive=is_recursive)) as objects:
                return tuple(islice(objects, LIST_PAGE_OBJECTS))

        while True:
            with self._translate_errors("list", prefix):
                page = await self._io_thread.run(read_page, start_after)
            for stored in page:
                yield stored
            if len(page) < LIST_PAGE_OBJECTS:
                return
            start_after = page[-1].name

    async def list_directories(self, prefix: str) -> Sequence[str]:
        """Return the names of a directory's subdirectories; see `ObjectStore`."""
        require_valid_prefix(prefix)
        with self._translate_errors("list", prefix):
            return await self._io_thread.run(self._scan_directories, prefix)

    async def delete(self, name: str) -> None:
        """Delete a file if it exists."""
        require_valid_name(name)
        with self._translate_errors("delete", name):
            await self._io_thread.run(self._unlink, name)

    def close(self) -> None:
        """Stop the I/O thread."""
        self._io_thread.close()

    @contextmanager
    def _translate_errors(self, action: str, name: str) -> Iterator[None]:
        try:
            yield
        except FileExistsError:
            raise ObjectExists(f"{self.url}/{name}") from None
        except OSError as error:
            if action == "read" and isinstance(error, FileNotFoundError):
                raise ObjectMissing(f"{self.url}/{name}") from None
            error_type = SystemUnreachable if error.errno in _OUTAGE_ERRNOS else SystemRejected
            raise error_type(add_unit_hint(f"cannot {action} {self.url}/{name}: {error.strerror}")) from error

    def _split(self, path: str) -> tuple[str, ...]:
        return (*self._parts, *filter(None, path.split("/")))

    @contextmanager
    def _open_directory(self, path: str) -> Iterator[int]:
        """Open an existing directory, each component relative to its parent so that no link can be swapped in."""
        descriptor = os.open(self._root, _DIRECTORY_FLAGS)
        try:
            for part in self._split(path):
                child_descriptor = os.open(part, _DIRECTORY_FLAGS | os.O_NOFOLLOW, dir_fd=descriptor)
                os.close(descriptor)
                descriptor = child_descriptor
            yield descriptor
        finally:
            os.close(descriptor)

    def _open_file(self, name: str) -> BinaryIO:
        path, _, file_name = name.rpartition("/")
        with self._open_directory(path) as directory:
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC  # opening a FIFO must not block
            descriptor = os.open(file_name, flags, dir_fd=directory)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            raise FileNotFoundError
        return os.fdopen(descriptor, "rb")

    def _unlink(self, name: str) -> None:
        path, _, file_name = name.rpartition("/")
        with suppress(FileNotFoundError), self._open_directory(path) as directory:
            os.unlink(file_name, dir_fd=directory)
        parent_path, _, directory_name = path.rpartition("/")
        if directory_name:  # a log archive would leave an empty directory for each hour
            with suppress(OSError), self._open_directory(parent_path) as parent:
                os.rmdir(directory_name, dir_fd=parent)

    def _scan_directories(self, prefix: str) -> Sequence[str]:
        try:
            with self._open_directory(prefix) as directory, os.scandir(directory) as entries:
                names = [entry.name for entry in entries if entry.is_dir(follow_symlinks=False)]
        except FileNotFoundError, NotADirectoryError:
            return []
        return sorted(name for name in names if is_valid_name(prefix + name))

    def _walk(self, prefix: str, start_after: str, *, is_recursive: bool) -> Generator[StoredObject]:
        with suppress(FileNotFoundError), self._open_directory(prefix) as directory, os.scandir(directory) as entries:
            for entry in sorted(entries, key=lambda entry: entry.name + "/" * entry.is_dir(follow_symlinks=False)):
                name = prefix + entry.name
                if not is_valid_name(name):
                    continue
                if is_recursive and entry.is_dir(follow_symlinks=False):
                    if start_after < name + "0":  # the character after the slash: no name below is greater
                        yield from self._walk(name + "/", start_after, is_recursive=True)
                elif name > start_after and entry.is_file(follow_symlinks=False):
                    with suppress(FileNotFoundError):
                        status = entry.stat(follow_symlinks=False)
                        yield StoredObject(name, status.st_size, str(status.st_mtime_ns), status.st_mtime)


class _Draft:
    """A file that is being written under a hidden name. Its methods block."""

    def __init__(self) -> None:
        self._name = f".{random_bytes(8).hex()}.incomplete"
        self._directory = self._file = -1

    def open(self, root: Path, parts: Sequence[str]) -> None:
        self._directory = open_subdirectory(root, parts)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        self._file = os.open(self._name, flags, 0o600, dir_fd=self._directory)

    def delete_abandoned_drafts(self) -> None:
        with os.scandir(self._directory) as entries:
            for entry in entries:
                if _DRAFT_NAME.fullmatch(entry.name):
                    with suppress(OSError):
                        if entry.stat(follow_symlinks=False).st_mtime < time.time() - _DRAFT_IDLE_SECONDS_MAX:
                            os.unlink(entry.name, dir_fd=self._directory)

    def write(self, chunk: bytes) -> None:
        filesystem = os.fstatvfs(self._file)
        if filesystem.f_bavail * filesystem.f_frsize - len(chunk) < FREE_BYTES_MIN:
            raise OSError(errno.ENOSPC, f"less than {FREE_BYTES_MIN >> 20} MiB would be left")
        view = memoryview(chunk)
        while view:
            view = view[os.write(self._file, view) :]

    def publish(self, name: str) -> None:
        os.fsync(self._file)
        os.link(self._name, name, src_dir_fd=self._directory, dst_dir_fd=self._directory)  # a rename would overwrite
        os.fsync(self._directory)

    def discard(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            with suppress(OSError):
                os.unlink(self._name, dir_fd=self._directory)
        if self._directory >= 0:
            os.close(self._directory)
