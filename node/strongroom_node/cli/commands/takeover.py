"""`operator takeover`: convert the backup of a Vault or OpenBao cluster into the storage of a new cluster."""

import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.snapshot_verify import create_share_reader
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine, format_bytes, format_seconds

FAILED: Final = 1
_STEPS: Final = ("Reading", "Converting", "Decrypting", "Checking versions", "Starting mounts", "Writing")


def _run_takeover(context: Context) -> int:
    flags = context.flags
    if not flags.get_list("config") or not (flags.get_string("from-snapshot") or flags.get_list("from-config")):
        raise UsageFailed("Specify -config, and -from-snapshot or -from-config")
    consents = {*flags.get_list("omit"), *_read_consents(flags.get_list("omit-file"))}
    start_time = time.monotonic()
    result = _convert(context, consents)
    if context.format == "table":
        for line in _describe_report(result.report):
            context.streams.print_line(escape_controls(line))
    else:
        print_value(context, result.report)
    print_note = context.streams.print_line if context.format == "table" else context.streams.print_stderr
    for path in sorted(consents - {entry["path"] for entry in result.report["omitted"]}):
        context.streams.print_stderr(f"Warning: -omit={escape_controls(path)} matches no omission.")
    duration = format_seconds(time.monotonic() - start_time)
    if not flags.get_bool("yes"):
        print_note(
            f"\nThis plan took {duration} and wrote nothing. The takeover needs {format_bytes(result.scratch_bytes)} "
            f"in TMPDIR, and up to {format_bytes(2 * result.state_bytes)} in the new storage.\n"
            f"Run it with -yes{', and an -omit for each omitted path' if result.missing_consents else ''}."
        )
        return PENDING
    if result.missing_consents:
        paths = "".join(f"\n  {path}" for path in result.missing_consents)
        raise CommandFailed(f"Nothing was written. These omissions need consent with -omit:{paths}", FAILED)
    print_note(
        f"\nSuccess! The storage was written in {duration}. Start the server, unseal it with the old keys, "
        'and create a root token with "operator generate-root".'
    )
    return OK


def _read_consents(paths: list[str]) -> Iterator[str]:
    for path in paths:
        try:
            yield from filter(None, Path(path).read_text(encoding="utf-8-sig").splitlines())
        except (OSError, ValueError) as error:
            raise CommandFailed(f"Error reading -omit-file {path}: {error}", FAILED) from error


def _convert(context: Context, consents: set[str]) -> Any:
    try:
        run = import_module("strongroom_node.takeover.run")
    except ImportError as error:
        raise CommandFailed(f"The server is not installed here: {error.name} is missing.", FAILED) from error
    import_module("strongroom_storage.process_memory").disable_core_dumps()
    flags = context.flags
    progress = ProgressLine(context.streams.stderr)

    def show_phase(phase: str, count: int, total: int) -> None:
        progress.start_step(_STEPS.index(phase) + 1, len(_STEPS) - (not flags.get_bool("yes")))
        progress.show_count(phase, count, "records", total)

    options = run.TakeoverOptions(
        config_paths=flags.get_list("config"),
        environ=context.environment,
        read_share=create_share_reader(context, progress),
        snapshot_path=flags.get_string("from-snapshot"),
        source_config_paths=flags.get_list("from-config"),
        writes=flags.get_bool("yes"),
        consents=consents,
        on_progress=show_phase,
    )
    try:
        with _raise_on_signals(), progress, redirect_stdout(sys.stderr):  # seals and engines log to standard output
            return run.take_over(options)
    except run.TakeoverFailed as error:
        raise CommandFailed(f"Error taking over: {escape_controls(str(error))}", FAILED) from error
    except KeyboardInterrupt as error:
        raise CommandFailed("The takeover was interrupted.", FAILED) from error


@contextmanager
def _raise_on_signals() -> Iterator[None]:
    """Raise KeyboardInterrupt for the first signal, and ignore further ones, so that temporary files are deleted."""
    is_main = threading.current_thread() is threading.main_thread()
    signals = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if is_main else ()
    previous = {number: handler for number in signals if (handler := signal.getsignal(number)) != signal.SIG_IGN}

    def interrupt(*_arguments: object) -> None:
        for number in previous:
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    for number in previous:
        signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def _describe_report(report: dict[str, Any]) -> Iterator[str]:
    source = report["source"]
    due = report["due"]
    index = f", Raft index {source['raft_index']:,}" if source["raft_index"] else ""
    yield f"Source:   {source['product']} {source['version']}, cluster {source['cluster_name']}{index}"
    yield f"Newest:   {source['newest_record'] or 'unknown'}"
    yield f"Records:  {_join_counts(report['records'])}"
    yield f"Carried:  {_join_counts(report['items'])}"
    yield f"Expired:  {_join_counts(due['expired_leases'], 'leases in ') or 'no leases'}"
    yield f"Rotation: {due['next_rotation'] or 'none scheduled'}"
    for section in ("changed", "omitted"):
        if report[section]:
            yield from ("", f"{section.capitalize()}:")
            yield from (f"  {entry['path']}: {entry['reason']}" for entry in report[section])


def _join_counts(counts: dict[str, int], infix: str = "") -> str:
    return ", ".join(f"{count:,} {infix}{name.replace('_', ' ')}" for name, count in counts.items())


TAKEOVER: Final = Command(
    "[options] -config=PATH -from-snapshot=FILE",
    """Converts the backup of a Vault or OpenBao cluster into the empty storage of a new node. It carries
namespaces, policies and KV mounts, and the unseal keys stay valid. Everything else is omitted,
which needs consent. Unseal keys are prompted for, or read one per line from standard input.

Print the plan, which writes nothing:

    $ vault operator takeover -config=server.hcl -from-snapshot=backup.snap

Write the result, and consent to what the plan omits:

    $ vault operator takeover -config=server.hcl -from-snapshot=backup.snap -yes -omit=nomad/

Exit codes: 0 written, 2 a plan, 1 an error. After 1 or 2, the storage is still empty,
unless the last step of writing was interrupted.""",
    _run_takeover,
    flags=(
        FORMAT,
        Flag("config", "The configuration of the first new node. Its storage must be empty.", kind="strings"),
        Flag("from-config", "The old configuration, for its seal and, without a snapshot, storage.", kind="strings"),
        Flag("from-snapshot", "A Raft snapshot of the old cluster."),
        Flag("omit", "Consent to one omission, by its exact path in the report. May be repeated.", kind="strings"),
        Flag("omit-file", "A file with one such path on each line. May be repeated.", kind="strings"),
        Flag("yes", "Write the result.", kind="bool"),
    ),
    has_client=False,
)
