"""The endpoint of `run -aws`: the AWS SDKs' container credentials protocol on loopback, for one program.

The protocol is that of https://docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html. The SDKs
call the endpoint again and again during a credential's last five minutes or more, so it must not issue one per call.
"""

import hmac
import json
import os
import secrets
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Final
from urllib.parse import quote

from strongroom_client.session import Session
from strongroom_node.broker import server_api
from strongroom_node.broker.caller import Caller, RequestRecord
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import list_values
from strongroom_node.broker.listener import Listener, bind_socket
from strongroom_node.broker.sources import SecretSources
from strongroom_node.broker.targets import Authority

REMOVED_VARIABLES: Final = (
    *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CREDENTIAL_EXPIRATION"),
    *("AWS_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_SECURITY_TOKEN", "AWS_CREDENTIAL_FILE"),
    *("AMAZON_ACCESS_KEY_ID", "AMAZON_SECRET_ACCESS_KEY", "AMAZON_SESSION_TOKEN", "AWS_BEARER_TOKEN_BEDROCK"),
    *("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    *("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
)
"""An SDK would silently prefer the credential that one of these selects."""
FIXED_VARIABLES: Final = {
    **dict.fromkeys(("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "BOTO_CONFIG"), os.devnull),
    "AWS_CREDENTIAL_PROFILES_FILE": os.devnull,  # the only one that the Java SDK 1 reads
    "AWS_SDK_LOAD_CONFIG": "1",  # without it, the JavaScript SDK 2 ignores AWS_SHARED_CREDENTIALS_FILE
    "AWS_EC2_METADATA_DISABLED": "true",
}
"""The same holds for a key in `~/.aws` or `~/.boto`. Nor may a program fall back to the role of its machine."""

_FIELDS: Final = {"AccessKeyId": "access_key", "SecretAccessKey": "secret_key", "Token": "session_token"}
_SUBJECT: Final = "the source of -aws"


@asynccontextmanager
async def open_endpoint(
    path: str, session: Session, *, warn: Callable[[str], None]
) -> AsyncIterator[Mapping[str, str | None]]:
    """Serve the credentials of a path, and yield the program's variables; None removes one. Raises BrokerFailed."""

    def warn_about_failure(record: RequestRecord) -> None:
        if record.error is not None and record.error.detail:  # some SDKs show only the status
            warn(f"The program got no AWS credentials from {path}: {record.error}: {record.error.detail}")

    sources = SecretSources(session, warn)
    password = secrets.token_hex(16)
    listener = Listener(partial(_serve_program, password.encode(), sources, path), warn_about_failure)
    async with AsyncExitStack() as cleanup:
        cleanup.push_async_callback(sources.close)
        listening_socket = cleanup.enter_context(bind_socket(Authority("127.0.0.1", 0)))
        async with server_api.limit_start_time():
            await _fetch_document(sources, path)
        await cleanup.enter_async_context(listener.serve(listening_socket))
        yield {
            **dict.fromkeys(REMOVED_VARIABLES),
            **FIXED_VARIABLES,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://127.0.0.1:{listening_socket.getsockname()[1]}/credentials",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN": password,
        }


async def _serve_program(password: bytes, sources: SecretSources, path: str, caller: Caller) -> None:
    request = await caller.receive_request()
    if not hmac.compare_digest(b",".join(list_values(request, b"authorization")), password):  # any user can connect
        raise RelayFailed(Cause.PERMISSION_DENIED, "Authorization must be AWS_CONTAINER_AUTHORIZATION_TOKEN")
    caller.mark_authorized()
    async with server_api.limit_server_time():
        document = await _fetch_document(sources, path)
    await caller.respond(200, b"application/json", json.dumps(document).encode())


async def _fetch_document(sources: SecretSources, path: str) -> dict[str, str]:
    try:
        loan = await sources.borrow(path, _SUBJECT, {server_api.CORRELATION_HEADER: f"run -aws={quote(path)}"})
    except RelayFailed as error:
        if error.cause is Cause.SECRET_DENIED:  # its message names the broker, which this user has not requested
            raise RelayFailed(error.cause, f"your token cannot read {path}", error.detail) from error
        raise
    try:
        if loan.issued is None:
            raise RelayFailed(Cause.SECRET_MISSING, f"{_SUBJECT} is in a KV engine, which issues no sessions", path)
        if missing := [name for name in _FIELDS.values() if not loan.values.get(name)]:
            message = f"{_SUBJECT} has no {missing[0]}; it needs a role for STS, such as one of the type assumed_role"
            raise RelayFailed(Cause.SECRET_MISSING, message, path)
        sources.keep_lease(loan)  # STS cannot revoke a session, so the lease is the record that it is still valid
    finally:
        sources.release(loan)
    clock = sources.session.clock
    expiry = datetime.fromtimestamp(clock.time() + loan.issued.expires_at - clock.monotonic(), UTC)
    return {key: loan.values[name] for key, name in _FIELDS.items()} | {"Expiration": f"{expiry:%Y-%m-%dT%H:%M:%SZ}"}
