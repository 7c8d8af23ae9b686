"""Describe a plugin's executable, and verify it before it runs."""

import errno
import hashlib
import os
import stat
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from strongroom_node.plugin_host.errors import PluginUnavailable


@dataclass(frozen=True, slots=True)
class HostSettings:
    """The server's `plugin_directory`, `plugin_tmpdir`, `plugin_file_uid` and `plugin_file_permissions`."""

    directory: str = ""
    tmpdir: str = ""
    file_uid: int = 0
    file_permissions: int = 0


@dataclass(frozen=True, slots=True)
class PluginBinary:
    """A plugin's executable, arguments and environment. Equal binaries share a process if the plugin multiplexes."""

    name: str
    kind: str
    """`secret`, `auth` or `database`."""
    command: str
    """The name of a file or a symbolic link directly in the plugin directory."""
    sha256: str
    args: tuple[str, ...] = field(default=(), repr=False)
    env: tuple[str, ...] = field(default=(), repr=False)
    """Environment variables as `KEY=value`."""
    version: str = ""


def open_verified(settings: HostSettings, binary: PluginBinary) -> int:
    """Return a descriptor of the verified executable, which the caller closes. Blocks. Raises PluginUnavailable.

    The caller executes the descriptor instead of the path, so replacing the file after the check has no effect. Only
    the file's permissions prevent an in-place write between the check and the execution.
    """
    if not settings.directory:
        raise PluginUnavailable(binary.name, "plugin_directory is not configured on this node")
    if "/" in binary.command or "\0" in binary.command:
        raise PluginUnavailable(binary.name, "the command must name a file directly in plugin_directory")
    try:
        descriptor = _open_command(settings, binary)
        try:
            _check_file(settings, binary, descriptor)
        except BaseException:
            os.close(descriptor)
            raise
    except OSError as error:
        raise PluginUnavailable(binary.name, f"cannot read the binary in plugin_directory: {error.strerror}") from None
    return descriptor


def resolve_command(directory: str, command: str) -> Path:
    """Follow a command's symbolic links, and return its path relative to the plugin directory. Blocks.

    Raises OSError, also for a link that leaves the directory.
    """
    root = os.path.realpath(directory, strict=True)
    target = Path(os.path.realpath(Path(root, command), strict=True))
    if not target.is_relative_to(root):
        raise PermissionError(errno.EACCES, "cannot execute files outside of configured plugin directory")
    return target.relative_to(root)


def _open_command(settings: HostSettings, binary: PluginBinary) -> int:
    """Open the resolved path without following links, so that a link that appears meanwhile cannot lead outside."""
    path = resolve_command(settings.directory, binary.command)
    with ExitStack() as stack:
        directory = os.open(settings.directory, os.O_PATH | os.O_DIRECTORY)
        stack.callback(os.close, directory)
        _check_permissions(settings, binary, os.fstat(directory), "plugin_directory")
        for name in path.parent.parts:
            directory = os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=directory)
            stack.callback(os.close, directory)
            _check_permissions(settings, binary, os.fstat(directory), "a subdirectory of plugin_directory")
        # Without O_NONBLOCK, opening a FIFO would block the thread.
        return os.open(path.name or ".", os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)


def _check_file(settings: HostSettings, binary: PluginBinary, descriptor: int) -> None:
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode):
        raise PluginUnavailable(binary.name, "the binary is not a regular file")
    if not status.st_mode & 0o111:
        raise PluginUnavailable(binary.name, "the binary is not executable")
    _check_permissions(settings, binary, status, "the binary")
    with open(descriptor, "rb", buffering=0, closefd=False) as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    if digest != binary.sha256.lower():
        raise PluginUnavailable(binary.name, "checksums did not match: the binary's SHA-256 differs from the catalog's")


def _check_permissions(settings: HostSettings, binary: PluginBinary, status: os.stat_result, subject: str) -> None:
    if not (settings.file_uid or settings.file_permissions):
        return
    if status.st_uid not in {os.geteuid(), settings.file_uid}:
        raise PluginUnavailable(binary.name, f"{subject} is not owned by the server's user or plugin_file_uid")
    mode = stat.S_IMODE(status.st_mode)
    if mode & (stat.S_IWGRP | stat.S_IWOTH) and mode != settings.file_permissions:
        reason = f"{subject} is writable by other users, and its mode {mode:04o} differs from plugin_file_permissions"
        raise PluginUnavailable(binary.name, reason)
