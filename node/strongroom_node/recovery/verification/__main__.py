"""`python -m strongroom_node.recovery.verification SCRATCH FREE_BYTES_MIN`: verify a snapshot for a node.

Standard input is the archive, and standard output is a socket to the node. `backup/snapshots/verifier.py` defines the
messages.
"""

import os
import socket
import sys
from contextlib import suppress
from functools import partial
from io import BufferedReader, BufferedRWPair
from pathlib import Path
from typing import Final, cast

import msgspec

from strongroom_node.backup.snapshots.verdict import FailureReason, VerificationFailed
from strongroom_node.backup.snapshots.verifier import (
    KeyRequest,
    KeyResponse,
    VerifierMessage,
    VerifierTask,
    encode_line,
)
from strongroom_node.process import hardening
from strongroom_node.recovery.verification.checks import StoredRootKey, VerificationOptions, verify_snapshot
from strongroom_node.recovery.verification.export import export_secrets
from strongroom_storage import process_memory
from strongroom_storage.errors import RootKeyInvalid

_NICENESS: Final = 5  # a lower CPU priority than the node, so that verification does not delay requests


def _request_keys(channel: BufferedRWPair, scratch: Path, request: VerifierMessage) -> KeyResponse:
    with suppress(process_memory.MemoryLockFailed):  # if this fails, the node cannot lock its memory either
        process_memory.lock_memory()
        hardening.unlock_file_mappings(scratch)
    channel.write(encode_line(request))
    channel.flush()
    response = msgspec.json.decode(channel.readline(), type=KeyResponse)
    if response.reason is not None:
        raise VerificationFailed(response.reason, response.error)
    return response


def _request_root_key(channel: BufferedRWPair, scratch: Path, stored_root_key: StoredRootKey) -> bytes:
    request = VerifierMessage(key_request=KeyRequest(stored_root_key.seal_type, stored_root_key.wrapped))
    response = _request_keys(channel, scratch, request)
    if response.is_current_root_key:  # the node sent its own root key, which may not be the snapshot's
        try:
            stored_root_key.barrier.unseal(response.root_key)
        except RootKeyInvalid as error:
            message = "the snapshot is from another cluster or from before a rekey: verify it with its unseal keys"
            raise VerificationFailed(FailureReason.KEY_REQUIRED, message) from error
    return response.root_key


def main(scratch: Path, free_bytes_min: int) -> None:
    """Verify the archive on standard input or export secrets from it, and send the verdict to the node."""
    hardening.raise_oom_score()
    process_memory.disable_core_dumps()
    hardening.exit_with_parent()
    os.nice(_NICENESS)
    with socket.socket(fileno=os.dup(sys.stdout.fileno())) as node, node.makefile("rwb") as channel:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # a log line must not end up among the messages
        unwrap = partial(_request_root_key, channel, scratch)
        options = VerificationOptions(scratch=scratch, free_bytes_min=free_bytes_min, unwrap=unwrap)
        query = msgspec.json.decode(channel.readline(), type=VerifierTask).export_query
        if query is None:
            verdict = verify_snapshot(sys.stdin.buffer, options)
        else:
            verdict = export_secrets(
                cast("BufferedReader", sys.stdin.buffer),
                options,
                query,
                lambda part: channel.write(encode_line(VerifierMessage(part=part))),
                partial(_request_keys, channel, scratch, VerifierMessage(needs_current_keys=True)),
            )
        channel.write(encode_line(VerifierMessage(verdict=verdict)))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
