"""The interface of a login method, and the credentials that methods read from files."""

import os
import stat
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Protocol

from strongroom_client.auth.requests import LoginRequest
from strongroom_client.decoding import decode_document
from strongroom_client.errors import CredentialsUnavailable, RequestRejected, ResponseInvalid, SettingsInvalid
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:  # the CLI imports this package, and must not import asyncio
    from strongroom_client.session import Session

FILE_BYTES_MAX: Final = 1 << 20
"""The limit on a credential file, in case a path names the wrong file. It is far above the size of any JWT."""

FilePath = str | os.PathLike[str]


class LoginMethod(Protocol):
    """Obtains a token. Files are read again for each login, so credentials can be rotated."""

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        """Log in and return a response with `auth`, or with `wrap_info` if `wrap_ttl` is set. Raises ClientError."""


class RequestLogin:
    """A login method that sends one request, which `build` creates from the current credentials.

    The file of `removable` stays until a login has succeeded, so that a failure does not lose the credential.
    """

    def __init__(self, build: Callable[[], LoginRequest], removable: Credential | None = None) -> None:
        self._build = build
        self._removable = removable

    def build_request(self) -> LoginRequest:
        """Build a login request that the caller sends, and remove the file. Raises CredentialsUnavailable."""
        request = self._build()
        if self._removable:
            self._removable.remove_file()
        return request

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        """Send the login request."""
        envelope = await send_login(session, self._build(), wrap_ttl)
        if self._removable:
            self._removable.remove_file()
        return envelope


async def send_login(session: Session, request: LoginRequest, wrap_ttl: str) -> ResponseEnvelope:
    """Send a login. It counts as idempotent, because repeating it at worst leaves an unused token that expires."""
    response = await session.request("PUT", request.path, request.body, token="", wrap_ttl=wrap_ttl, idempotent=True)
    envelope = response.envelope()
    if envelope is not None and (envelope.wrap_info if wrap_ttl else (envelope.auth or {}).get("client_token")):
        return envelope
    if envelope is not None and (envelope.auth or {}).get("mfa_requirement"):
        raise CredentialsUnavailable(
            f"the login at {request.path} requires MFA, such as a passcode or a passkey, which needs an interactive "
            "client: use the token from `strongroom login`, or an auth method for machines"
        )
    raise ResponseInvalid(f"the response from {request.path} contains no token")


def is_denied_by_policy(error: RequestRejected) -> bool:
    """Return whether a 403 comes from the policies of a valid token, rather than from an invalid token.

    For an invalid token, Vault adds "invalid token" to the message, while OpenBao and older versions of Vault send a
    bare "permission denied". A denial by policy is formatted as a multierror ("1 error occurred: ...").
    """
    message = "".join(error.errors)
    return error.status == 403 and "error occurred" in message and "invalid token" not in message


class Credential:
    """A credential that is either a value or the contents of a file.

    If `remove_option` is set, `remove_file` removes the file, and its value is cached until a new file appears.
    `remove_option` is the name of the setting that enabled the removal, which error messages quote.
    """

    def __init__(
        self,
        name: str,
        value: str = "",
        path: FilePath = "",
        *,
        is_optional: bool = False,
        keep_spaces: bool = False,
        remove_option: str = "",
        follow_symlinks: bool = False,
    ) -> None:
        if value and path:
            raise SettingsInvalid(f"set either the {name} or its file, not both")
        if not (value or path or is_optional):
            raise SettingsInvalid(f"the {name} or its file is required")
        self.path = os.fspath(path)
        self._name, self._value = name, value
        self._keep_spaces, self._remove_option, self._follow_symlinks = keep_spaces, remove_option, follow_symlinks

    def read(self) -> str:
        """Return the current value; the previous one if the file is gone or empty. Raises CredentialsUnavailable."""
        if not self.path:
            return self._value
        try:
            value = self._read_file()
        except (OSError, ValueError) as error:
            if self._value:
                return self._value
            reason = (error.strerror or "").lower() if isinstance(error, OSError) else str(error)
            if self._remove_option and isinstance(error, FileNotFoundError):
                reason += f"; an earlier run may have removed it, because {self._remove_option} is true"
            raise CredentialsUnavailable(f"cannot read the {self._name} from {self.path}: {reason}") from None
        self._value = value
        return value

    def _read_file(self) -> str:
        with open(self.path, "rb") as file:  # noqa: PTH123  -- pathlib costs 5 ms at each start of the CLI
            content = file.read(FILE_BYTES_MAX + 1)
        if len(content) > FILE_BYTES_MAX:
            raise ValueError(f"the file is longer than {FILE_BYTES_MAX} bytes")
        text = decode_document(content, "the file")
        value = text.rstrip("\r\n") if self._keep_spaces else text.strip()
        if not value:
            raise ValueError("the file is empty")
        return value

    def remove_file(self) -> None:
        """Remove the file if `remove_option` is set, unless a new value has replaced the one that was read."""
        if not self._remove_option:
            return
        try:
            # A second read of a named pipe would block.
            if stat.S_ISREG(os.stat(self.path).st_mode) and self._read_file() != self._value:  # noqa: PTH116
                return
        except OSError, ValueError:
            return  # already removed, or being rewritten
        try:
            os.unlink(os.path.realpath(self.path) if self._follow_symlinks else self.path)  # noqa: PTH108
        except OSError as error:  # a read-only volume must not prevent the login
            import logging  # noqa: PLC0415  -- slow to import for the CLI

            logging.getLogger("strongroom_client").warning("cannot remove %s: %s", self.path, error.strerror)
