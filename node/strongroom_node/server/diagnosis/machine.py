"""Checks of the local machine: resource limits, and the directories that a server writes to."""

import os
import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_directory, is_file, path_exists
from strongroom_cluster.disks.reserve import RESERVE_BYTES, compute_reserved_disk_bytes
from strongroom_node.audit.devices.file import get_file_path
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.process import hardening, swap
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus, failure, warning
from strongroom_node.server.plan import get_storage_directory
from strongroom_node.storages.raft_settings import check_data_belongs_to_node
from strongroom_storage import process_memory
from strongroom_storage.memory_file import check_memory_file_support

OPEN_FILES_MIN: Final = 4096
"""Minimum open file limit: several times what the node and 1,000 clients, with one descriptor each, need."""

_NETWORK_FILE_SYSTEMS: Final = frozenset({"9p", "ceph", "cifs", "fuse.sshfs", "glusterfs", "nfs", "nfs4", "smb3"})
"""Network file systems, where memory-mapped data may change or vanish under a running server."""

_LOST_AND_FOUND: Final = "lost+found"
"""A root-owned directory at the top of a dedicated file system; `check_readability` skips it."""

_CHOWN_HINT: Final = "If another user, such as root, once started the server: chown -R USER_OF_THE_SERVER {directory}"

_MOUNTINFO_FILE: Final = Path("/proc/self/mountinfo")


def check_limits(config: ServerConfig) -> Iterator[Finding]:
    """Check this process's resource limits, which a server started in the same way would share."""
    try:
        check_memory_file_support()
    except OSError as error:
        text = f"cannot create in-memory files, which clustering and workers require: {error.strerror}"
        yield failure("machine", text, "Mount /proc, and allow memfd_create in the seccomp filter.")
    if not config.disable_mlock and swap.can_be_swapped():
        try:
            process_memory.require_lockable_memory()
        except process_memory.MemoryLockFailed as error:
            yield failure("machine", f"cannot lock memory, and swap is on: {error}", swap.LOCK_REMEDY)
    connections_max = hardening.raise_file_limit()
    file_limit = connections_max + hardening.FILES_RESERVED
    if file_limit < OPEN_FILES_MIN:
        text = f"the open file limit is only {file_limit}, and each client connection uses one file descriptor"
        yield warning(
            "machine",
            text,
            "Set LimitNOFILE=65536 in the systemd unit, or run `ulimit -n 65536` before starting the server.",
        )


def check_storage(config: ServerConfig) -> Iterator[Finding]:
    """Check the data directory, or the directory in which it would be created."""
    directory = get_storage_directory(config)
    if directory is None:
        return
    ancestor = find_existing_ancestor(directory)
    if finding := check_directory(directory) or check_readability(directory):
        yield finding
        return
    if is_directory(directory) and (owner := directory.stat().st_uid) != os.geteuid():
        text = f"{directory} is owned by UID {owner}, but this command runs as UID {os.geteuid()}"
        yield warning("storage", text, "Run it as the server's user: other users have different permissions.")
    raft = None if config.storage is None else config.storage.raft
    if raft is not None and raft.node_id:
        try:
            check_data_belongs_to_node(directory, raft.node_id)
        except ConfigInvalid as error:
            yield failure("storage", str(error), "Check whether this is another node's configuration.")
    disk = shutil.disk_usage(ancestor)
    if disk.free < compute_reserved_disk_bytes(disk.total) + RESERVE_BYTES:
        text = f"only {disk.free >> 20} MiB are free at {ancestor}, so writes will soon be rejected"
        yield failure("storage", text, "Free disk space, or use a larger disk.")
    file_system_type = find_file_system_type(ancestor.resolve(), _MOUNTINFO_FILE.read_text(errors="replace"))
    if file_system_type in _NETWORK_FILE_SYSTEMS:
        text = f"{ancestor} is on a network file system ({file_system_type}), where the store can become corrupt"
        yield failure("storage", text, "Use a local disk. The cluster replicates the data.")
    elif file_system_type in {"tmpfs", "ramfs"}:
        text = f"{ancestor} is in memory ({file_system_type}), so its data is lost on reboot"
        yield warning("storage", text, "Use persistent storage.")


def check_log_directories(config: ServerConfig) -> Iterator[Finding]:
    """Check the directories of the server log and the audit devices."""
    directories = [Path(directory) for directory in config.audit_file_dirs]
    if config.log_file:
        directories.append(Path(config.log_file if config.log_file.endswith("/") else Path(config.log_file).parent))
    for directory in directories:
        if finding := _check_writable("log", directory):
            yield finding


def check_other_paths(config: ServerConfig) -> Iterator[Finding]:
    """Check the directories of the server's other files. It starts without those of snapshots and plugins."""
    files = [config.pid_file, *(listener.address for listener in config.listeners if listener.type == "unix")]
    files += [listener.tls_cert_file for listener in config.listeners if listener.tls_pki_path or listener.uses_acme]
    for file in filter(None, files):  # only the PID file is written before the storage directory is created
        if finding := _check_writable("paths", Path(file).parent, may_be_missing=file != config.pid_file):
            yield finding
    for directory in filter(None, (*config.snapshot_dirs, config.plugin_tmpdir)):
        if finding := _check_writable("paths", Path(directory)):
            yield replace(finding, status=FindingStatus.WARNING)


def _check_writable(component: str, directory: Path, *, may_be_missing: bool = False) -> Finding | None:
    existing = find_existing_ancestor(directory) if may_be_missing else directory
    repair = f"install -d -m 0750 -o USER_OF_THE_SERVER {directory}"
    if not is_directory(existing, on_error=True):
        return failure(component, f"{directory} does not exist", repair)
    return None if os.access(existing, os.W_OK | os.X_OK) else _report_unwritable(component, directory, repair)


def _report_unwritable(component: str, path: Path, repair: str, prefix: str = "") -> Finding:
    """Distinguish a read-only mount, as in a unit or a container, from the permissions that `repair` corrects."""
    ancestor = find_existing_ancestor(path)
    if os.access(ancestor, os.R_OK) and os.statvfs(ancestor).f_flag & os.ST_RDONLY:
        text = f"{prefix}{path} cannot be written: Read-only file system"
        return failure(component, text, "Set another path, or make this one writable for the server.")
    return failure(component, f"{prefix}{path} cannot be written by this user", repair)


def check_audit_stanzas(config: ServerConfig) -> Iterator[Finding]:
    """Check that the file of each `audit` stanza can be written or created. No file is modified."""
    for declaration in config.audit_devices:
        file_path = get_file_path(declaration.sink_options) if declaration.type == "file" else ""
        if not file_path:
            continue
        path = Path(file_path)
        existing_path = find_existing_ancestor(path)
        is_expected_kind = (is_file if existing_path == path else is_directory)(existing_path, on_error=False)
        if not is_expected_kind or not os.access(existing_path, os.R_OK | os.W_OK):
            repair = f"Set another file_path, or: install -d -m 0750 -o USER_OF_THE_SERVER {path.parent}"
            yield _report_unwritable("audit", path, repair, f"{declaration.location}: ")


def check_directory(directory: Path) -> Finding | None:
    """Return a failure if a directory can be neither used nor created, otherwise None."""
    ancestor = find_existing_ancestor(directory)
    if not is_directory(ancestor, on_error=True):
        return failure("storage", f"{ancestor} is a file, not a directory", "Set another path, or move the file.")
    if not os.access(ancestor, os.W_OK | os.X_OK):
        repair = f"install -d -m 0700 -o USER_OF_THE_SERVER {directory}"
        if ancestor == directory.absolute():
            repair = _CHOWN_HINT.format(directory=directory)
        return _report_unwritable("storage", ancestor, repair)
    return None


def check_readability(
    directory: Path, may_read: Callable[[Path], bool] = lambda path: os.access(path, os.R_OK)
) -> Finding | None:
    """Return a failure for the first unreadable path in a directory, such as one left by a server run as root."""
    for parent, directories, files in os.walk(directory):  # noqa: TID251 -- the loop finds what it would skip
        for path in (Path(parent, name) for name in (*directories, *files) if name != _LOST_AND_FOUND):
            if not may_read(path) and path_exists(path, on_error=True):  # a running server may have just deleted it
                return failure(
                    "storage", f"{path} cannot be read by this user", _CHOWN_HINT.format(directory=directory)
                )
    return None


def find_existing_ancestor(path: Path) -> Path:
    """Return the path if it exists, otherwise its nearest existing ancestor, or the one that causes an error."""
    path = path.absolute()
    while not path_exists(path, on_error=os.access(path.parent, os.X_OK)) and path != path.parent:
        path = path.parent
    return path


def find_file_system_type(path: Path, mounts: str) -> str:
    """Return a path's file system type from the contents of `/proc/self/mountinfo`, or an empty string if unknown.

    See proc(5): the fifth field is the mount point, and the type follows the dash.
    """
    depth = 0
    kind = ""
    for line in mounts.splitlines():
        mount_text, _, file_system_text = line.partition(" - ")
        fields = mount_text.split()
        if len(fields) < 5 or not file_system_text:
            continue
        mount_point = Path(fields[4].replace("\\040", " "))
        if path.is_relative_to(mount_point) and len(mount_point.parts) >= depth:  # a later mount hides an earlier one
            depth = len(mount_point.parts)
            kind = file_system_text.split()[0]
    return kind
