"""Intents: write-ahead records for secrets that are created in an external system and then leased.

A node may stop at any instant. An account created just before that would remain in the external system, untracked. An
engine therefore creates accounts in this order:

    intent = engine.system.intend(request, Secret(SECRET.name, ttl=role.ttl, internal={"user": name}), wait_seconds=10)
    await intent.begin()        # store what will be created, and how to revoke it
    ...                         # external: begin a transaction that the system aborts after `wait_seconds`
    await intent.check()        # this node is still active, and revocation of the account has not started
    ...                         # external: create the account and commit
    return await intent.settle({"username": name, "password": password})    # store the lease, build the response

`intend` computes the lease and rejects callers who cannot hold one, so `lease_id`, `ttl` and `expire_time` are known
before anything exists. `begin` may run concurrently with any uncommitted work in the external system: only the commit
has to follow `check`.

Errors need no cleanup code. A minute later, whichever node is then active revokes an unsettled intent through the
`revoke` handler of its `SecretType`. If it is certain that nothing was created, or that nothing remains, `drop` avoids
that revocation.

The revoking node first stores its claim and then waits `wait_seconds`. After the claim, `check` and `settle` fail, and
after the wait, any work that had already passed `check` has finished. A secret therefore cannot appear after its
revocation. For a system that cannot time out a request by itself, set `again_seconds`: revocation runs a second time
after that delay.

`revoke` must therefore be idempotent, and must succeed for a secret that never existed.

A secret that the engine keeps in the store needs neither `begin` nor `check`: `settle` writes it atomically with the
lease.
"""

from collections.abc import Callable
from typing import Any, Protocol

from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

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
        """Store the intent. On a standby, raise NotActive without any effect."""

    async def check(self) -> None:
        """Raise Unavailable or NotActive unless the secret may still be created."""

    async def settle(self, data: dict[str, Any], write: Write | None = None) -> Response:
        """Replace the intent with a lease, and return a response with `data` and that lease.

        Stores the secret's current `internal` data. Raises Unavailable if the intent has been claimed for revocation,
        and PermissionDenied if the token no longer exists. In both cases the secret will be revoked.
        """

    async def drop(self, write: Write | None = None) -> None:
        """Delete the intent, because nothing was created or nothing remains."""
