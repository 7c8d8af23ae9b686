"""`kv export`."""

import os
import unicodedata
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.files import write_atomically
from strongroom_client.common.paths import is_directory, path_exists
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import read_folder, resolve_argument
from strongroom_node.cli.commands.kv_path import MOUNT
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.changes import compare_keys
from strongroom_node.cli.secret_files.dotenv import list_reserved_name_warnings
from strongroom_node.cli.secret_files.file_names import encode_file_path
from strongroom_node.cli.secret_files.formats import FILE_FORMATS, format_secret, parse_secret

FILE_NAME_BYTES_MAX: Final = 240
"""File systems allow 255, and the temporary file has a suffix."""

WRITER_THREADS: Final = 8
"""Each file is synced, which takes most of an export's time unless the syncs overlap."""


def _export_folder(context: Context) -> int:
    file_format = context.format
    context = context._replace(flags=context.flags.override("format", "table"))
    if not context.arguments[1]:
        raise UsageFailed("The directory is empty. For the current directory, specify a dot.")
    folder = resolve_argument(context)
    secrets = read_folder(context, folder)
    if not secrets:
        raise CommandFailed(
            f"No secrets found in the folder {folder.v1_path}/. "
            f'For one secret, use "{context.program} kv get -format=env" or "-field=data -format=json".'
        )
    directory = Path(context.arguments[1])
    try:
        files = _plan_files(context, secrets, directory, file_format)
        confirm_plan(
            context,
            [f"{'Overwrite' if path_exists(path, follow_symlinks=False) else 'Create'} {path}" for path in files],
        )
        _write_files(files)
    except OSError as error:
        raise CommandFailed(
            escape_controls(f"Error writing {error.filename or directory}: {error.strerror}")
        ) from error
    return report_success(context, f"Exported {format_count(len(files), 'secret')} to {directory}, in plain text.")


def _write_files(files: dict[Path, bytes]) -> None:
    """Create the directories and the files. After an error or Ctrl-C, the writes in progress still complete."""
    for folder in dict.fromkeys(path.parent for path in files):
        for directory in (*reversed(folder.parents), folder):
            if not is_directory(directory):
                directory.mkdir(mode=0o700)
    with ThreadPoolExecutor(WRITER_THREADS) as threads:
        list(threads.map(partial(write_atomically, mode=0o600), map(str, files), files.values()))


def _plan_files(
    context: Context, secrets: dict[str, dict[str, Any]], directory: Path, file_format: str
) -> dict[Path, bytes]:
    """Return the content of each file. Raises UsageFailed with all secrets that cannot be exported."""
    files = {}
    problems = []
    spellings: dict[str, str] = {}
    check_folder = cache(partial(_check_folder, directory))
    for name, data in secrets.items():
        try:
            segments = encode_file_path(name, file_format)
            _check_spelling(segments, spellings)
            _check_destination(directory, segments, check_folder=check_folder)
            text = format_secret(data, file_format)
            files[directory.joinpath(*segments)] = text.encode()
        except ValueError as error:
            problems.append(escape_controls(f"{name}: {error}"))
            continue
        warnings = list_reserved_name_warnings(data) if file_format == "env" else []
        for warning in filter(None, [*warnings, _find_import_difference(data, text, file_format)]):
            context.streams.print_stderr(escape_controls(f"WARNING! {name}: {warning}"))
    if problems:
        raise UsageFailed("\n  ".join(["Nothing was exported, because of these secrets:", *problems]))
    return files


def _check_spelling(segments: list[str], spellings: dict[str, str]) -> None:
    """Reject a path that macOS or Windows would take for an earlier one, and record it in `spellings`."""
    for count in range(1, len(segments) + 1):
        path = "/".join(segments[:count])
        earlier_path = spellings.setdefault(unicodedata.normalize("NFD", path).casefold(), path)
        if earlier_path != path:
            raise ValueError(f"On macOS or Windows, {path} would be the same file as {earlier_path}.")


def _check_destination(directory: Path, segments: list[str], *, check_folder: Callable[[Path], None]) -> None:
    if any(len(segment.encode()) > FILE_NAME_BYTES_MAX for segment in segments):
        raise ValueError(f"Its file name would be longer than {FILE_NAME_BYTES_MAX} bytes.")
    path = directory.joinpath(*segments)
    check_folder(path.parent)
    if is_directory(path):
        raise ValueError(f"A directory is in the way of {path}.")


def _check_folder(directory: Path, folder: Path) -> None:
    if not Path(os.path.realpath(folder)).is_relative_to(os.path.realpath(directory)):
        raise ValueError(f"A symbolic link leads {folder} out of the directory.")
    if any(path_exists(path, follow_symlinks=False) and not is_directory(path) for path in (folder, *folder.parents)):
        raise ValueError(f"Another file is in the way of {folder}.")


def _find_import_difference(data: dict[str, Any], text: str, file_format: str) -> str:
    if file_format == "env" and any(not isinstance(value, str) for value in data.values()):
        return "In .env, numbers, lists and other JSON values become text."
    try:
        is_same = not compare_keys(data, parse_secret(text, f"secret.{file_format}")[0])
    except ValueError:
        is_same = False
    return "" if is_same else "It is empty, a manifest or an API response. Import it with -verbatim."


EXPORT: Final = Command(
    "[options] FOLDER DIRECTORY",
    """Writes each secret in a folder and its subfolders to a file with mode 0600, in plain text.
Characters that are unsafe in a file name are percent-encoded. If a secret is denied, or
the format cannot represent it, nothing is written. Without -yes, the command prints its
plan and exits with 2.

    $ vault kv export -format=env -yes secret/shop/ ./shop""",
    _export_folder,
    flags=(
        Flag("format", 'Format of the files: "env", "json" or "yaml".', default="json", choices=FILE_FORMATS),
        MOUNT,
        YES,
    ),
    arguments_min=2,
    arguments_max=2,
    argument_completions=("paths", "files"),
)
