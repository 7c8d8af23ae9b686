"""`kv import`."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.paths import is_directory, is_file, is_symlink
from strongroom_client.decoding import decode_document
from strongroom_client.json_text import find_unencodable_key, is_encodable
from strongroom_node.cli.bulk import open_job
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import (
    SecretWrite,
    StoredSecret,
    WriteFailed,
    join_path,
    read_secrets,
    resolve_argument,
    write_secrets,
)
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.commands.signals import handle_first_signal, interrupt_command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.changes import compare_keys, describe_changes
from strongroom_node.cli.secret_files.file_names import decode_file_path
from strongroom_node.cli.secret_files.formats import parse_secret
from strongroom_node.cli.secret_files.limits import check_limits
from strongroom_node.cli.secret_files.variable_values import format_variable
from strongroom_node.cli.streams import STDIN_LABEL, read_file

_RESUME_ADVICE: Final = "Run the command again to resume."


def _import_secrets(context: Context) -> int:
    target = resolve_argument(context)
    source = context.arguments[1]
    if source and source != "-" and is_directory(source):
        files = {join_path(target, name): path for name, path in _find_files(context, Path(source)).items()}
    elif not target.key or context.arguments[0].endswith("/"):
        raise UsageFailed(f"{source} is not a directory. To import one file, specify the path of its secret.")
    else:
        files = {target: source}
    secrets = {kv: _parse_file(context, path) for kv, path in files.items()}
    with open_job(context) as bulk:
        stored_secrets = read_secrets(bulk, list(secrets))
    writes = [
        write
        for (kv, data), previous in zip(secrets.items(), stored_secrets, strict=True)
        if (write := _plan_write(context, kv, data, previous, is_dotenv=_is_dotenv_name(files[kv])))
    ]
    for write in writes:
        _check_write(write, secrets[write.kv], files[write.kv])
    if writes:
        confirm_plan(context, list(map(_describe_write, writes)))
        _apply_writes(context, writes, files)
    unchanged_count = len(secrets) - len(writes)
    return report_success(
        context,
        f"Wrote {format_count(len(writes), 'secret')}; {unchanged_count:,} unchanged.",
        {"written": [write.kv.v1_path for write in writes], "unchanged": unchanged_count},
    )


def _is_dotenv_name(path: str) -> bool:
    name = Path(path).name.lower()
    return name.endswith(".env") or (name.startswith(".env.") and not name.endswith((".json", ".yaml", ".yml")))


def _find_files(context: Context, directory: Path) -> dict[str, str]:
    """Return the file of each secret, by the secret's relative name. Raises UsageFailed."""
    files: dict[str, str] = {}
    try:
        entries = list(_walk_directory(directory))
    except OSError as error:
        raise _build_file_error(str(error.filename), error.strerror) from error
    for path, is_eligible in entries:
        try:
            name = decode_file_path(path.relative_to(directory).parts) if is_eligible else None
        except ValueError as error:
            raise _build_file_error(str(path), error) from error
        if name is None:
            reason = "it is hidden, a link, or not named *.env, *.json or *.yaml"
            context.streams.print_stderr(escape_controls(f"WARNING! Skipped {path}: {reason}."))
        elif not is_encodable(name):
            raise _build_file_error(str(path), "Its name is not UTF-8.")
        elif files.setdefault(name, str(path)) != str(path):
            raise _build_file_error(str(path), f"{files[name]} is the same secret.")
    if not files:
        raise _build_file_error(str(directory), "It has no .env, JSON or YAML files.")
    return files


def _walk_directory(directory: Path) -> Iterator[tuple[Path, bool]]:
    """Yield the entries at any depth, and whether each is a regular file that is not hidden.

    Links are not followed: in a cloned directory, one may lead to any file.
    """
    for path in sorted(directory.iterdir()):
        if path.name.startswith(".") or is_symlink(path):
            yield path, False
        elif is_directory(path):
            yield from _walk_directory(path)
        else:
            yield path, is_file(path)


def _build_file_error(path: str, problem: object) -> UsageFailed:
    return UsageFailed(escape_controls(f"Nothing was imported. {path}: {problem}"))


def _format_label(path: str) -> str:
    return STDIN_LABEL if path == "-" else path


def _parse_file(context: Context, path: str) -> dict[str, Any]:
    label = _format_label(path)
    try:
        text = decode_document(context.streams.read_bytes() if path == "-" else read_file(path), "the file")
        name = "" if path == "-" else Path(path).name
        data, warnings = parse_secret(text, name, is_verbatim=context.flags.get_bool("verbatim"))
    except ValueError as error:
        raise _build_file_error(label, error) from error
    if path == context.arguments[1] and not text.strip():  # a directory from `kv export` may have an empty file
        raise _build_file_error(label, "It is blank. For a secret without keys, import {} with -verbatim.")
    if (key := find_unencodable_key(data)) is not None:
        raise _build_file_error(label, f'"{key}" is not valid Unicode.')
    for warning in warnings:
        context.streams.print_stderr(escape_controls(f"WARNING! {label}: {warning}"))
    return data


def _plan_write(
    context: Context, kv: KVPath, imported: dict[str, Any], previous: StoredSecret, *, is_dotenv: bool
) -> SecretWrite | None:
    current = previous.data or {}
    if is_dotenv:  # the format has only text, so an exported number must not come back as a change
        imported = imported | {
            key: value
            for key, value in current.items()
            if imported.get(key) == format_variable(value)
            or (value is None and imported.get(key) == "null")  # as release 0.5.0 exported it
        }
    data = imported if context.flags.get_bool("replace") else current | imported
    return SecretWrite(kv, data, previous) if previous.data is None or compare_keys(current, data) else None


def _check_write(write: SecretWrite, imported: dict[str, Any], path: str) -> None:
    """Raise UsageFailed if the secret would exceed a limit of KV, which would stop the import half way."""
    try:
        check_limits(write.data)
    except ValueError as error:
        has_kept_keys = len(write.data) > len(imported)
        note = f" That includes the other keys of {write.kv.v1_path}, which -replace removes." if has_kept_keys else ""
        raise _build_file_error(_format_label(path), f"{error}{note}") from error


def _describe_write(write: SecretWrite) -> str:
    kv, data, previous = write
    verb = "Create" if previous.data is None else "Update" if kv.version == 2 else "Overwrite unversioned"
    return f"{verb} {kv.v1_path}: {describe_changes(compare_keys(previous.data or {}, data)) or 'no keys'}"


def _apply_writes(context: Context, writes: list[SecretWrite], files: dict[KVPath, str]) -> None:
    written_count = 0

    def describe_state() -> str:
        """Give a lower bound, because a write whose response is missing may have succeeded."""
        return f"At least {written_count:,} of {len(writes):,} secrets were written."

    try:
        with handle_first_signal(interrupt_command), open_job(context) as bulk:
            for _ in write_secrets(bulk, writes):
                written_count += 1
    except CommandFailed as error:
        advice = _advise_after_failure(error, files)
        raise CommandFailed(f"{error}\n\n{describe_state()} {advice}", error.code) from error.__cause__
    except KeyboardInterrupt:
        context.streams.print_stderr(f"Interrupted. {describe_state()} {_RESUME_ADVICE}")
        raise


def _advise_after_failure(error: CommandFailed, files: dict[KVPath, str]) -> str:
    """Return the next step. A plain repetition would stop at a rejected secret again."""
    file = escape_controls(_format_label(files[error.kv])) if isinstance(error, WriteFailed) else ""
    is_removable = bool(file) and len(files) > 1
    if error.status == 403:
        return f"To resume, use a token that may write this secret{f', or remove {file}' if is_removable else ''}."
    if file and error.status in {400, 413}:
        return f"Correct {'or remove ' if is_removable else ''}{file} before you run the command again."
    return "Check that the mount still exists." if error.status == 404 else _RESUME_ADVICE


IMPORT: Final = Command(
    "[options] PATH SOURCE",
    """Imports a directory of .env, JSON and YAML files into a folder, as one secret per file, or
one file ("-" for standard input) into a secret. Keys that a file lacks are kept. A
Kubernetes Secret yields its decoded values, and a PEM file one value. Without -yes, the
command prints its plan, which names keys but no values, and exits with 2.

    $ vault kv import -yes secret/shop/ ./shop
    $ vault kv import -yes secret/shop/dev .env""",
    _import_secrets,
    flags=(
        FORMAT,
        MOUNT,
        Flag("replace", "Remove the keys that a secret's file lacks. No secret is deleted.", kind="bool"),
        Flag("verbatim", "Store the fields of a Kubernetes manifest or an API response as they are.", kind="bool"),
        YES,
    ),
    arguments_min=2,
    arguments_max=2,
    argument_completions=("paths", "files"),
)
