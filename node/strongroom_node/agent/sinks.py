"""Sinks: files that hold the agent's token, in plain text, response-wrapped or encrypted."""

import asyncio
import json
from pathlib import Path
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.common.clock import wait_for_event
from strongroom_client.common.paths import is_directory
from strongroom_client.errors import ClientError, ResponseInvalid
from strongroom_client.response import WRAP_KEYS, ResponseEnvelope, order_keys
from strongroom_node.agent.atomic_file import FileOptions, StaleTemporaryFiles, replace_file
from strongroom_node.agent.auto_auth import AutoAuth, format_wrap_ttl
from strongroom_node.agent.config.schema import SINK_FILE_MODE_DEFAULT, SinkConfig
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.runtime import Runtime

if TYPE_CHECKING:
    from strongroom_node.agent.sink_encryption import SinkEncryptor

_LOCAL_BACKOFF: Final = REQUEST_BACKOFF._replace(max_seconds=4.0)
"""The backoff after a local failure. It is short because an application that wrote `dh_path` may be waiting."""
_KEY_FILE_BYTES_MAX: Final = 4096

_log: Final = structlog.get_logger("agent.sink")


class Sink:
    """Writes each new token to one file. A failure leaves the old file and is retried."""

    def __init__(self, runtime: Runtime, config: SinkConfig, auth: AutoAuth) -> None:
        """Set up the sink. Raises AgentFailed if its directory is missing.

        The directory is checked this early so that a login does not waste a single-use credential.
        """
        self._runtime = runtime
        self._config = config
        self._auth = auth
        self._path = Path(config.file.path)
        self._encryptor: SinkEncryptor | None = None
        self._contents: bytes | None = None
        self._has_new_token = asyncio.Event()
        self.written = asyncio.Event()
        """Set once the first token is in the file."""
        try:
            if not is_directory(self._path.parent):
                raise AgentFailed(f"{config.location}: the sink's directory {self._path.parent} does not exist")
        except OSError as error:
            raise AgentFailed(f"{config.location}: the sink's directory {error.filename}: {error.strerror}") from error
        auth.renewer.subscribe(self._has_new_token.set)

    async def run(self) -> None:
        """Write the token after each login, until cancelled."""
        StaleTemporaryFiles().remove(self._path)
        await self._has_new_token.wait()
        failures, reason = 0, ""
        while True:
            if self._has_new_token.is_set():
                self._has_new_token.clear()
                self._contents = None
            try:
                await self._write()
            except (ClientError, OSError, ValueError) as error:
                self._runtime.metrics.increment("sink.failure")
                if reason != describe_error(error):
                    _log.error("cannot write the sink", path=str(self._path), error=describe_error(error))
                failures, reason = failures + 1, describe_error(error)
                backoff = REQUEST_BACKOFF if isinstance(error, ClientError) else _LOCAL_BACKOFF
                clock = self._runtime.clock
                await wait_for_event(clock, self._has_new_token, backoff.compute_delay(failures, clock.random()))
            else:
                _log.info("token written", path=str(self._path))
                failures, reason = 0, ""
                self.written.set()
                await self._has_new_token.wait()

    async def _write(self) -> None:
        if self._contents is None:  # a retry reuses the contents, so that it does not create another wrapping token
            encryptor = self._load_encryptor()
            token = await self._build_token()
            self._contents = token if encryptor is None else encryptor.encrypt(token, self._config.aad.encode())
        file = self._config.file
        options = FileOptions(
            mode=file.mode,
            new_file_mode=SINK_FILE_MODE_DEFAULT,
            user=str(file.uid),
            group=str(file.gid),
            create_directories=False,
        )
        await asyncio.to_thread(replace_file, self._path, self._contents, options)

    async def _build_token(self) -> bytes:
        login = self._auth.renewer.envelope
        if login is not None and login.wrap_info:
            return _encode_wrap_info(login)
        token = await self._auth.wait_for_token()
        if not self._config.wrap_ttl:
            return token.encode()
        response = await self._auth.session.request(
            "PUT", "sys/wrapping/wrap", {"token": token}, token=token, wrap_ttl=format_wrap_ttl(self._config.wrap_ttl)
        )
        return _encode_wrap_info(response.envelope())

    def _load_encryptor(self) -> SinkEncryptor | None:
        if self._config.dh_type and self._encryptor is None:
            from strongroom_node.agent.sink_encryption import SinkEncryptor  # noqa: PLC0415  -- see its docstring

            with Path(self._config.dh_path).open("rb") as file:
                self._encryptor = SinkEncryptor(file.read(_KEY_FILE_BYTES_MAX), derive_key=self._config.derive_key)
        return self._encryptor


def _encode_wrap_info(envelope: ResponseEnvelope | None) -> bytes:
    if envelope is None or not envelope.wrap_info:
        raise ResponseInvalid("the server did not wrap the token")
    return json.dumps(order_keys(envelope.wrap_info, WRAP_KEYS), separators=(",", ":")).encode() + b"\n"
