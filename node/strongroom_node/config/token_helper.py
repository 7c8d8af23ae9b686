"""Token helpers: store the user's token in `~/.vault-token`, or with the program configured in `~/.vault`."""

import os
from collections.abc import Mapping
from typing import Protocol

from strongroom_client.decoding import decode_document
from strongroom_client.environment import get_variable
from strongroom_client.errors import ClientError

TOKEN_FILE = ".vault-token"
CONFIG_FILE = ".vault"
TOKEN_BYTES_MAX = 64 * 1024
CONFIG_BYTES_MAX = 1024 * 1024


class TokenHelperFailed(ClientError):
    """The helper program, the file or the configuration cannot be used."""


class TokenHelper(Protocol):
    """Storage for the login token, which later commands use."""

    def get(self) -> str:
        """Return the stored token, or an empty string if there is none."""
        ...

    def store(self, token: str) -> None:
        """Store the token."""
        ...


class FileTokenHelper:
    """A token file readable only by its owner. It is replaced atomically, so a crash leaves the old or new token."""

    def __init__(self, path: str) -> None:
        self.path = path

    def get(self) -> str:
        """Return the file's stripped contents."""
        try:
            with open(self.path, "rb") as file:  # noqa: PTH123  -- pathlib costs 5 ms at each start
                token = decode_document(file.read(TOKEN_BYTES_MAX), self.path).strip()
        except FileNotFoundError:
            return ""
        except OSError as error:
            raise TokenHelperFailed(f"error reading {self.path}: {error.strerror}") from error
        except ValueError as error:
            raise TokenHelperFailed(f"{error}. Remove the file and log in again") from error
        if not token.isprintable():
            raise TokenHelperFailed(
                f"{self.path} contains several lines instead of a token. Remove the file and log in again"
            )
        return token

    def store(self, token: str) -> None:
        """Write a new file that only its owner can read."""
        from strongroom_client.common.files import write_atomically  # noqa: PLC0415 -- only a login needs it

        try:
            write_atomically(self.path, token.encode(), 0o600)
        except OSError as error:
            raise TokenHelperFailed(f"error storing token in {self.path}: {error.strerror}") from error


class ProgramTokenHelper:
    """An external program: `get` prints the token, `store` reads it from standard input."""

    def __init__(self, path: str, environment: Mapping[str, str]) -> None:
        self.path = path
        self._environment = dict(environment)

    def get(self) -> str:
        """Run the program and return the token that it prints."""
        return self._run("get").decode("utf-8", "replace").strip()

    def store(self, token: str) -> None:
        """Pass the token to the program on standard input."""
        self._run("store", token.encode())

    def _run(self, verb: str, stdin_bytes: bytes = b"") -> bytes:
        import subprocess  # noqa: PLC0415 -- keeps the start of the CLI fast

        try:
            process = subprocess.run(  # noqa: S603  -- no shell; the user's own configuration names the program
                [self.path, verb],
                input=stdin_bytes,
                capture_output=True,
                check=False,
                env=self._environment,
            )
        except OSError as error:
            raise TokenHelperFailed(f'error with token helper "{self.path}": {error.strerror}') from error
        if process.returncode:
            stderr = process.stderr.decode("utf-8", "replace").strip()
            raise TokenHelperFailed(f"{stderr or 'no message'}: exit status {process.returncode}")
        return process.stdout


def load_token_helper(environment: Mapping[str, str], address: str) -> TokenHelper:
    """Return the token helper from the user's configuration, or else the token file. Raises TokenHelperFailed.

    `address` is the server that the command uses, because a program may keep one token for each server.
    """
    home = environment.get("HOME", "") or os.path.expanduser("~")  # noqa: PTH111  -- pathlib costs 5 ms
    path = get_variable(environment, "CONFIG_PATH") or os.path.join(home, CONFIG_FILE)  # noqa: PTH118
    program = _read_configured_program(path)
    if program:
        names = ("VAULT_ADDR", "BAO_ADDR") if "BAO_ADDR" in environment else ("VAULT_ADDR",)
        return ProgramTokenHelper(program, {**environment, **dict.fromkeys(names, address)})
    return FileTokenHelper(get_variable(environment, "TOKEN_PATH") or os.path.join(home, TOKEN_FILE))  # noqa: PTH118


def _read_configured_program(path: str) -> str:
    try:
        with open(path, "rb") as file:  # noqa: PTH123
            content = file.read(CONFIG_BYTES_MAX)
    except FileNotFoundError, IsADirectoryError, NotADirectoryError:
        return ""
    except OSError as error:
        raise TokenHelperFailed(f"error reading {path}: {error.strerror}") from error
    from strongroom_node.hcl import Literal, parse  # noqa: PLC0415 -- keeps the start of the CLI fast

    try:
        helper_attribute = parse(decode_document(content, path), has_secrets=True).find("token_helper")
    except ValueError as error:
        raise TokenHelperFailed(f"error reading {path}: {error}") from error
    program = helper_attribute.text if isinstance(helper_attribute, Literal) else ""
    if program and not os.path.isabs(program):  # noqa: PTH117
        raise TokenHelperFailed(f"error reading {path}: token_helper must be an absolute path")
    return program
