"""Loads the template dependencies that need no server: files, plugin output and host addresses.

No other module of this package initiates I/O.
"""

import os
import selectors
import stat
import subprocess
import time
from pathlib import Path
from typing import IO, Final

from strongroom_node.agent.template.dependencies import FileContents, LocalDependency, PluginOutput
from strongroom_node.gotemplate.limits import OUTPUT_BYTES_MAX
from strongroom_node.gotemplate.values import from_bytes

PLUGIN_TIMEOUT_SECONDS: Final = 30.0
"""How long a `plugin` program may run, as in Vault's agent."""

_CHUNK_BYTES: Final = 65536


class LocalError(Exception):
    """A local dependency cannot be loaded. The message has neither its contents nor a plugin's arguments."""


def load_local(dependency: LocalDependency, timeout_seconds: float = PLUGIN_TIMEOUT_SECONDS) -> str:
    """Return the value of a local dependency. This blocks, for a plugin up to the timeout. Raises LocalError."""
    try:
        if isinstance(dependency, FileContents):
            return from_bytes(_read_file(dependency))
        if isinstance(dependency, PluginOutput):
            return from_bytes(_run_plugin(dependency, timeout_seconds)).strip()
        return _select_addresses(dependency.expression)
    except OSError as error:
        raise LocalError(f"{dependency}: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise LocalError(f"{dependency}: timed out after {timeout_seconds:g}s") from None
    except ValueError as error:
        raise LocalError(f"{dependency}: {error}") from None


def _select_addresses(expression: str) -> str:
    from strongroom_node.agent.template.sockaddr import functions, interfaces  # noqa: PLC0415 - loads RE2 and ctypes

    return functions.evaluate_expression(expression, interfaces.list_interface_addresses())


def _check_size(contents: bytes | bytearray) -> None:
    if len(contents) > OUTPUT_BYTES_MAX:
        raise ValueError(f"larger than {OUTPUT_BYTES_MAX >> 20} MiB")


def _read_file(file: FileContents) -> bytes:
    path = Path(os.path.realpath(file.path))
    if file.sandbox_path and not path.is_relative_to(os.path.realpath(file.sandbox_path)):
        raise ValueError(f"'{file.path}' is outside of sandbox")
    status = path.stat()
    if not stat.S_ISREG(status.st_mode):  # opening a pipe or reading a device could block forever
        raise ValueError("not a regular file")
    with path.open("rb") as stream:
        contents = stream.read(OUTPUT_BYTES_MAX + 1)
    _check_size(contents)
    return contents


def _run_plugin(plugin: PluginOutput, timeout_seconds: float) -> bytes:
    """Run a program without a shell. Its standard error is discarded, because it may repeat a secret argument."""
    deadline = time.monotonic() + timeout_seconds
    command = [plugin.program, *plugin.arguments]
    with subprocess.Popen(  # noqa: S603 - the operator's template names the program
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        try:
            output = _read_to_eof(process.stdout, deadline) if process.stdout else b""
            exit_code = process.wait(max(0, deadline - time.monotonic()))
        finally:
            process.kill()
    if exit_code:
        raise ValueError(f"exit status {exit_code}")
    return output


def _read_to_eof(stream: IO[bytes], deadline: float) -> bytes:
    output = bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(stream, selectors.EVENT_READ)
        while (remaining := deadline - time.monotonic()) > 0 and selector.select(remaining):
            chunk = os.read(stream.fileno(), _CHUNK_BYTES)
            if not chunk:
                return bytes(output)
            output += chunk
            _check_size(output)
    raise subprocess.TimeoutExpired("", 0)
