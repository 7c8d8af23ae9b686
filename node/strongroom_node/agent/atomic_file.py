"""Replacement of a file, with its owner and mode, such that readers see the old version or the new one."""

import errno
import grp
import os
import pwd
import re
import secrets
import stat
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

DIRECTORY_MODE: Final = 0o755
_NAME_BYTES_MAX: Final = 200
"""Leaves room for the temporary file's suffix within the 255 bytes of a file name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileOptions:
    """How to write a file. `user` and `group` are names or numeric IDs.

    An unset mode, user or group keeps that of the existing file. `new_file_mode` applies if there is none.
    """

    mode: int = 0
    new_file_mode: int = 0o644
    user: str = ""
    group: str = ""
    backup: bool = False
    create_directories: bool = True


def replace_file(path: Path, contents: bytes, options: FileOptions) -> bool:
    """Make `path` hold `contents`, and return whether the file had to be replaced.

    The new file has its final owner and mode, and is on disk, before it gets its name. Raises OSError, in which case
    the old file is intact and no temporary file is left.
    """
    uid, gid = resolve_owner(options.user, options.group)
    existing = _stat_regular_file(path)
    if existing is not None and _has_attributes(existing, options.mode, uid, gid) and _holds(path, existing, contents):
        return False
    if options.create_directories:
        path.parent.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
    mode = options.mode or (options.new_file_mode if existing is None else stat.S_IMODE(existing.st_mode))
    temporary = _choose_temporary_path(path)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(contents)
            file.flush()
            _set_owner(descriptor, existing, uid, gid)
            os.fchmod(descriptor, mode)  # after chown, which clears the setuid and setgid bits
            os.fsync(descriptor)
        if options.backup and existing is not None:
            _back_up(path, existing)
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    _sync_directory(path.parent)
    return True


def remove_temporary_files(path: Path) -> None:
    """Delete the temporary files of `path` and its backup that a killed agent left. They may hold secrets."""
    prefixes = "|".join(re.escape(_build_temporary_prefix(target)) for target in (path, _get_backup_path(path)))
    pattern = re.compile(rf"(?:{prefixes})[0-9a-f]{{16}}\.tmp")
    with suppress(OSError):  # the write that follows reports a missing or unwritable directory
        for entry in path.parent.iterdir():
            if pattern.fullmatch(entry.name):
                entry.unlink(missing_ok=True)


def resolve_owner(user: str, group: str) -> tuple[int, int]:
    """Convert names or numbers to a user ID and a group ID, with -1 for an unset one. Raises OSError."""
    try:
        uid = int(user or -1) if _is_id(user) else pwd.getpwnam(user).pw_uid
    except (KeyError, ValueError):
        raise OSError(errno.EINVAL, f'unknown user "{user}"') from None
    try:
        gid = int(group or -1) if _is_id(group) else grp.getgrnam(group).gr_gid
    except (KeyError, ValueError):
        raise OSError(errno.EINVAL, f'unknown group "{group}"') from None
    return uid, gid


def _is_id(text: str) -> bool:
    return text in ("", "-1") or (text.isdecimal() and len(text) <= 10 and int(text) < 2**32 - 1)


def _stat_regular_file(path: Path) -> os.stat_result | None:
    try:
        status = path.stat()
    except FileNotFoundError:
        return None
    if not stat.S_ISREG(status.st_mode):  # as root, the rename would replace a device such as /dev/null
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return status


def _has_attributes(status: os.stat_result, mode: int, uid: int, gid: int) -> bool:
    return mode in (0, stat.S_IMODE(status.st_mode)) and uid in (-1, status.st_uid) and gid in (-1, status.st_gid)


def _holds(path: Path, status: os.stat_result, contents: bytes) -> bool:
    try:
        return status.st_size == len(contents) and path.read_bytes() == contents
    except PermissionError:  # the agent may write a file that only the application can read
        return False


def _set_owner(descriptor: int, existing: os.stat_result | None, uid: int, gid: int) -> None:
    """Set the configured owner, which must succeed. Keep the existing owner otherwise, as far as it is permitted."""
    if existing is not None:
        for inherited in ((-1, existing.st_gid if gid < 0 else -1), (existing.st_uid if uid < 0 else -1, -1)):
            with suppress(OSError):
                os.fchown(descriptor, *inherited)
    if (uid, gid) != (-1, -1):
        os.fchown(descriptor, uid, gid)


def _back_up(path: Path, existing: os.stat_result) -> None:
    options = FileOptions(mode=stat.S_IMODE(existing.st_mode), create_directories=False)
    replace_file(_get_backup_path(path), path.read_bytes(), options)
    with suppress(OSError):
        os.chown(_get_backup_path(path), existing.st_uid, existing.st_gid, follow_symlinks=False)


def _get_backup_path(path: Path) -> Path:
    return path.parent / f"{path.name}.bak"


def _build_temporary_prefix(path: Path) -> str:
    """Start the name with a dot, so that a pattern such as `conf.d/*` does not match a partial file."""
    return f".{os.fsdecode(os.fsencode(path.name)[:_NAME_BYTES_MAX])}."


def _choose_temporary_path(path: Path) -> Path:
    return path.parent / f"{_build_temporary_prefix(path)}{secrets.token_hex(8)}.tmp"


def _sync_directory(directory: Path) -> None:
    """Make the rename durable where the file system supports it. The file is in place either way."""
    with suppress(OSError):
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
