"""Replacement of a file, with its owner and mode, such that readers see the old version or the new one."""

import errno
import grp
import os
import pwd
import re
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from strongroom_client.common.files import sync_directory
from strongroom_client.common.paths import is_symlink

DIRECTORY_MODE: Final = 0o755
NEW_FILE_MODE: Final = 0o600
_NAME_BYTES_MAX: Final = 200
"""A file name is truncated to this length in its temporary file's name, so that the suffix fits in 255 bytes."""
_TEMPORARY_NAME: Final = re.compile(r"(\..*\.)[0-9a-f]{16}\.tmp", re.DOTALL)


@dataclass(frozen=True, slots=True, kw_only=True)
class FileOptions:
    """How to write a file. `user` and `group` are names or numeric IDs.

    An unset mode keeps the permissions of the existing file. `new_file_mode` applies if there is none.
    """

    mode: int = 0
    new_file_mode: int = NEW_FILE_MODE
    user: str = ""
    group: str = ""
    is_group_readable: bool = False
    """Whether `group` gets read permission if the mode is unset."""
    preserve_owner: bool = False
    """Whether an unset user or group is inherited from the existing file, whose creator can then read the new one."""
    backup: bool = False
    create_directories: bool = True


def replace_file(path: Path, contents: bytes, options: FileOptions) -> bool:
    """Make `path` hold `contents`, and return whether the file had to be replaced.

    The new file has its final owner and mode, and is on disk, before it is renamed to `path`. Raises OSError, in which
    case the old file is intact and no temporary file is left.
    """
    uid, gid = resolve_owner(options.user, options.group)
    existing = _stat_regular_file(path)
    default_mode = options.new_file_mode if existing is None else _get_permissions(existing)
    mode = options.mode
    if not mode and options.is_group_readable and gid >= 0:
        mode = default_mode | stat.S_IRGRP
    if existing is not None and _has_attributes(existing, mode, uid, gid) and _has_contents(path, existing, contents):
        return False
    if options.create_directories:
        path.parent.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
    mode = mode or default_mode
    with _write_atomically(path, contents, mode, existing if options.preserve_owner else None, (uid, gid)):
        if options.backup and existing is not None and not is_symlink(path):  # a link's target stays as it is
            _back_up(path)
    return True


def read_regular_file(path: Path) -> tuple[bytes, os.stat_result]:
    """Return the contents and status of a file that is about to be copied. Raises OSError, also for a symbolic link.

    Symbolic links are rejected because a user who can write to the directory could use one to make the agent copy a
    file that only the agent can read.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise OSError(errno.ELOOP, "a symbolic link, not a regular file", str(path)) from None
        raise
    try:
        status = _require_regular_file(path, os.fstat(descriptor))
        with os.fdopen(descriptor, "rb", closefd=False) as file:
            return file.read(), status
    finally:
        os.close(descriptor)


class StaleTemporaryFiles:
    """The temporary files that a killed agent left. They may hold secrets.

    Each directory is listed only once, because it may hold thousands of destinations.
    """

    def __init__(self) -> None:
        self._names_by_directory: dict[Path, dict[str, list[str]]] = {}

    def remove(self, path: Path) -> None:
        """Delete the temporary files of `path` and its backup."""
        with suppress(OSError):  # the write that follows reports a missing or unwritable directory
            if path.parent not in self._names_by_directory:
                self._names_by_directory[path.parent] = _list_temporary_names(path.parent)
            for target in (path, _get_backup_path(path)):
                for name in self._names_by_directory[path.parent].get(_build_temporary_prefix(target), ()):
                    (path.parent / name).unlink(missing_ok=True)


def _list_temporary_names(directory: Path) -> dict[str, list[str]]:
    """Return the names of a directory's temporary files, by their prefix."""
    names: dict[str, list[str]] = {}
    for entry in directory.iterdir():
        if match := _TEMPORARY_NAME.fullmatch(entry.name):
            names.setdefault(match[1], []).append(entry.name)
    return names


def resolve_owner(user: str, group: str) -> tuple[int, int]:
    """Convert names or numbers to a user ID and a group ID, with -1 for an unset one. Raises OSError."""
    try:
        uid = int(user or -1) if _is_id(user) else pwd.getpwnam(user).pw_uid
    except KeyError, ValueError:
        raise OSError(errno.EINVAL, f'unknown user "{user}"') from None
    try:
        gid = int(group or -1) if _is_id(group) else grp.getgrnam(group).gr_gid
    except KeyError, ValueError:
        raise OSError(errno.EINVAL, f'unknown group "{group}"') from None
    return uid, gid


def _is_id(text: str) -> bool:
    return text in ("", "-1") or (text.isdecimal() and len(text) <= 10 and int(text) < 2**32 - 1)


@contextmanager
def _write_atomically(
    path: Path, contents: bytes, mode: int, previous_status: os.stat_result | None, owner: tuple[int, int]
) -> Iterator[None]:
    """Write a temporary file, and rename it to `path` if the block succeeds."""
    temporary_path = _choose_temporary_path(path)
    descriptor = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(contents)
            file.flush()
            _set_owner(descriptor, previous_status, *owner)
            os.fchmod(descriptor, mode)  # after chown, which clears the setuid and setgid bits
            os.fsync(descriptor)
        yield
        temporary_path.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary_path.unlink()
        raise
    with suppress(OSError):  # not every file system can sync a directory, and the file is in place either way
        sync_directory(path.parent)


def _stat_regular_file(path: Path) -> os.stat_result | None:
    try:
        return _require_regular_file(path, path.stat())
    except FileNotFoundError:
        return None


def _require_regular_file(path: Path, status: os.stat_result) -> os.stat_result:
    if not stat.S_ISREG(status.st_mode):  # as root, the rename would replace a device such as /dev/null
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return status


def _get_permissions(status: os.stat_result) -> int:
    """Return the permission bits without setuid and setgid, which new contents or a new owner must not inherit."""
    return status.st_mode & 0o777


def _has_attributes(status: os.stat_result, mode: int, uid: int, gid: int) -> bool:
    return mode in (0, stat.S_IMODE(status.st_mode)) and uid in (-1, status.st_uid) and gid in (-1, status.st_gid)


def _has_contents(path: Path, status: os.stat_result, contents: bytes) -> bool:
    try:
        return status.st_size == len(contents) and path.read_bytes() == contents
    except PermissionError:  # the agent may write a file that only the application can read
        return False


def _set_owner(descriptor: int, existing: os.stat_result | None, uid: int, gid: int) -> None:
    """Set the configured user and group, or raise OSError. An unset one is copied from `existing`, if permitted."""
    if existing is not None:
        for inherited_ids in ((-1, existing.st_gid if gid < 0 else -1), (existing.st_uid if uid < 0 else -1, -1)):
            with suppress(OSError):
                os.fchown(descriptor, *inherited_ids)
    if (uid, gid) != (-1, -1):
        os.fchown(descriptor, uid, gid)


def _back_up(path: Path) -> None:
    contents, status = read_regular_file(path)
    with _write_atomically(_get_backup_path(path), contents, _get_permissions(status), status, (-1, -1)):
        _stat_regular_file(_get_backup_path(path))


def _get_backup_path(path: Path) -> Path:
    return path.parent / f"{path.name}.bak"


def build_hidden_path(path: Path, suffix: str) -> Path:
    """Return the path of a hidden file that belongs to `path`."""
    return path.parent / f"{_build_temporary_prefix(path)}{suffix}"


def _build_temporary_prefix(path: Path) -> str:
    """Build the name prefix of a temporary file. It starts with a dot, so that `conf.d/*` matches no partial file."""
    return f".{os.fsdecode(os.fsencode(path.name)[:_NAME_BYTES_MAX])}."


def _choose_temporary_path(path: Path) -> Path:
    return build_hidden_path(path, f"{secrets.token_hex(8)}.tmp")
