"""What `operator takeover` and `operator handback` share: the report, and the consent to its omissions."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from strongroom_client.decoding import decode_document
from strongroom_node.cli.commands.offline_run import EXIT_FAILED
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.formats.takeover import describe_report
from strongroom_node.cli.output import print_value

CONSENT_FLAGS: Final = (
    Flag("omit", "Accept one omission, by its exact path in the report. May be repeated.", kind="strings"),
    Flag("omit-file", "A file with one -omit path per line. May be repeated.", kind="strings"),
    Flag("yes", "Write the result. Without this flag, the conversion runs and is discarded.", kind="bool"),
)


def read_accepted_omissions(context: Context) -> set[str]:
    """Return the paths of `-omit` and `-omit-file`."""
    return {*context.flags.get_list("omit"), *_read_omit_files(context.flags.get_list("omit-file"))}


def _read_omit_files(paths: list[str]) -> Iterator[str]:
    """Yield the files' lines without indentation. A trailing space is kept: it may be part of a secret's name."""
    for path in paths:
        try:
            text = decode_document(Path(path).read_bytes(), path)
        except OSError as error:
            raise CommandFailed(f"Error reading -omit-file {path}: {error.strerror}", EXIT_FAILED) from error
        except ValueError as error:
            raise CommandFailed(f"Error reading -omit-file: {error}", EXIT_FAILED) from error
        yield from filter(None, map(str.lstrip, text.splitlines()))


def print_report(context: Context, report: dict[str, Any], accepted_omissions: set[str]) -> None:
    """Print the report, and warn about each accepted omission that it does not list."""
    if context.format == "table":
        for line in describe_report(report):
            context.streams.print_line(escape_controls(line))
    else:
        print_value(context, report)
    for path in sorted(accepted_omissions - {entry["path"] for entry in report["omitted"]}):
        context.streams.print_stderr(f'Warning: -omit "{escape_controls(path)}" does not match any omitted path.')


def print_notes(context: Context, lines: Iterable[str]) -> None:
    """Print the next steps, but keep them out of a report that a program reads."""
    print_note = context.streams.print_line if context.format == "table" else context.streams.print_stderr
    for line in lines:
        print_note(line)


def build_consent_error(omissions: Iterable[str]) -> CommandFailed:
    """Return the error for omissions that were not accepted."""
    lines = "".join(f"\n  {escape_controls(omission)}" for omission in omissions)
    return CommandFailed(f"Nothing was written. These omissions must be accepted with -omit:{lines}", EXIT_FAILED)
