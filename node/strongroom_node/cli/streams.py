"""The three standard streams, and prompts for hidden input."""

import contextlib
import io
import os
import stat
import sys
from collections.abc import Sequence
from typing import BinaryIO, NamedTuple, TextIO

from strongroom_client.decoding import decode_document
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import fit_table, format_table

INPUT_BYTES_MAX = 64 * 1024 * 1024
STDIN_LABEL = "standard input"


class StdinNotTerminal(CommandFailed):
    """A secret must be prompted for, but standard input is not a terminal."""


class OutputFailed(Exception):
    """Writing to standard output failed, for example on a full disk. For a broken pipe, the message is empty."""

    def __init__(self, error: OSError) -> None:
        is_broken_pipe = isinstance(error, BrokenPipeError)
        super().__init__("" if is_broken_pipe else f"Error writing the output: {(error.strerror or '').lower()}")


class Streams(NamedTuple):
    """The standard streams of a command. Tests pass their own."""

    stdin: BinaryIO
    stdout: TextIO
    stderr: TextIO

    def print_line(self, text: str = "") -> None:
        """Print a line to standard output. Raises OutputFailed, like every method that writes there."""
        self.write(text + "\n")

    def write(self, text: str) -> None:
        """Write a string to standard output unchanged."""
        try:
            self.stdout.write(text)
        except OSError as error:
            raise OutputFailed(error) from error

    def flush(self) -> None:
        """Flush standard output."""
        try:
            self.stdout.flush()
        except OSError as error:
            raise OutputFailed(error) from error

    def sync(self) -> None:
        """Flush standard output, and sync it if it is a file. Raises OutputFailed also if it is the null device."""
        self.flush()
        try:
            descriptor = self.stdout.fileno()
            status = os.fstat(descriptor)
            if stat.S_ISREG(status.st_mode):
                os.fsync(descriptor)
        except io.UnsupportedOperation:  # a stream in memory
            return
        except OSError as error:
            raise OutputFailed(error) from error
        if sys.platform != "win32" and os.path.samestat(status, os.stat(os.devnull)):  # noqa: PTH116  -- pathlib costs 5 ms
            raise OutputFailed(OSError(0, f"it is redirected to {os.devnull}"))

    def print_last_line(self, text: str) -> None:
        """Print a line whose loss must not change the exit code. If that fails, discard all further output."""
        try:
            self.print_line(text)
            self.flush()
        except OutputFailed:
            os.dup2(os.open(os.devnull, os.O_WRONLY), self.stdout.fileno())

    def print_table(self, header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        """Print a table, adapting its layout if the terminal is too narrow."""
        width = 0
        if self.stdout.isatty():
            with contextlib.suppress(OSError):
                width = os.get_terminal_size(self.stdout.fileno()).columns
        self.print_line(fit_table(header, rows, width) if width else format_table(header, rows))

    def print_raw(self, text: str) -> None:
        """Print a bare value, followed by a newline only on a terminal."""
        self.write(text)
        if self.stdout.isatty():
            self.write("\n")

    def print_stderr(self, text: str = "") -> None:
        """Print a line to standard error, ignoring write errors."""
        with contextlib.suppress(OSError):
            self.stderr.write(text + "\n")

    def read_bytes(self) -> bytes:
        """Read all of standard input. Raises UsageFailed if it exceeds INPUT_BYTES_MAX."""
        return _read_limited(self.stdin, STDIN_LABEL)

    def read_text(self) -> str:
        """Read standard input as text, such as a policy, key or token. Raises UsageFailed if it cannot be decoded."""
        try:
            return decode_document(self.read_bytes(), STDIN_LABEL)
        except ValueError as error:
            raise UsageFailed(str(error)) from error

    def resolve_argument(self, argument: str) -> str:
        """Return the argument, or the stripped contents of standard input if the argument is "-"."""
        return self.read_text().strip() if argument == "-" else argument

    def prompt_hidden(self, prompt: str) -> str:
        """Prompt for input without echo. Raises StdinNotTerminal if standard input is not a terminal."""
        self.stderr.write(prompt)
        self.stderr.flush()
        try:
            if not self.stdin.isatty():
                raise StdinNotTerminal("file descriptor 0 is not a terminal")
            return _read_hidden(self.stdin.fileno())
        finally:
            self.stderr.write("\n")


def read_file(path: str) -> bytes:
    """Read a file named on the command line. Raises ValueError naming the file."""
    try:
        with open(path, "rb") as file:  # noqa: PTH123  -- pathlib costs 5 ms
            return _read_limited(file, path)
    except OSError as error:
        raise ValueError(f"open {path}: {(error.strerror or '').lower()}") from error


def _read_limited(file: BinaryIO, name: str) -> bytes:
    content = file.read(INPUT_BYTES_MAX + 1)
    if len(content) > INPUT_BYTES_MAX:
        raise UsageFailed(f"{name} is longer than {INPUT_BYTES_MAX} bytes")
    return content


def _read_hidden(descriptor: int) -> str:
    """Read one line with terminal echo disabled, and always restore the terminal settings."""
    if sys.platform == "win32":
        import getpass

        return getpass.getpass("")
    import termios

    saved_attributes = termios.tcgetattr(descriptor)
    no_echo_attributes = saved_attributes[:]
    no_echo_attributes[3] &= ~termios.ECHO
    no_echo_attributes[3] |= termios.ICANON | termios.ISIG
    termios.tcsetattr(descriptor, termios.TCSAFLUSH, no_echo_attributes)
    try:
        line = bytearray()
        while (byte := os.read(descriptor, 1)) not in {b"", b"\n"}:
            line += byte
    finally:
        termios.tcsetattr(descriptor, termios.TCSAFLUSH, saved_attributes)
    return line.decode("utf-8", "surrogateescape").rstrip("\r")
