"""Intents: write-ahead records for secrets that are created in an external system and then leased.

A node may stop at any instant. An account created just before that would remain in the external system, untracked. An
engine therefore creates accounts in this order:

    secret = Secret(SECRET.name, ttl=role.ttl, internal={"user": name})
    intent = engine.system.prepare_intent(request, secret, wait_seconds=10)
    async with Creation(intent) as creation:                # store what will be created, and how to revoke it
        await creation.send(lambda: add_user(name))         # check the intent, then change the external system
    return await intent.issue_lease({"username": name, "password": password})    # store the lease, build the response

`prepare_intent` computes the lease and rejects callers who cannot hold one, so `lease_id`, `ttl` and `expire_time` are
known before anything exists. `Creation` calls the intent's `begin`, `check` and `drop`. Work that changes nothing, such
as a lookup or an uncommitted transaction, needs no `send` and overlaps with storing the intent.

Errors need no cleanup code. If `issue_lease` has not replaced the intent with a lease by its deadline (`DUE_SECONDS` by
default), the active node revokes the secret through the `revoke` handler of its `SecretType`. If it is certain that
nothing was created, or that nothing remains, `Creation` deletes the intent and so avoids that revocation.

The revoking node first claims the intent and then waits `wait_seconds`. After the claim, `check` and `issue_lease`
fail, and after the wait, any work that had already passed `check` has finished. A secret therefore cannot appear after
its revocation. For a system that cannot time out a request by itself, set `second_revocation_seconds`: revocation runs
a second time after that delay.

`revoke` must therefore be idempotent, and must succeed for a secret that never existed.

A secret that the engine keeps in the store needs neither `begin` nor `check`: `issue_lease` writes it atomically with
the lease.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from types import TracebackType
from typing import Any, Final, Protocol, Self

from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

DUE_SECONDS: Final = 60.0
"""The default timeout for replacing an intent with a lease, after which the secret is revoked.

It must be longer than it takes to create the secret.
"""

REJECTIONS: Final = (BadRequest, SystemRejected)
"""The errors that show that an external call had no effect. An engine may pass its own to `Creation`."""

Write = Callable[[Transaction], None]
"""Writes the engine's own records in the same commit. It receives the transaction scoped to the engine's view."""


class Intent(Protocol):
    """A secret that is about to be created, with its future lease."""

    @property
    def lease_id(self) -> str:
        """Return the lease ID, which the engine may record with the account in the external system."""

    @property
    def ttl(self) -> float:
        """Return the lease's TTL in seconds, after all limits are applied."""

    @property
    def expire_time(self) -> float:
        """Return the lease's expiry in Unix seconds. Revocation follows shortly afterwards."""

    async def begin(self, write: Write | None = None) -> None:
        """Store the intent.

        Raises NotActive on a standby, and ClusterOnHold if the cluster has not been activated after a takeover from
        Vault. In both cases nothing is stored.
        """

    async def check(self) -> None:
        """Raise Unavailable or NotActive unless the secret may still be created."""

    def shorten(self, ttl: float, reason: str) -> None:
        """Reduce the TTL before `issue_lease`, for a secret that expires sooner. `reason` goes into a warning."""

    async def issue_lease(self, data: dict[str, Any], write: Write | None = None) -> Response:
        """Replace the intent with a lease, and return a response with `data` and that lease.

        Stores the secret's current `internal` data. Raises Unavailable if the intent has been claimed for revocation,
        and PermissionDenied if the token no longer exists. In both cases the secret will be revoked.
        """

    async def drop(self, write: Write | None = None) -> None:
        """Delete the intent, because nothing was created or nothing remains."""


class Creation:
    """Runs the external calls that create a secret under its intent, and cleans up after a rejected call.

    After an error, the intent is dropped if no call can have taken effect. If a call raises one of `rejections` after
    earlier calls succeeded, `undo` deletes what they created, and the intent is dropped too. In every other case the
    outcome is unknown, and the intent stays for revocation. `on_begin` and `on_drop` write the engine's own records.
    """

    def __init__(
        self,
        intent: Intent,
        *,
        undo: Callable[[], Awaitable[object]] | None = None,
        rejections: tuple[type[Exception], ...] = REJECTIONS,
        on_begin: Write | None = None,
        on_drop: Write | None = None,
    ) -> None:
        self._intent = intent
        self._undo = undo
        self._rejections = rejections
        self._on_begin = on_begin
        self._on_drop = on_drop
        self._has_created = False
        self._is_outcome_unknown = False

    async def __aenter__(self) -> Self:
        """Start to store the intent."""
        self._begin_task = asyncio.ensure_future(self._intent.begin(self._on_begin))
        return self

    async def send[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Run a call that changes the external system, once the intent is durable and has been checked."""
        await self._begin_task
        await self._intent.check()
        was_unknown, self._is_outcome_unknown = self._is_outcome_unknown, True
        try:
            result = await call()
        except self._rejections:
            self._is_outcome_unknown = was_unknown
            raise
        self._has_created, self._is_outcome_unknown = True, was_unknown
        return result

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Wait until the intent is stored, and clean up after an error."""
        if error is None:
            await self._begin_task
            return
        await asyncio.gather(self._begin_task, return_exceptions=True)
        if isinstance(error, Exception) and not self._is_outcome_unknown:
            with suppress(RequestError, *self._rejections):  # the intent stays, and is revoked when it is due
                await self._clean_up(error)

    async def _clean_up(self, error: Exception) -> None:
        if self._has_created:
            if self._undo is None or not isinstance(error, self._rejections):
                return
            await self._undo()
        await self._intent.drop(self._on_drop)
