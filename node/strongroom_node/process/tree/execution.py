"""Replace this process with a program, as `env` does."""

import errno
import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NoReturn

_SHELL: Final = "/bin/sh"
_HEADER_BYTES: Final = 128
"""How much of a file dash reads to distinguish a script from another system's binary."""


def execute_program(path: str, arguments: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Execute a file. A script without `#!` runs in the shell, as POSIX specifies for `execvp`. Raises OSError."""
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and exec would keep that
        signal.signal(number, signal.SIG_DFL)
    variables = {_encode_text(name): _encode_text(value) for name, value in environment.items()}
    try:
        os.execve(path, list(arguments), variables)  # noqa: S606 -- the user's own command line
    except OSError as error:
        if error.errno != errno.ENOEXEC or _is_binary(path):
            raise
    os.execve(_SHELL, [_SHELL, "--", path, *arguments[1:]], variables)  # noqa: S606 -- the arguments are not parsed


def restore_locale(environment: Mapping[str, str]) -> dict[str, str]:
    """Undo the LC_CTYPE that Python sets at startup in the C locale (PEP 538), if /proc has the original."""
    restored = dict(environment)
    if "LC_CTYPE" in restored and restored["LC_CTYPE"] == os.environ.get("LC_CTYPE"):
        with suppress(OSError), open("/proc/self/environ", "rb") as file:  # noqa: PTH123 -- pathlib costs 5 ms
            _, is_set, rest = (b"\0" + file.read()).partition(b"\0LC_CTYPE=")
            del restored["LC_CTYPE"]
            if is_set:
                restored["LC_CTYPE"] = os.fsdecode(rest.partition(b"\0")[0])
    return restored


def _is_binary(path: str) -> bool:
    with open(path, "rb") as file:  # noqa: PTH123 -- pathlib costs 5 ms
        return b"\0" in file.readline(_HEADER_BYTES)


def _encode_text(text: str) -> bytes:
    try:
        return os.fsencode(text)
    except UnicodeEncodeError:  # the locale cannot represent it
        return text.encode()
