"""`operator raft snapshot save`, `restore` and `inspect`."""

import contextlib
import json
import os
from http.client import HTTPResponse
from typing import Any, Final

from strongroom_client.common.files import sync_directory
from strongroom_client.errors import UNKNOWN_NAMESPACE, APIError, ClientError, ResponseInvalid
from strongroom_client.request import WARNING_HEADER, DryRun
from strongroom_client.sync_client import iter_chunks
from strongroom_node.cli.backups.archive import CorruptArchive, SnapshotArchive, read_archive, read_meta
from strongroom_node.cli.backups.archive_keys import KeyCounter
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.go_format import format_go_value, wrap_text
from strongroom_node.cli.formats.restore import INTRODUCTION, describe_paths, parse_warning
from strongroom_node.cli.formats.table import format_table
from strongroom_node.cli.output import print_value, print_warnings
from strongroom_node.cli.progress import ProgressLine, format_bytes, track_upload

SNAPSHOT_PATH: Final = "sys/storage/raft/snapshot"
PREVIEW_PATH: Final = f"{SNAPSHOT_PATH}-preview"
REPORT_PATH: Final = f"{SNAPSHOT_PATH}-report"
CHUNK_BYTES: Final = 256 * 1024
TRANSFER_TIMEOUT_SECONDS: Final = 3600.0
"""How long the server may take to check a snapshot, restore it, and send it to the other nodes."""

DIFFERENT_UNSEAL_KEYS_NOTICE: Final = (
    "If the snapshot was taken under different unseal keys, every node is now sealed and accepts only the "
    'snapshot\'s keys. On each node, run: "{program} operator unseal"'
)
RESTORED_TOKENS_NOTICE: Final = (
    'Tokens that were created after the snapshot are gone. If yours no longer works, run "{program} login". If you '
    'cannot log in, add "generate-root" to enable_unauthenticated_access on the active node, reload it, and run '
    '"{program} operator generate-root -init", which needs the snapshot\'s keys.'
)
"""Only for a restore that has not kept the credentials."""

_EXACT_PREVIEW_NOTICE: Final = (
    "The credentials would be the snapshot's: what was revoked since would work again, and the later tokens, users, "
    "keys, mounts and policies would be gone."
)
_HOLD_PREVIEW_NOTICE: Final = "This cluster does not descend from the snapshot, so it would start on hold."
_NO_PREVIEW_MESSAGE: Final = (
    "Error previewing the restore: the server has no dry run, and nothing was restored. "
    "-dry-run needs a release after 0.10.0 on the active node."
)
_META_LABELS: Final = {"created": "taken at", "cluster_name": "from cluster", "index": "at index"}


def _require_path(context: Context, missing_message: str = "Output file name is required") -> str:
    if len(context.arguments) != 1:
        raise UsageFailed(f"Incorrect arguments (expected 1, got {len(context.arguments)})")
    path = context.arguments[0]
    if not path:
        raise UsageFailed(missing_message)
    return path


def _save_snapshot(context: Context) -> int:
    save_snapshot_file(context, _require_path(context))
    return OK


def save_snapshot_file(context: Context, path: str) -> None:
    """Stream the snapshot to a temporary file and verify it before renaming, so that no backup is ever partial."""
    partial_path = f"{path}.incomplete"
    try:
        with ProgressLine(context.streams.stderr) as progress:
            progress.start_step(1, 2)
            _download_snapshot(context, partial_path, progress)
            progress.start_step(2, 2)
            _verify_snapshot_file(partial_path, progress)
        os.replace(partial_path, path)  # noqa: PTH105
        sync_directory(os.path.dirname(os.path.abspath(path)))  # noqa: PTH100, PTH120  -- pathlib costs 5 ms
    except DryRun:
        raise
    except CorruptArchive as error:
        raise CommandFailed(
            f"Error taking the snapshot: the server sent an incomplete snapshot: {error};"
            f" the partial file is {partial_path}"
        ) from error
    except (ClientError, OSError) as error:
        reason = f"open {path}: {(error.strerror or '').lower()}" if isinstance(error, OSError) else str(error)
        raise CommandFailed(f"Error taking the snapshot: {reason}") from error


def _download_snapshot(context: Context, partial_path: str, progress: ProgressLine) -> None:
    progress.show_elapsed_time("Waiting for the server")
    with context.create_client().open("GET", SNAPSHOT_PATH) as response:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(partial_path)  # noqa: PTH108
        descriptor = os.open(partial_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            _write_body_to_file(descriptor, response, progress)
        except BaseException:  # including KeyboardInterrupt: a partial file must not fill the disk
            os.unlink(partial_path)  # noqa: PTH108
            raise


def _write_body_to_file(descriptor: int, response: HTTPResponse, progress: ProgressLine) -> None:
    size = 0
    length = response.headers.get("Content-Length", "")
    with os.fdopen(descriptor, "wb") as file:
        for data in iter_chunks(lambda: response.read(CHUNK_BYTES)):
            file.write(data)
            size += len(data)
            progress.show_bytes("Receiving", size, int(length) if length.isdecimal() else 0)
        file.flush()
        os.fsync(file.fileno())
    if length and length != str(size):
        raise ResponseInvalid("incomplete snapshot, unable to read complete file")


def _verify_snapshot_file(path: str, progress: ProgressLine, counter: KeyCounter | None = None) -> SnapshotArchive:
    """Verify a snapshot file, and count its keys if a counter is provided. Raises CorruptArchive or OSError."""
    total_bytes = os.path.getsize(path)  # noqa: PTH202
    with open(path, "rb") as file:  # noqa: PTH123
        consume_state = counter.count_chunk if counter else lambda _chunk: None
        return read_archive(
            file, lambda checked_bytes: progress.show_bytes("Checking", checked_bytes, total_bytes), consume_state
        )


def _upload_snapshot(
    context: Context, api_path: str, query_flags: tuple[str, ...], activity: str
) -> tuple[HTTPResponse, str]:
    """Send the file with the flags that are set. Return the open response, and words that identify the snapshot."""
    path = _require_path(context, "Snapshot file name is required")
    query = {name: "true" for name in query_flags if context.flags.get_bool(name)}
    try:
        with open(path, "rb") as file, ProgressLine(context.streams.stderr) as progress:  # noqa: PTH123
            meta = read_meta(file)
            file.seek(0)
            upload: Any = track_upload(file, progress, activity)
            client = context.create_client()
            response = client.open("PUT", api_path, upload, query or None, timeout_seconds=TRANSFER_TIMEOUT_SECONDS)
    except OSError as error:
        raise CommandFailed(f"Error opening snapshot file: open {path}: {(error.strerror or '').lower()}") from error
    return response, "".join(f" {label} {meta[name]}" for name, label in _META_LABELS.items() if meta.get(name))


def _restore_snapshot(context: Context) -> int:
    if context.flags.get_bool("dry-run"):
        return _preview_restore(context)
    api_path = f"{SNAPSHOT_PATH}-force" if context.flags.get_bool("force") else SNAPSHOT_PATH
    try:
        response, details = _upload_snapshot(context, api_path, ("exact",), "The cluster is restoring the snapshot")
        response.close()
    except DryRun:
        raise
    except ClientError as error:
        raise CommandFailed(f"Error installing the snapshot: {error}") from error
    print_note = context.streams.print_stderr
    summary, warnings = parse_warning(response.headers.get(WARNING_HEADER, ""))
    if summary is None:
        print_note(f"Success! The snapshot{details} has replaced all data in storage.")
        print_note(wrap_text(RESTORED_TOKENS_NOTICE.format(program=context.program), 0))
    else:
        print_note(wrap_text(INTRODUCTION, 0) + "\n")
        if summary:
            print_note("\n".join(_read_report(context) or summary) + "\n")
        print_note(f"Success! The snapshot{details} is restored.")
    if context.flags.get_bool("force"):
        print_note(wrap_text(DIFFERENT_UNSEAL_KEYS_NOTICE.format(program=context.program), 0))
    print_warnings(context, warnings)
    return OK


def _read_report(context: Context) -> list[str]:
    """Return the lines of the whole report, or none if the token may not read it or the restore has sealed the node."""
    with contextlib.suppress(ClientError), context.create_client().open("GET", REPORT_PATH) as response:
        return list(describe_paths(_read_envelope(response)["data"]))
    return []


def _read_envelope(response: HTTPResponse) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        envelope = json.loads(b"".join(iter_chunks(lambda: response.read(CHUNK_BYTES))))
        if isinstance(envelope, dict) and isinstance(envelope.get("data"), dict):
            return envelope
    raise ResponseInvalid("the response has no report")


def _preview_restore(context: Context) -> int:
    try:
        response, details = _upload_snapshot(context, PREVIEW_PATH, ("force", "exact"), "The dry run is in progress")
        with response:
            envelope = _read_envelope(response)
    except DryRun:
        raise
    except ClientError as error:
        message = _NO_PREVIEW_MESSAGE if _is_preview_missing(context) else f"Error previewing the restore: {error}"
        raise CommandFailed(message) from error
    report = envelope["data"]
    warnings = envelope.get("warnings") or []
    if context.format != "table":
        return print_value(context, {**report, "warnings": warnings})
    paragraphs = (
        wrap_text(INTRODUCTION if report.get("keeps_credentials") else _EXACT_PREVIEW_NOTICE, 0),
        _HOLD_PREVIEW_NOTICE if report.get("starts_on_hold") else "",
        "\n".join(describe_paths(report)),
        f"Nothing was changed. To restore the snapshot{details}, omit -dry-run.",
    )
    context.streams.print_line("\n\n".join(filter(None, paragraphs)))
    print_warnings(context, warnings)
    return OK


def _is_preview_missing(context: Context) -> bool:
    """Query the path without a body, because a server that lacks it rejects an upload as invalid or oversized JSON."""
    try:
        context.create_client().open("PUT", PREVIEW_PATH).close()
    except ClientError as error:
        return isinstance(error, APIError) and error.status == 404 and UNKNOWN_NAMESPACE not in error.errors
    return False


def _inspect_snapshot(context: Context) -> int:
    """Show the contents of a snapshot file. No server is needed."""
    path = _require_path(context, "Snapshot file name is required")
    counter = _create_key_counter(context)
    try:
        with ProgressLine(context.streams.stderr) as progress:
            archive = _verify_snapshot_file(path, progress, counter)
    except CorruptArchive as error:
        raise CommandFailed(f"Error reading the snapshot: {error}") from error
    except OSError as error:
        raise CommandFailed(f"Error opening snapshot file: open {path}: {(error.strerror or '').lower()}") from error
    if counter is not None:
        archive.meta["keys"] = counter.counts
    elif not context.flags.get_bool("details"):
        archive.meta.pop("keys", None)
    if context.format != "table":
        return print_value(context, archive.meta)
    meta = {name.lower(): value for name, value in archive.meta.items()}
    seal = meta.get("seal")
    rows = {
        "ID": meta.get("id"),
        "Size": format_bytes(archive.state_bytes),
        "Index": meta.get("index"),
        "Term": meta.get("term"),
        "Version": meta.get("version"),
        "Created": meta.get("created"),
        "Made By": meta.get("product"),
        "Cluster Name": meta.get("cluster_name"),
        "Cluster ID": meta.get("cluster_id"),
        "Seal": seal.get("type") if isinstance(seal, dict) else None,
        "Servers": ", ".join(_list_server_ids(meta)) or None,
        "Sums": "valid, MAC present (not verified)" if archive.has_sealed_checksums else "valid, no MAC",
    }
    table_rows = [[name, format_go_value(value)] for name, value in rows.items() if value is not None]
    context.streams.print_line(format_table(["Key", "Value"], table_rows))
    keys = meta.get("keys")
    if isinstance(keys, dict) and keys:
        context.streams.print_line()
        context.streams.print_line(format_table(["Key Name", "Count", "Size"], list(_format_key_counts(keys))))
    return OK


def _create_key_counter(context: Context) -> KeyCounter | None:
    """Create a counter for -depth and -filter. Without them, the counts in the snapshot's metadata are enough."""
    flags = context.flags
    if not flags.is_provided("depth") and not flags.is_provided("filter"):
        return None
    if not flags.get_bool("details"):
        raise UsageFailed("-depth and -filter can only be used with -details")
    if flags.get_int("depth") < 0:
        raise UsageFailed("Depth must be equal to or greater than 0")
    return KeyCounter(flags.get_int("depth") if flags.is_provided("depth") else 2, flags.get_string("filter"))


def _list_server_ids(meta: dict[str, Any]) -> list[str]:
    configuration = meta.get("configuration")
    servers: Any = None
    if isinstance(configuration, dict):
        servers = configuration.get("servers") or configuration.get("Servers")
    return [str(server.get("node_id") or server.get("ID")) for server in servers or () if isinstance(server, dict)]


def _format_key_counts(keys: dict[str, Any]) -> Any:
    for name, count in sorted(keys.items()):
        if isinstance(count, dict):
            yield [name, str(count.get("records", "")), format_bytes(int(count.get("bytes") or 0))]


SAVE: Final = Command(
    "[options] FILE",
    """Saves all data to a file, encrypted as it is stored. The file is verified before it is renamed to FILE.

    $ vault operator raft snapshot save backup.snap

To schedule backups, see "operator backup".""",
    _save_snapshot,
    flags=(FORMAT,),
    arguments_max=UNLIMITED,
    argument_completions=("files",),
)
RESTORE: Final = Command(
    "[options] FILE",
    """Brings back a snapshot's secrets, policies, roles, groups and mounts, and does not touch
credentials: what was revoked stays revoked, and later tokens, users, keys, mounts and policies
stay. The report names what returns with the snapshot's credentials. A snapshot that the cluster
does not descend from needs -exact, and another cluster's -force. Both start on hold.

    $ vault operator raft snapshot restore -dry-run backup.snap
    $ vault operator raft snapshot restore backup.snap""",
    _restore_snapshot,
    flags=(
        FORMAT,
        Flag("dry-run", "Print the report of the restore, and change nothing.", kind="bool"),
        Flag(
            "exact",
            "Take the credentials from the snapshot too. That revives what was revoked since, and removes the later "
            "tokens, users, keys, mounts and policies.",
            kind="bool",
        ),
        Flag(
            "force",
            "Restore a snapshot of any cluster, with its own seals and key holders instead of the current ones.",
            kind="bool",
            aliases=("f",),
        ),
    ),
    arguments_max=UNLIMITED,
    argument_completions=("files",),
)
INSPECT: Final = Command(
    "[options] FILE",
    """Verifies a snapshot file and summarizes its contents. Needs no server.

    $ vault operator raft snapshot inspect backup.snap""",
    _inspect_snapshot,
    flags=(
        FORMAT,
        Flag(
            "depth", "Group keys by this many path segments: 1 if omitted, 2 with -filter, 0 for each key.", kind="int"
        ),
        Flag("details", "Show the count and size of records by key prefix.", kind="bool", default="true"),
        Flag("filter", "Count only the keys with this prefix."),
    ),
    arguments_max=UNLIMITED,
    uses_api_client=False,
    argument_completions=("files",),
)
