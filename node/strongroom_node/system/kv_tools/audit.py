"""Audit entries for the KV operator tools, such as move and undo.

Each changed secret gets its own entries, so that a search of the audit log for the secret's path finds the change.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, NamedTuple

from strongroom_node.audit.broker import AuditBroker
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.kv_tools.location import KVCaller

BATCH_ENTRIES: Final = 128
"""Audit entries per batch.

Building a batch blocks the event loop for about 4 ms. Its entries share one fsync of the spool (the local audit queue).
"""


class SecretAccess(NamedTuple):
    """An operation on an API path that a KV operator tool performs on behalf of its caller."""

    operation: Operation
    mount: Mount
    path: str


@asynccontextmanager
async def audit_accesses(audit: AuditBroker, caller: KVCaller, accesses: Iterable[SecretAccess]) -> AsyncIterator[None]:
    """Store a request entry per access before the block, and a response entry after it. Raises AuditFailed.

    Each entry's request ID is the ID of the caller's request, a dot and a number.
    """
    if not audit.is_enabled:
        yield
        return
    requests: list[Request] = []
    for number, access in enumerate(accesses, 1):
        requests.append(_build_request(caller, access, number))
        if not number % BATCH_ENTRIES:
            await asyncio.sleep(0)
    async with audit_requests(audit, requests):
        yield


@asynccontextmanager
async def audit_requests(audit: AuditBroker, requests: Sequence[Request]) -> AsyncIterator[None]:
    """Audit requests that no client has sent, before and after the block that has their effect. Raises AuditFailed."""
    if not audit.is_enabled:
        yield
        return
    try:
        await _write_entries(requests, audit.audit_request)
        yield
    except BaseException as error:
        audited_requests = [request for request in requests if request.audited is not None]
        await _write_entries(audited_requests, partial(audit.audit_response, response=None, error=error))
        raise
    await _write_entries(requests, partial(audit.audit_response, response=None, error=None))


def _build_request(caller: KVCaller, access: SecretAccess, number: int) -> Request:
    parent = caller.request
    decision = caller.authorizer.decide(access.operation, access.path)
    return Request(
        access.operation,
        access.path,
        id=f"{parent.id}.{number}",
        token=parent.token,
        remote_address=parent.remote_address,
        remote_port=parent.remote_port,
        headers=parent.headers,
        namespace=parent.namespace,
        resolved_namespace=parent.resolved_namespace,
        mount=access.mount,
        auth=parent.auth,
        identity_policies=parent.identity_policies,
        is_allowed=True,
        granting_policies=decision.granting_policies,
        granting_namespaces=decision.granting_namespaces,
    )


async def _write_entries(requests: Sequence[Request], write: Callable[[Request], Awaitable[None]]) -> None:
    for start in range(0, len(requests), BATCH_ENTRIES):
        results = await asyncio.gather(*map(write, requests[start : start + BATCH_ENTRIES]), return_exceptions=True)
        for result in results:
            if result is not None:
                raise result
