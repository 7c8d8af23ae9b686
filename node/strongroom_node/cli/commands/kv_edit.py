"""`kv edit`."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.files import write_atomically
from strongroom_client.common.paths import is_file
from strongroom_client.decoding import decode_document
from strongroom_node.cli.bulk import open_job
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import (
    SecretWrite,
    WriteConflict,
    read_secret,
    resolve_argument,
    write_secrets,
)
from strongroom_node.cli.commands.kv_path import MOUNT, KVPath
from strongroom_node.cli.commands.plans import report_success
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.changes import compare_keys, describe_changes, rebase_edit
from strongroom_node.cli.secret_files.formats import format_secret, parse_json_object
from strongroom_node.cli.streams import read_file

_PROMPT: Final = 'Press Enter to edit and try again, or type "discard": '
_VIM_NAMES: Final = frozenset({"vim", "nvim", "gvim", "mvim", "rvim", "vimx"})
_VIM_OPTIONS: Final = ("-n", "-i", "NONE", "-c", "set viminfo= noundofile nobackup nowritebackup")
"""Disable the swap, history, undo and backup files. `-c` runs after the vimrc, which may put them anywhere."""
_VERSION_TIMEOUT_SECONDS: Final = 5


class _EditSession:
    """The edit of one secret, in a private directory that also takes the editor's swap and backup files."""

    def __init__(self, context: Context, kv: KVPath) -> None:
        self._context = context
        self._kv = kv
        self._editor = _find_editor(context)
        self._stored = read_secret(context, kv)
        runtime_directory = context.environment.get("XDG_RUNTIME_DIR", "")  # in memory, where there is one
        parent = runtime_directory if os.access(runtime_directory, os.W_OK) else context.environment.get("TMPDIR")
        self._file = Path(tempfile.mkdtemp(prefix="strongroom-edit-", dir=parent or None), "secret.json")
        self._is_only_copy = False

    def run(self) -> int:
        """Open the editor until the edit is saved or discarded. If the user cannot be asked, save a draft."""
        try:
            self._write_file(self._stored.data or {})
            original_content = self._file.read_bytes()
            try:
                return self._edit_until_saved(original_content)
            except BaseException:
                if is_file(self._file) and self._file.read_bytes() != original_content:
                    self._save_draft()
                raise
        finally:
            if not self._is_only_copy:
                shutil.rmtree(self._file.parent)

    def _edit_until_saved(self, original_content: bytes) -> int:
        context = self._context
        while True:
            try:
                self._run_editor()
                return self._save_secret()
            except CommandFailed as error:
                is_interactive = context.streams.stdin.isatty() and not context.flags.get_bool("non-interactive")
                if not is_interactive or not is_file(self._file) or self._file.read_bytes() == original_content:
                    raise
                context.streams.print_stderr(f"{error}\n\n{_PROMPT}")
                reply = context.streams.stdin.readline()
                if not reply:
                    raise CommandFailed("", error.code) from None
                if reply.strip().lower() == b"discard":
                    context.streams.print_stderr("The edit was discarded.")
                    return error.code

    def _write_file(self, data: dict[str, Any]) -> None:
        write_atomically(str(self._file), format_secret(data, "json").encode(errors="backslashreplace"), 0o600)

    def _run_editor(self) -> None:
        try:
            with _handle_signals(("SIGINT", "SIGQUIT"), lambda *_: None):  # these keys are the editor's
                command = [*self._editor, str(self._file)]
                code = subprocess.call(command, env=self._context.environment)  # noqa: S603  -- the user's editor
        except OSError as error:
            raise UsageFailed(f"Error starting {self._editor[0]}: {error.strerror}. Set VISUAL or EDITOR.") from error
        self._context.client_cache.invalidate()  # the user may have logged in again meanwhile
        if code:
            raise UsageFailed(f"Nothing was saved: {self._editor[0]} exited with {code}.")

    def _save_secret(self) -> int:
        original = self._stored.data or {}
        try:
            text = decode_document(read_file(str(self._file)), "the file")
            edited = parse_json_object(text) if text.strip() else original
        except ValueError as error:
            raise UsageFailed(f"Nothing was saved. {error}") from error
        changes = compare_keys(original, edited)
        if not changes:
            self._context.streams.print_line("No changes.")
            return OK
        try:
            with open_job(self._context) as bulk:
                list(write_secrets(bulk, [SecretWrite(self._kv, edited, self._stored)]))
        except WriteConflict as conflict:
            raise CommandFailed(f"Nothing was saved. {conflict} {self._merge_latest(original, edited)}") from conflict
        return report_success(self._context, f"Saved {self._kv.v1_path}: {describe_changes(changes)}.")

    def _merge_latest(self, original: dict[str, Any], edited: dict[str, Any]) -> str:
        """Apply the edit to the latest version in the file, for review. Return a description of the other change."""
        self._stored = read_secret(self._context, self._kv)
        latest = self._stored.data or {}
        other_changes = compare_keys(original, latest)
        merged = rebase_edit(original, edited, latest)
        self._write_file(merged)
        overridden_keys = ", ".join(key for key in compare_keys(latest, merged) if key in other_changes)
        return escape_controls(
            f"The other write {describe_changes(other_changes) or 'changed no key'}. Your edit now includes it"
            + (f", except for {overridden_keys}." if overridden_keys else ".")
        )

    def _save_draft(self) -> None:
        """Move the edit to the token's cubbyhole. If that fails too, keep the file, which is the only copy."""
        context = self._context
        path = f"cubbyhole/kv-edit/{self._file.parent.name.removeprefix('strongroom-edit-')}"
        self._is_only_copy = True
        try:
            body = {"path": self._kv.v1_path, "text": decode_document(self._file.read_bytes(), "the file")}
            context.call("", "PUT", path, body, is_wrapped=False)
            self._is_only_copy = False
        except CommandFailed, ValueError:
            pass
        finally:
            context.streams.print_stderr(
                f"WARNING! Your edit could not be stored on the server, and is in plain text in {self._file}. "
                "Delete that directory when you are done."
                if self._is_only_copy
                else f'Your edit is kept until your token expires: "{context.program} read -field=text {path}"'
            )


def _find_editor(context: Context) -> list[str]:
    """Return the editor's command line. No shell interprets it."""
    is_windows = os.name == "nt"
    command = context.environment.get("VISUAL") or context.environment.get("EDITOR") or ""
    try:
        words = shlex.split(command.replace("\\", "\\\\") if is_windows else command)
    except ValueError as error:
        raise UsageFailed(f"VISUAL or EDITOR is not a valid command: {error}") from error
    program, *arguments = words or ["notepad" if is_windows else "vi"]
    # Windows finds a script such as code.cmd only by its full name.
    path = shutil.which(program, path=context.environment.get("PATH")) or program
    return [path, *(_VIM_OPTIONS if _is_vim(path) else ()), *arguments]


def _is_vim(path: str) -> bool:
    """Recognize Vim and Neovim, also behind a link such as `editor`. Another `vi` would reject their options."""
    names = {Path(name).name.lower().partition(".")[0] for name in (path, os.path.realpath(path))}
    if names & _VIM_NAMES:
        return True
    if "vi" not in names:
        return False
    try:  # Fedora's vi is a script that starts Vim
        version = subprocess.check_output(  # noqa: S603  -- the user's editor
            [path, "--version"], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=_VERSION_TIMEOUT_SECONDS
        )
    except OSError, subprocess.SubprocessError:
        return False
    return version.startswith((b"VIM", b"NVIM"))


@contextlib.contextmanager
def _handle_signals(names: tuple[str, ...], handler: Callable[..., None]) -> Iterator[None]:
    """Install a handler for those of the signals that this system has."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    numbers = [getattr(signal, name) for name in names if is_main_thread and hasattr(signal, name)]
    previous_handlers = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, previous_handler in previous_handlers.items():
            signal.signal(number, previous_handler)


def _edit_secret(context: Context) -> int:
    kv = resolve_argument(context)
    if not kv.key or context.arguments[0].endswith("/"):
        raise UsageFailed("Specify a secret, not a folder")
    try:
        with _handle_signals(
            ("SIGTERM", "SIGHUP", "SIGQUIT"), signal.default_int_handler
        ):  # so that the file is removed
            return _EditSession(context, kv).run()
    except OSError as error:
        raise CommandFailed(f"Error using the temporary file {error.filename}: {error.strerror}") from error


EDIT: Final = Command(
    "[options] KEY",
    """Opens a secret as JSON in $VISUAL or $EDITOR, and saves it with check-and-set. An empty file
cancels. After an error or a concurrent write, you can continue the edit; without a
terminal, it is kept in your token's cubbyhole. The temporary file is removed, unless it
is the only copy of your edit.

    $ EDITOR="code --wait" vault kv edit secret/shop/dev""",
    _edit_secret,
    flags=(MOUNT,),
    arguments_min=1,
    arguments_max=1,
    argument_completions=("paths",),
)
