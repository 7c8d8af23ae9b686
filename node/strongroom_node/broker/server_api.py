"""The broker's requests to the server: whether a token may use a service or a source, and a key in KV.

No result is cached, so a revocation or a new key applies to the next request.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

from strongroom_client.errors import ClientError, NotFound, RequestFailed
from strongroom_client.session import Session
from strongroom_node.broker import limits
from strongroom_node.broker.config import Service
from strongroom_node.broker.errors import BrokerFailed, Cause, RelayFailed

CORRELATION_HEADER: Final = "X-Correlation-Id"
CORRELATION_ID_LENGTH_MAX: Final = 2048
"""Well below what a load balancer before the server accepts in one header."""
RETRIES: Final = 4
"""Their delays add up to between two and four seconds, which outlasts an election."""
START_TIMEOUT_SECONDS: Final = 60.0
"""For the first read of a secret, before the program starts; the default timeout of any command."""

_GRANTING_REASONS: Final = ("granted", "root")
"""`allowed` is also true for a path that needs no policy, which a mount named `broker` could have."""
_NAMESPACE_PROBE_PATH: Final = "broker/sys/internal/ui/mounts"
"""Needs no policy if `broker` is a namespace, whatever its policies deny."""


def build_audit_headers(service: Service, method: str, path: str) -> dict[str, str]:
    """Return the header that names a request in the server's audit log."""
    text = f"broker/{service.name} {method} {service.authority}{path}"
    if len(text) > CORRELATION_ID_LENGTH_MAX:
        text = text[:CORRELATION_ID_LENGTH_MAX] + " ..."
    return {CORRELATION_HEADER: text}


@asynccontextmanager
async def limit_server_time(seconds: float | None = None) -> AsyncIterator[None]:
    """Bound the calls to the server for one request, and turn an outage into RelayFailed."""
    try:
        async with asyncio.timeout(seconds or limits.SERVER_TIMEOUT_SECONDS):
            yield
    except (ClientError, TimeoutError) as error:
        message = "the Strongroom server cannot be used"
        raise RelayFailed(Cause.SERVER_UNAVAILABLE, message, str(error) or "it did not respond in time") from error


@asynccontextmanager
async def limit_start_time() -> AsyncIterator[None]:
    """Bound the first read of a secret, and turn its failure into BrokerFailed."""
    try:
        async with limit_server_time(START_TIMEOUT_SECONDS):
            yield
    except RelayFailed as error:
        raise BrokerFailed(f"{error}: {error.detail}") from error


async def require_permission(
    session: Session, token: str, service: Service, method: str, headers: Mapping[str, str]
) -> None:
    """Raise RelayFailed unless a token may use a service, or ClientError in an outage.

    `sys/capabilities-self` would ignore control groups, MFA and constraints on the method.
    """
    path = f"broker/{service.name}"
    operation = "read" if method in {"GET", "HEAD"} else "update"
    requirement = f'{method} needs a valid token without a use limit, and "{operation}" on {path}'

    async def explain(body: Mapping[str, object]) -> Mapping[str, Any]:
        try:
            response = await session.request(
                "PUT", "sys/explain", body, token=token, headers=headers, idempotent=True, retries=RETRIES
            )
        except RequestFailed as error:
            if error.is_transient:
                raise
            raise RelayFailed(Cause.PERMISSION_DENIED, requirement, f"sys/explain: status {error.status}") from error
        return response.data()

    decision = await explain({"path": path, "operation": operation, "parameters": {"method": method}})
    if decision.get("allowed") is not True or decision.get("reason") not in _GRANTING_REASONS:
        raise RelayFailed(Cause.PERMISSION_DENIED, f"{requirement}. {decision.get('summary', '')}".strip())
    # The path leads into a child namespace named `broker`, whose administrators could grant it through their groups.
    # Its policies are listed with that prefix, which other policies can have too.
    if any("broker/" in name for name in decision.get("policies") or ()):
        probe = await explain({"path": _NAMESPACE_PROBE_PATH})
        if probe.get("reason") == "no_policy_needed":
            message = 'the token has policies in a child namespace named "broker", which must not decide the request'
            raise RelayFailed(Cause.PERMISSION_DENIED, message)


async def require_read_access(session: Session, path: str, headers: Mapping[str, str]) -> None:
    """Raise RequestFailed unless the session's token could read a path now, without approval or MFA."""
    body = {"path": path, "operation": "read"}
    response = await session.request("PUT", "sys/explain", body, headers=headers, idempotent=True, retries=RETRIES)
    decision = response.data()
    if decision.get("allowed") is not True:
        raise RequestFailed(f"{path}: {decision.get('summary', '')}", status=403)


@contextmanager
def translate_rejection(session: Session, path: str, subject: str) -> Iterator[None]:
    """Turn the server's rejection of a secret's read into RelayFailed. An outage stays a ClientError."""
    try:
        yield
    except RequestFailed as error:
        if error.is_transient:
            raise
        session.mounts.invalidate(path)  # it may have been moved, or upgraded to version 2
        if isinstance(error, NotFound):
            raise RelayFailed(Cause.SECRET_MISSING, f"{subject} does not exist", path) from error
        raise RelayFailed(Cause.SECRET_DENIED, f"the broker's token cannot read {subject}", str(error)) from error


async def read_kv_secret(session: Session, path: str, headers: Mapping[str, str]) -> Mapping[str, Any] | None:
    """Return the fields of a KV secret, or None without a read if the path is in another engine."""
    mount = await session.mounts.resolve(path)
    if not mount.type:
        raise RequestFailed(f"{path}: no mount is there, or the token is invalid or lacks access to it", status=403)
    if mount.type not in {"kv", "generic"}:
        return None
    api_path = f"{mount.path}data/{path[len(mount.path) :]}" if mount.is_kv2 else path
    values = (await session.request("GET", api_path, headers=headers, retries=RETRIES)).data()
    return (values.get("data") or {}) if mount.is_kv2 else values
