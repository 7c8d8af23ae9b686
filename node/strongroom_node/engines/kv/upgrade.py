"""Upgrade a mount from KV v1 to v2: each secret becomes version 1 of a versioned secret.

There is no background task. Each request that finds the upgrade unfinished performs part of it. On a standby, the
transaction raises NotActive and the request is forwarded to the active node.

`UNVERSIONED_PREFIX` is the storage prefix of v1 secrets, and `METADATA` is the storage prefix of v2 metadata.
"""

import time
from collections.abc import Awaitable
from functools import wraps
from typing import Final

import msgspec

from strongroom_node.engines.kv.engine import METADATA, UNVERSIONED_PREFIX, Handler, KVEngine, new_secret
from strongroom_node.engines.kv.record import SecretVersion
from strongroom_node.engines.kv.store import store_secret
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

BATCH_SECRETS_MAX: Final = 256
BATCH_BYTES_MAX: Final = 2 << 20
"""Limits of one upgrade transaction: a few milliseconds on the event loop, and well below the maximum of 8 MiB."""
UPGRADE_TIMEOUT_SECONDS: Final = 0.5
"""Time that one request spends on the upgrade before it tells the caller to retry."""

_UPGRADING_ERROR: Final = (
    "Upgrading from non-versioned to versioned data. This backend will be unavailable for a brief period and will "
    "resume service shortly."
)


def require_upgraded(handler: Handler) -> Handler:
    """Wrap a handler so that it runs only after the upgrade is complete. Until then it raises BadRequest."""

    async def upgrade_and_run(engine: KVEngine, request: Request) -> Response | None:
        await finish_upgrade(engine)
        return await handler(engine, request)

    @wraps(handler)
    def run(engine: KVEngine, request: Request) -> Awaitable[Response | None]:
        return handler(engine, request) if engine.is_upgraded else upgrade_and_run(engine, request)

    return run


async def finish_upgrade(engine: KVEngine, timeout_seconds: float = UPGRADE_TIMEOUT_SECONDS) -> None:
    """Upgrade until the deadline, or wait for the request that is upgrading. Raises BadRequest if secrets remain."""
    is_other_request_upgrading = engine.upgrade_lock.locked()
    async with engine.upgrade_lock:
        deadline = time.monotonic() + timeout_seconds
        while not engine.is_upgraded and engine.view.walk(UNVERSIONED_PREFIX, limit=1):
            if is_other_request_upgrading or time.monotonic() > deadline:
                raise BadRequest(_UPGRADING_ERROR)
            with engine.view.transaction() as tx:
                upgraded_count = upgrade_batch(engine, tx)
            await tx.commit()
            is_other_request_upgrading = upgraded_count == 0  # all remaining secrets are in flight in another request
        engine.is_upgraded = True


def upgrade_batch(engine: KVEngine, tx: Transaction) -> int:
    """Upgrade the next batch of secrets in one transaction, and return their number."""
    paths, now = tx.walk(UNVERSIONED_PREFIX, limit=BATCH_SECRETS_MAX), engine.now()
    upgraded_count = batch_bytes = 0
    for path in paths:
        body = tx.get(UNVERSIONED_PREFIX + path)
        tx.delete(UNVERSIONED_PREFIX + path)
        upgraded_count += 1
        if body is None or tx.get(METADATA + path) is not None:
            continue
        secret = msgspec.structs.replace(
            new_secret(now), current_version=1, oldest_version=1, versions=(SecretVersion(now),)
        )
        store_secret(engine, tx, path, secret, bodies=((1, body),), operation="")  # "" emits no event
        batch_bytes += len(body)
        if batch_bytes > BATCH_BYTES_MAX:
            break
    return upgraded_count
