"""The output directory: stage all files, distinguish generated from edited ones, and write them safely."""

import hashlib
import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Final

from strongroom_client.common.files import sync_directory, write_atomically
from strongroom_client.common.paths import is_symlink
from strongroom_client.decoding import decode_document
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.settings import STATE_FILE, CARotation, ClusterSettings

PRIVATE: Final = 0o600
PUBLIC: Final = 0o644
EXECUTABLE: Final = 0o755


@dataclass(frozen=True, slots=True)
class InputFile:
    """A file that a flag names, or that an earlier run stored."""

    name: str
    content: bytes = field(repr=False)


def decode_text(content: bytes, name: str) -> str:
    """Decode a file, and normalize its line ends. Raises UsageFailed."""
    try:
        return decode_document(content, name).replace("\r\n", "\n")
    except ValueError as error:
        raise UsageFailed(str(error)) from None


def _hash(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


class OutputDirectory:
    """A cluster's directory. Nothing is written before `commit`. Methods raise UsageFailed or OSError."""

    def __init__(self, path: Path) -> None:
        self.path = Path(os.path.realpath(path))
        self.stored_settings = ClusterSettings()
        self.completed_hosts: list[str] = []
        """The hosts of the last run that was not interrupted, and so printed their next steps."""
        self.edited_files: list[str] = []
        self._original_files: dict[str, bytes | None] = {}
        self._distinct_contents: dict[bytes, bytes] = {}
        """Lets all copies of a package share their memory."""
        self._staged_secrets: dict[str, bytes] = {}
        self._staged_files: dict[str, tuple[bytes, int]] = {}
        self._staged_directories: list[str] = []
        self._staged_renames: dict[str, str] = {}
        self._staged_deletions: list[str] = []
        self._removed_directories: list[str] = []
        self._stored_rotation: CARotation | None = None
        self._hashes: dict[str, list[str]] = {}
        if (state := self.read(STATE_FILE)) is not None:
            self._load_state(state)
        self.ca_rotation: CARotation | None = self._stored_rotation
        """The change of the root CA that is in progress. `commit` stores it."""

    def read(self, name: str) -> bytes | None:
        """Return a file as it was before this run, or None if it did not exist."""
        if name not in self._original_files:
            content = self._read_from_disk(name)
            self._original_files[name] = content and self._distinct_contents.setdefault(content, content)
        return self._original_files[name]

    def read_key(self, name: str) -> bytes | None:
        """Read a key or password like `read`, but reject one that other users could have read or supplied."""
        content = self.read(name)
        if content is not None and sys.platform != "win32":
            status = (self.path / name).stat()
            if status.st_mode & 0o077 or status.st_uid != os.geteuid():
                raise UsageFailed(f"{self.path / name} must belong to you, and have the mode 0600")
        return content

    def read_input(self, name: str, *, is_key: bool = False) -> InputFile | None:
        """Read a file like `read` or `read_key`, with its path for error messages."""
        content = self.read_key(name) if is_key else self.read(name)
        return None if content is None else InputFile(str(self.path / name), content)

    def is_edited(self, name: str) -> bool:
        """Check whether a file exists with content that no run has generated."""
        content = self.read(name)
        return content is not None and _hash(content) not in self._hashes.get(name, ())

    def stage_secret(self, name: str, content: bytes) -> bytes:
        """Stage a private file unless it exists, and return the content that it will have."""
        if (existing := self.read_key(name)) is not None:
            return existing
        self._staged_secrets[name] = content
        return content

    def stage_file(self, name: str, content: bytes, mode: int = PUBLIC) -> None:
        """Stage a generated file, or add it to `edited_files`."""
        if self.read(name) == content:
            self._hashes[name] = [_hash(content)]
        elif self.is_edited(name):
            self.edited_files.append(name)
        else:
            self._staged_files[name] = (content, mode)

    def stage_directory(self, name: str) -> None:
        """Stage a private subdirectory, after its parent."""
        self._staged_directories.append(name)

    def stage_rename(self, name: str, new_name: str) -> None:
        """Stage a rename. Renames happen in order, after all writes."""
        self._staged_renames[name] = new_name

    def stage_deletion(self, name: str) -> None:
        """Stage the deletion of a file, if it exists."""
        if self.read(name) is not None:
            self._staged_deletions.append(name)

    def stage_host_removal(self, host: str) -> None:
        """Stage the deletion of a host's generated files. Edited files and the data of a local node stay."""
        for name in self._hashes:
            if Path(name).parent == Path(host) and not self.is_edited(name):
                self.stage_deletion(name)
        if not self.is_edited(f"{host}/tls.pem"):
            self.stage_deletion(f"{host}/tls.key")
        self._removed_directories.append(host)

    def commit(self, settings: ClusterSettings) -> list[str]:
        """Apply the staged changes, and return the files' names. The same command completes an interrupted run."""
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        with self._lock():
            for name, original in self._original_files.items():
                if self._read_from_disk(name) != original:
                    raise UsageFailed(f"{self.path / name} changed while the command ran; run it again")
            for name in self._staged_directories:
                (self.path / name).mkdir(mode=0o700, exist_ok=True)
            for name, content in self._staged_secrets.items():  # first, because the other files derive from them
                self._write(name, content, PRIVATE)
            # Until every file is replaced, both of its versions count as generated.
            for name, (content, _) in self._staged_files.items():
                self._hashes.setdefault(name, []).append(_hash(content))
            self._write_state(settings, self._select_interim_rotation())
            for name, (content, mode) in self._staged_files.items():
                self._write(name, content, mode)
                self._hashes[name] = [_hash(content)]
            self._rename_and_delete()
            self.completed_hosts = settings.hosts
            self._write_state(settings, self.ca_rotation)
        return [*self._staged_secrets, *self._staged_files, *self._staged_renames.values(), *self._staged_deletions]

    def _select_interim_rotation(self) -> CARotation | None:
        """Return the state that an interrupted run leaves. Repeating an undo must not go back a second step."""
        stored = self._stored_rotation
        if self.ca_rotation is None:
            return stored  # ca.pem may still have two roots
        return replace(self.ca_rotation, is_new_used=True) if stored and stored.is_new_used else self.ca_rotation

    def _rename_and_delete(self) -> None:
        for name, new_name in self._staged_renames.items():
            (self.path / name).replace(self.path / new_name)
            sync_directory(self.path)
        for name in self._staged_deletions:
            (self.path / name).unlink()
            self._hashes.pop(name, None)
        for name in self._removed_directories:
            with suppress(OSError):  # it holds other files
                (self.path / name).rmdir()

    def _load_state(self, content: bytes) -> None:
        path = self.path / STATE_FILE
        message = f"{path} is corrupt, or from another program or a later version"
        try:
            state = json.loads(decode_text(content, str(path)))
            settings = ClusterSettings(**state["settings"])
            self.completed_hosts = list(state["completed_hosts"])
            self._hashes = {name: list(hashes) for name, hashes in state["sha256"].items()}
            if rotation := state.get("ca_rotation"):
                self._stored_rotation = CARotation(
                    str(rotation["old_pem"]), str(rotation["new_pem"]), is_new_used=rotation["is_new_used"] is True
                )
        except json.JSONDecodeError as error:
            raise UsageFailed(
                f"{path} is corrupt at line {error.lineno}, column {error.colno}: {error.msg}. "
                "To forget a host, use -remove instead of editing this file"
            ) from None
        except ValueError, TypeError, KeyError, AttributeError:
            raise UsageFailed(message) from None
        has_types = all(
            type(getattr(settings, name)) is type(value) for name, value in asdict(ClusterSettings()).items()
        )
        if not has_types or not all(isinstance(text, str) for text in settings.hosts + settings.balancer_sources):
            raise UsageFailed(message)
        self.stored_settings = settings

    def _write_state(self, settings: ClusterSettings, rotation: CARotation | None) -> None:
        state = {"settings": asdict(settings), "completed_hosts": self.completed_hosts, "sha256": self._hashes}
        if rotation is not None:
            state["ca_rotation"] = asdict(rotation)
        self._write(STATE_FILE, json.dumps(state, indent=2, sort_keys=True).encode() + b"\n", PRIVATE)

    def _read_from_disk(self, name: str) -> bytes | None:
        file = self.path / name
        for path in (file.parent, file):
            if is_symlink(path):
                raise UsageFailed(f"{path} is a symbolic link, which could lead outside the directory")
        try:
            return file.read_bytes()
        except FileNotFoundError:
            return None

    def _write(self, name: str, content: bytes, mode: int) -> None:
        write_atomically(str(self.path / name), content, mode)
        sync_directory((self.path / name).parent)

    @contextmanager
    def _lock(self) -> Iterator[None]:
        """Exclude a concurrent run, which would otherwise replace this one's keys."""
        if sys.platform == "win32":  # it cannot open a directory
            yield
            return
        import fcntl

        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield
        finally:
            os.close(descriptor)
