"""Verify snapshots in a separate process, so that requests do not wait for it and a crash cannot stop the node.

The process gets the archive as its standard input, and exchanges JSON lines with the node over a socket pair. It sends
the snapshot's wrapped root key, receives the unwrapped key, and sends its verdict. It has no access to the seal, and
the root key is never in a command-line argument, an environment variable or a file.

For `kv undo -from`, the process sends the decrypted records of one KV folder instead of checking all records.
"""

import asyncio
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from strongroom_cluster.snapshots import staging
from strongroom_cluster.snapshots.draft import FREE_BYTES_MIN
from strongroom_node.backup.seal_info import ClusterSealInfo
from strongroom_node.backup.snapshots.restorer import UPLOAD_BYTES_MAX
from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.process.environment import build_child_environment
from strongroom_node.sdk.errors import RequestTooLarge, Unavailable
from strongroom_node.sdk.request import Upload
from strongroom_node.version import BUILD_REPLACED, is_build_replaced
from strongroom_storage.errors import BarrierSealed, NotActive
from strongroom_storage.seal.errors import SealError, UnwrapFailed

TIMEOUT_SECONDS: Final = 3600.0
"""Timeout for one verification, which is enough for a hundred million secrets."""

_MESSAGE_BYTES_MAX: Final = 4 << 20  # the largest record, in base64
# The node's environment may hold the seal's key or credentials, so only what the interpreter needs is passed on.
_SHAMIR: Final = "shamir"


class ExportQuery(Struct, frozen=True):
    """A KV v2 secret or folder to export. The mount is found by its UUID, or else by its path."""

    mount_uuid: str
    mount_path: str
    name: str
    namespace_path: str = ""


class VerifierTask(Struct, frozen=True):
    """The node's first message. Without a query, the task is to verify the snapshot."""

    export_query: ExportQuery | None = msgspec.field(name="export", default=None)


class ExportMessage(Struct, frozen=True, kw_only=True):
    """One message of an export: either a header or a record.

    A header has the snapshot's creation time, whether the snapshot contains the mount, and the log's warnings. A record
    has a key, which is relative to the mount, and a value.
    """

    created: str = ""
    has_mount: bool = True
    key: str = ""
    value: bytes = b""
    warnings: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Omit the value."""
        return "<ExportMessage>"


class ExportRequest(NamedTuple):
    """What to export, and the callback for each message. If the callback raises, the export stops with that error.

    `get_current_keys` returns this cluster's root key and keyring, which decrypt an archived log.
    """

    query: ExportQuery
    on_message: Callable[[ExportMessage], None]
    get_current_keys: Callable[[], KeyResponse]


class KeyRequest(Struct, frozen=True):
    """The process's request to unwrap a snapshot's root key."""

    seal_type: str
    wrapped: bytes


class KeyResponse(Struct, frozen=True, kw_only=True):
    """The snapshot's root key, or the reason why it could not be unwrapped.

    Under a Shamir seal the node cannot unwrap the key. It then sends its own current root key, which may differ from
    the snapshot's, and sets `is_current_root_key`. `keyring_record` is set only in response to `needs_current_keys`.
    """

    root_key: bytes = b""
    is_current_root_key: bool = msgspec.field(name="is_assumed", default=False)
    reason: FailureReason | None = None
    error: str = ""
    keyring_record: bytes = b""

    def __repr__(self) -> str:
        """Omit the key."""
        return "<KeyResponse>"


class VerifierMessage(Struct, frozen=True, kw_only=True):
    """A message from the process: at most one key request, the export messages (`part`), and then the verdict."""

    key_request: KeyRequest | None = None
    verdict: Verdict | None = None
    part: ExportMessage | None = None
    needs_current_keys: bool = False


def encode_line(message: VerifierTask | VerifierMessage | KeyResponse) -> bytes:
    """Encode a message as one line."""
    return msgspec.json.encode(message) + b"\n"


@contextmanager
def translate_seal_errors(seal_type: str) -> Iterator[None]:
    """Raise VerificationFailed for a seal's error, distinguishing a wrong key from a seal that cannot be used now."""
    try:
        yield
    except UnwrapFailed as error:
        subject = "these unseal keys" if seal_type == _SHAMIR else "this seal"
        message = f"the snapshot's root key cannot be decrypted with {subject}: {error}"
        raise VerificationFailed(FailureReason.WRONG_KEY, message) from error
    except (SealError, BarrierSealed, NotActive) as error:
        raise VerificationFailed(FailureReason.SEAL_UNAVAILABLE, f"the seal is unavailable: {error}") from error


class SnapshotVerifier:
    """Verifies one snapshot at a time. `name` identifies its scratch directory below `storage_directory`."""

    def __init__(self, storage_directory: Path, name: str, seal_info: ClusterSealInfo) -> None:
        self._scratch = storage_directory.absolute() / staging.STAGED_DIRECTORY / f"verify-{name}"
        self._seal_info = seal_info
        self._is_busy = False
        shutil.rmtree(self._scratch, ignore_errors=True)  # left by a crash

    async def verify_file(self, descriptor: int, export: ExportRequest | None = None) -> Verdict:
        """Verify the archive that a file descriptor reads. Raises Unavailable during another verification."""
        if self._is_busy:
            raise Unavailable("another snapshot is being verified on this node; try again later")
        if is_build_replaced():  # an older version could report a good snapshot as defective
            return Verdict().with_failure(VerificationFailed(FailureReason.INTERRUPTED, BUILD_REPLACED))
        self._is_busy = True
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                return await self._run_process(descriptor, export)
        except (OSError, msgspec.DecodeError) as error:  # includes the timeout
            message = f"the verification process failed or timed out: {type(error).__name__}"
            return Verdict().with_failure(VerificationFailed(FailureReason.INTERRUPTED, message))
        finally:
            try:
                await asyncio.to_thread(shutil.rmtree, self._scratch, ignore_errors=True)  # a killed process leaves it
            finally:
                self._is_busy = False

    async def verify_upload(self, upload: Upload, export: ExportRequest | None = None) -> Verdict:
        """Verify an archive while it is uploaded. Raises Unavailable, RequestTooLarge or the upload's error."""
        if self._is_busy:  # before the body is read
            raise Unavailable("another snapshot is being verified on this node; try again later")
        sender, receiver = socket.socketpair()
        verification_task = asyncio.create_task(self.verify_file(receiver.fileno(), export))
        verification_task.add_done_callback(lambda _task: receiver.close())  # unblocks `_send_upload`
        try:
            await _send_upload(upload, sender)
            return await verification_task
        finally:
            sender.close()
            verification_task.cancel()
            await asyncio.gather(verification_task, return_exceptions=True)

    async def _run_process(self, archive_descriptor: int, export: ExportRequest | None) -> Verdict:
        parent_socket, child_socket = socket.socketpair()
        with child_socket:
            reader, writer = await asyncio.open_unix_connection(sock=parent_socket, limit=_MESSAGE_BYTES_MAX)
            try:
                process = self._start_process(archive_descriptor, child_socket)
            except OSError:
                writer.close()
                raise
        try:
            writer.write(encode_line(VerifierTask(None if export is None else export.query)))
            while line := await reader.readline():
                message = msgspec.json.decode(line, type=VerifierMessage)
                if message.verdict is not None:
                    return message.verdict
                if message.key_request is not None:
                    writer.write(encode_line(await self._unwrap_key(message.key_request)))
                if message.needs_current_keys and export is not None:
                    writer.write(encode_line(export.get_current_keys()))
                if message.part is not None and export is not None:
                    export.on_message(message.part)
                    await asyncio.sleep(0)  # `readline` does not yield while lines are buffered
            raise ChildProcessError
        finally:
            process.kill()
            writer.close()
            await asyncio.to_thread(process.wait)

    def _start_process(self, archive_descriptor: int, channel: socket.socket) -> subprocess.Popen[bytes]:
        return subprocess.Popen(  # noqa: S603  -- this interpreter, a constant, the node's directory and a number
            (
                sys.executable,
                "-P",
                "-m",
                "strongroom_node.recovery.verification",
                self._scratch,
                str(FREE_BYTES_MIN),
            ),
            stdin=archive_descriptor,
            stdout=channel.fileno(),
            stderr=subprocess.DEVNULL,  # a traceback could quote a record
            env=build_child_environment(),
        )

    async def _unwrap_key(self, request: KeyRequest) -> KeyResponse:
        try:
            with translate_seal_errors(request.seal_type):
                root_key = await self._seal_info.unwrap_snapshot_key(request.seal_type, request.wrapped)
        except VerificationFailed as failure:
            return KeyResponse(reason=failure.reason, error=str(failure))
        return KeyResponse(root_key=root_key, is_current_root_key=request.seal_type == _SHAMIR)


async def _send_upload(upload: Upload, sender: socket.socket) -> None:
    """Send the request body to the verification process.

    If the process exits early, the rest of the body is read and discarded, because a client does not read the response
    until it has sent the whole body.
    """
    sender.setblocking(False)
    loop, size = asyncio.get_running_loop(), 0
    async for data in upload:
        size += len(data)
        if size > UPLOAD_BYTES_MAX:
            raise RequestTooLarge(f"the snapshot exceeds the size limit of {UPLOAD_BYTES_MAX} bytes")
        with suppress(ConnectionError):
            await loop.sock_sendall(sender, data)
    with suppress(OSError):
        sender.shutdown(socket.SHUT_WR)
