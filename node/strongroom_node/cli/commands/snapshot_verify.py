"""`operator raft snapshot verify`: on the server, or on this machine with a configured seal or key shares."""

import json
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO, Final

from strongroom_client.errors import ClientError
from strongroom_client.sync_client import iter_chunks
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.key_shares import parse_key_shares
from strongroom_node.cli.commands.snapshot import CHUNK_BYTES, TRANSFER_TIMEOUT_SECONDS
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine, track_upload
lazy from strongroom_node.recovery.verification.offline import verify_file

EXIT_BAD_SNAPSHOT: Final = 1
EXIT_NOT_VERIFIED: Final = 2
_LOCAL_STEP_COUNT: Final = 3
"""The progress steps of a local verification: reading, decrypting and checking versions. `-boot` adds one."""

VERIFY_PATH: Final = "sys/storage/raft/snapshot-verify"


def _verify_snapshot(context: Context) -> int:
    if not context.arguments or not context.arguments[0]:
        raise UsageFailed("Snapshot file name is required")
    path, flags = context.arguments[0], context.flags
    is_local = flags.is_set("config") or flags.get_bool("unseal-keys") or flags.get_bool("recovery-keys")
    if flags.get_bool("recovery-keys") and (flags.is_set("config") or flags.get_bool("unseal-keys")):
        raise UsageFailed("-recovery-keys replaces the seal, so it cannot be combined with -config or -unseal-keys")
    if flags.get_bool("boot") and not is_local:
        raise UsageFailed("-boot runs on this machine, so it needs -config or -unseal-keys")
    if flags.get_bool("output-curl-string") or flags.get_bool("output-policy"):
        if is_local:
            raise UsageFailed("With -config or -unseal-keys, the command sends no request")
        context.create_client().open("PUT", VERIFY_PATH)  # raises DryRun; the file need not exist
    try:
        with open(path, "rb") as file, ProgressLine(context.streams.stderr) as progress:  # noqa: PTH123
            verdict = (_verify_locally if is_local else verify_on_server)(context, file, progress)
    except OSError as error:
        raise CommandFailed(f"Error opening snapshot file: open {path}: {(error.strerror or '').lower()}") from error
    if context.format != "table":
        print_value(context, verdict)
    else:
        for line in _describe_verdict(verdict):
            context.streams.print_line(escape_controls(line))
    return {"good": OK, "bad": EXIT_BAD_SNAPSHOT}.get(verdict["result"], EXIT_NOT_VERIFIED)


def verify_on_server(context: Context, file: BinaryIO, progress: ProgressLine) -> dict[str, Any]:
    """Upload a snapshot, and return the server's verdict. Raises CommandFailed."""
    upload: Any = track_upload(file, progress, "The server is verifying")
    client = context.create_client()
    try:
        with client.open("PUT", VERIFY_PATH, upload, timeout_seconds=TRANSFER_TIMEOUT_SECONDS) as response:
            verdict: dict[str, Any] = json.loads(b"".join(iter_chunks(lambda: response.read(CHUNK_BYTES))))["data"]
    except ClientError as error:
        hint = "To verify without a server, use -config or -unseal-keys."
        raise CommandFailed(f"Error verifying the snapshot: {error}\n\n{hint}") from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise CommandFailed("Error verifying the snapshot: the server's response is invalid") from error
    return verdict


def _verify_locally(context: Context, file: BinaryIO, progress: ProgressLine) -> dict[str, Any]:
    phases: list[str] = []

    def show_phase(phase: str, fraction: float) -> None:
        if phase not in phases:
            phases.append(phase)
            progress.start_step(len(phases), _LOCAL_STEP_COUNT + context.flags.get_bool("boot"))
        progress.show_bar(phase, fraction)

    try:
        return verify_file(
            file,
            config_paths=context.flags.get_list("config"),
            environ=context.environment,
            read_share=create_share_reader(context, progress, is_recovery=context.flags.get_bool("recovery-keys")),
            use_recovery_keys=context.flags.get_bool("recovery-keys"),
            on_progress=show_phase,
            boot=context.flags.get_bool("boot"),
        )
    except ValueError as error:
        raise CommandFailed(f"Error loading the configuration: {error}") from error


def create_share_reader(
    context: Context, progress: ProgressLine, *, is_recovery: bool = False
) -> Callable[[int, int], str]:
    """Return a function that prompts for a key share, or reads it from standard input if that is a pipe."""
    key_kind = "Recovery" if is_recovery else "Unseal"
    piped_shares = _iter_piped_shares(context)

    def read_share(number: int, threshold: int) -> str:
        if not context.streams.stdin.isatty():
            return next(piped_shares, "")
        progress.clear()
        return context.streams.prompt_hidden(f"{key_kind} Key {number} of {threshold} (will be hidden): ").strip()

    return read_share


def _iter_piped_shares(context: Context) -> Iterator[str]:
    yield from parse_key_shares(context.streams.read_text())


def _describe_verdict(verdict: dict[str, Any]) -> Iterator[str]:
    """Yield a line for each check that ran, and then the conclusion."""
    lines = (
        ("index", "Checksums: valid, at index {index:,}"),
        ("records", "Records:   {records:,} encrypted, {unreadable_records:,} unreadable"),
        ("secrets", "Secrets:   {secrets:,} with {versions:,} versions, {versions_without_data:,} without data"),
        ("mounts", "Mounts:    {mounts:,}, {unknown_mounts:,} of unknown type"),
        ("booted_mounts", "Boot:      {booted_mounts:,} mounts started, {boot_reads:,} entries read"),
    )
    yield from (line.format_map(verdict) for field, line in lines if verdict[field])
    if verdict["result"] == "good":
        yield "Success! The snapshot is good."
    else:
        conclusion = "is bad" if verdict["result"] == "bad" else "was not verified"
        yield f"The snapshot {conclusion} ({verdict['reason']}): {verdict['error']}"


VERIFY: Final = Command(
    "[options] FILE",
    """Checks that a snapshot can be restored: decrypts every record, and checks that each KV version
has its data and that each mount's type is installed. Neither the file nor the cluster changes.

Send the file to the server, which uses its own seal:

    $ vault operator raft snapshot verify backup.snap

Or verify it on this machine, which needs space for a copy of the data in TMPDIR:

    $ vault operator raft snapshot verify -config=/etc/vault/vault.hcl backup.snap
    $ vault operator raft snapshot verify -unseal-keys -boot backup.snap
    $ vault operator raft snapshot verify -recovery-keys backup.snap

Exit codes: 0 good, 1 bad or a usage error, 2 not verified.""",
    _verify_snapshot,
    flags=(
        FORMAT,
        Flag("boot", "Also start every mount read-only and read from it. Not on the server.", kind="bool"),
        Flag(
            "config",
            "A server configuration file or directory that defines the seal. May be repeated.",
            kind="strings",
            completion="files",
        ),
        Flag("recovery-keys", "Like -unseal-keys, for recovery keys created with -recovery-unseal.", kind="bool"),
        Flag("unseal-keys", "Prompt for unseal keys, or read one per line from standard input.", kind="bool"),
    ),
    arguments_max=1,
    argument_completions=("files",),
)
