"""`operator takeover -catch-up`: send a newer snapshot of the old cluster to the new one, which is running on hold."""

import json
import shutil
import time
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO, Final

from strongroom_client.errors import APIError, ClientError
from strongroom_client.request import DryRun
from strongroom_client.sync_client import iter_chunks
from strongroom_node.cli.commands.offline_run import EXIT_FAILED
from strongroom_node.cli.commands.snapshot import TRANSFER_TIMEOUT_SECONDS
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.progress import ProgressLine, format_seconds, track_upload
lazy from strongroom_node.takeover.errors import TakeoverFailed
lazy from strongroom_node.takeover.source import authenticate_snapshot
lazy from strongroom_storage import process_memory

_UNKNOWN_OUTCOME: Final = (
    "The cluster applies a catch-up completely or not at all. `read sys/takeover` shows the Raft index of its data, and"
    " it is safe to repeat the command."
)
_UNAUTHENTICATED_WARNING: Final = (
    "the cluster lacks the source's seal, so it cannot tell whether records were removed from the snapshot or rolled"
    " back; pass -from-config to check that"
)


def send_snapshot(context: Context, accepted_omissions: Collection[str]) -> tuple[dict[str, Any], str]:
    """Run a catch-up, or its plan without -yes. Print the warnings, and return the response's data and the duration."""
    flags = context.flags
    path = flags.get_string("from-snapshot")
    if not path or flags.get_list("config"):
        raise UsageFailed(
            "-catch-up needs -from-snapshot. It takes no -config, because it uses the cluster at VAULT_ADDR"
        )
    start_time = time.monotonic()
    is_confirmed = flags.get_bool("yes")
    try:
        if flags.get_list("from-config"):
            _authenticate_snapshot(context, path)
        with _open_body(path, accepted_omissions) as body, ProgressLine(context.streams.stderr) as progress:
            upload: Any = track_upload(body, progress, "The cluster is converting the snapshot")
            route = "sys/takeover/catch-up" if is_confirmed else "sys/takeover/catch-up/plan"
            response = context.create_client().open("PUT", route, upload, timeout_seconds=TRANSFER_TIMEOUT_SECONDS)
            with closing(response):
                document = json.loads(b"".join(iter_chunks(response.read)))
    except OSError as error:
        raise CommandFailed(f"Error reading {error.filename or path}: {error.strerror}", EXIT_FAILED) from error
    except DryRun:
        raise
    except (ClientError, KeyboardInterrupt) as error:
        is_rejected = not is_confirmed or (isinstance(error, APIError) and error.status < 500)
        cause = str(error) or "the command was interrupted"
        message = f"Error catching up: {cause}" if is_rejected else f"Error catching up: {cause}\n\n{_UNKNOWN_OUTCOME}"
        raise CommandFailed(message, EXIT_FAILED) from error
    is_authenticated = document["data"]["authenticated"] or flags.get_list("from-config")
    for warning in (*document["warnings"], *(() if is_authenticated else (_UNAUTHENTICATED_WARNING,))):
        context.streams.print_stderr(f"Warning: {escape_controls(warning)}.")
    return document["data"], format_seconds(time.monotonic() - start_time)


def _authenticate_snapshot(context: Context, path: str) -> None:
    process_memory.disable_core_dumps()
    try:
        authenticate_snapshot(path, context.flags.get_list("from-config"), context.environment)
    except TakeoverFailed as error:
        raise CommandFailed(f"Error catching up: {escape_controls(str(error))}", EXIT_FAILED) from error


@contextmanager
def _open_body(path: str, accepted_omissions: Collection[str]) -> Iterator[BinaryIO]:
    """Open the snapshot, after a line with the accepted omissions, which may be too many for a URL."""
    with Path(path).open("rb") as snapshot:
        if not accepted_omissions and snapshot.seekable():
            yield snapshot
            return
        with TemporaryFile() as body:
            body.write(json.dumps(sorted(accepted_omissions)).encode() + b"\n")
            shutil.copyfileobj(snapshot, body)
            body.seek(0)
            yield body
