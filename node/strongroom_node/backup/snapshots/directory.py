"""Confine automated snapshots to allowed directories, without following symlinks or writing to existing files.

Permission to configure automated snapshots must not allow writing elsewhere on the machine or deleting other files.
Each path component is opened relative to its parent's descriptor, so a symlink cannot be swapped in after a check.
"""

import os
import re
import stat
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import BinaryIO, Final, Self

from strongroom_node.backup.object_stores.store import StoredObject
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_storage.files import open_subdirectory

INCOMPLETE_SUFFIX: Final = ".incomplete"
SUFFIX: Final = ".snap"
SUBDIRECTORY: Final = "snapshots"
_PATH_COMPONENTS_MAX: Final = 32
_PATH_COMPONENT_BYTES_MAX: Final = 255


class DirectoryNotAllowed(Exception):
    """A directory may not be used. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class ConfinedPath:
    """A directory under a trusted root. `parts` are the path components below `root`; missing ones are created."""

    root: Path
    parts: tuple[str, ...]

    @property
    def path(self) -> Path:
        """Return the full path."""
        return self.root.joinpath(*self.parts)


class AllowedDirectories:
    """The allowed directories: `snapshots/` under the node's `storage` directory, and `configured_roots`."""

    def __init__(self, storage: Path, configured_roots: tuple[str, ...] = ()) -> None:
        self._storage = storage.absolute()
        self._roots = tuple(Path(os.path.normpath(root)) for root in configured_roots if Path(root).is_absolute())

    def is_in_storage(self, prefix: str) -> bool:
        """Return whether a path prefix is inside the node's storage directory."""
        return (self._storage / prefix).is_relative_to(self._storage)

    def resolve(self, prefix: str) -> ConfinedPath:
        """Resolve a path prefix. A relative prefix is under `snapshots/`. Raises DirectoryNotAllowed."""
        prefix_path = PurePosixPath(prefix)
        if not prefix or "\x00" in prefix or ".." in prefix_path.parts or not prefix.isprintable():
            raise DirectoryNotAllowed("path_prefix must be a valid path without .. components")
        if len(prefix_path.parts) > _PATH_COMPONENTS_MAX or any(
            len(part.encode()) > _PATH_COMPONENT_BYTES_MAX for part in prefix_path.parts
        ):
            raise DirectoryNotAllowed("path_prefix is too long")
        if not prefix_path.is_absolute():
            return ConfinedPath(self._storage, (SUBDIRECTORY, *prefix_path.parts))
        for root, subdirectories in ((self._storage, (SUBDIRECTORY,)), *((root, ()) for root in self._roots)):
            full_path = root.joinpath(*subdirectories)
            if prefix_path.is_relative_to(full_path):
                return ConfinedPath(root, (*subdirectories, *prefix_path.relative_to(full_path).parts))
        raise DirectoryNotAllowed(
            f"snapshots can be written only under {self._storage / SUBDIRECTORY} or a directory listed in"
            f" snapshot_dirs in the server configuration, not to {prefix[:200]}"
        )


class SnapshotDirectory:
    """An open directory with at most one file being written. Calls block; only one thread may use it at a time."""

    def __init__(self, location: ConfinedPath) -> None:
        """Open the directory, creating missing components. Raises DirectoryNotAllowed."""
        self.path = location.path
        self._file_descriptor = self._directory_descriptor = -1
        self._directory_descriptor = self._open_directory(location)

    @staticmethod
    def _open_directory(location: ConfinedPath) -> int:
        try:
            return open_subdirectory(location.root, location.parts)
        except OSError as error:
            raise DirectoryNotAllowed(
                add_unit_hint(f"{error.filename} cannot be used: {error.strerror}; symbolic links are not followed")
            ) from error

    def __enter__(self) -> Self:
        """Return the open directory."""
        return self

    def __exit__(self, *_error: object) -> None:
        """Close the directory."""
        self.close()

    def __del__(self) -> None:
        """Close a directory that was never returned because its caller was cancelled."""
        self.close()

    def close(self) -> None:
        """Close the directory and the file. Idempotent."""
        for descriptor in (self._file_descriptor, self._directory_descriptor):
            if descriptor >= 0:
                os.close(descriptor)
        self._file_descriptor = self._directory_descriptor = -1

    def free_bytes(self) -> int:
        """Return the free disk space."""
        filesystem = os.fstatvfs(self._directory_descriptor)
        return filesystem.f_bavail * filesystem.f_frsize

    def create(self, name: str) -> None:
        """Create a new file with mode 0600. Raises OSError, including when the name exists."""
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        self._file_descriptor = os.open(name, flags, 0o600, dir_fd=self._directory_descriptor)

    def write(self, data: bytes) -> None:
        """Write all of `data` to the file. Raises OSError."""
        view = memoryview(data)
        while view:
            view = view[os.write(self._file_descriptor, view) :]

    def finish(self, temporary_name: str, name: str) -> None:
        """Sync the file and durably rename it to `name`. Raises OSError."""
        os.fsync(self._file_descriptor)
        os.rename(temporary_name, name, src_dir_fd=self._directory_descriptor, dst_dir_fd=self._directory_descriptor)
        os.fsync(self._directory_descriptor)

    def open_snapshot(self, name: str) -> BinaryIO:
        """Open a file for reading, without following a link or waiting for a FIFO. Raises OSError."""
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        return os.fdopen(os.open(name, flags, dir_fd=self._directory_descriptor), "rb")

    def delete(self, name: str) -> None:
        """Delete a file if it exists."""
        try:
            os.unlink(name, dir_fd=self._directory_descriptor)
        except FileNotFoundError:
            return

    def list_snapshots(self, pattern: re.Pattern[str], *, includes_linked: bool = False) -> list[StoredObject]:
        """List this user's regular files that match `pattern`, oldest first; by default only singly linked ones."""
        snapshot_files = []
        for name in sorted(os.listdir(self._directory_descriptor)):  # noqa: PTH208  -- pathlib does not support descriptors
            if pattern.fullmatch(name) is None:
                continue
            try:
                status = os.stat(name, dir_fd=self._directory_descriptor, follow_symlinks=False)
            except FileNotFoundError:
                continue
            if (
                stat.S_ISREG(status.st_mode)
                and status.st_uid == os.geteuid()
                and (includes_linked or status.st_nlink == 1)
            ):
                snapshot_files.append(StoredObject(name, status.st_size, str(status.st_mtime_ns)))
        return snapshot_files
