"""The narrow window that engines have on the core."""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol, TypeVar

from strongroom_node.sdk.connections import Connection
from strongroom_node.sdk.intents import Intent
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Secret
from strongroom_node.sdk.tasks import Task
from strongroom_storage.transaction import Transaction

T = TypeVar("T")


class SystemView(Protocol):
    """What an engine may ask of the node it runs on. Cut to one mount."""

    def now(self) -> float:
        """Unix seconds, from the node's clock."""

    def default_lease_ttl(self) -> float:
        """Seconds a lease of this mount lasts when nobody says."""

    def max_lease_ttl(self) -> float:
        """Seconds a lease of this mount may last."""

    def run_blocking(self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run `work` of some milliseconds in a thread, such as a signature. Raises Unavailable if too much waits."""

    def run_long(self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """The same for work that may take a second, such as an RSA key: nothing that is short waits behind it."""

    def generate_password(self, policy: str) -> str:
        """A password by the named password policy, "" for 20 characters of all kinds; raises NotFound."""

    def entity_info(self, entity_id: str) -> dict[str, Any] | None:
        """Name, metadata and aliases of an entity."""

    def fill_template(self, text: str, entity_id: str, refused: str = "") -> str | None:
        """A text with its `{{identity.…}}` templates filled in for an entity.

        None if one has no value, or one with a `refused` character: callers may choose their names.
        """

    async def is_allowed_at(self, request: Request, relative: str) -> bool:
        """Return whether the caller's policies would allow the same request on another path of this mount.

        Use this where a field of the body selects something that policies restrict through a path.
        """

    def intend(
        self,
        request: Request,
        secret: Secret,
        *,
        system: str = "",
        wait_seconds: float = 0.0,
        again_seconds: float = 0.0,
    ) -> Intent:
        """The lease of a secret that the engine is about to make for a request; see `sdk/intents.py`.

        `system` names the system outside that will have the secret, if the mount has several: removals wait for their
        own system only. Raises PermissionDenied or BadRequest for a caller who can hold no lease.
        """

    def has_lease(self, lease_id: str) -> bool:
        """Whether there is a lease of this id, or one that is being made."""

    def connection(self, system: str = "") -> Connection:
        """What this node knows of a system outside; ask for it each time. See `sdk/connections.py`."""

    async def require_active(self) -> None:
        """Raise NotActive unless it is certain that this node is the active one. Costs a question to the others."""

    async def retry_removals(self, system: str = "") -> None:
        """Try a system and its irrevocable leases again at once, since its settings or a role were written."""

    def schedule(self, tx: Transaction, kind: str, name: str, at: float, system: str = "") -> None:
        """Have a task done at a time, in Unix seconds; 0 forgets it. Part of the transaction; see `sdk/tasks.py`."""

    def task(self, kind: str, name: str) -> Task | None:
        """A task as it stands, None if it is not scheduled."""

    def api_address(self) -> str:
        """The URL at which clients reach this node, without a path; other nodes have others."""
