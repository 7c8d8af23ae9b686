"""A gcp mount: its locks, its inventories of the GCP objects that it creates, and its error handling."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final
from weakref import WeakValueDictionary

from strongroom_node.engines.gcp.records import CONFIG, INVENTORIES, AccountInventory, Config, ManagedAccount
from strongroom_node.sdk.cloud.gcp.iam import AccountName
from strongroom_node.sdk.cloud.gcp.mount import GCPMount
from strongroom_node.sdk.cloud.rest import CONSISTENCY_TIMEOUT_SECONDS, CloudError, CloudThrottled
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_storage.transaction import Transaction

REQUEST_DURATION_SECONDS_MAX: Final = 120.0
"""Maximum duration of a client request (90 s), plus a GCP call still in flight when the request times out."""
PROPAGATION_SECONDS_MAX: Final = 600.0
"""After this time, every created object is visible in GCP, even if a stalled node sent its call late."""

REJECTIONS: Final = (CloudError, CloudThrottled, SystemRejected, BadRequest)
"""The errors that prove that a non-idempotent call had no effect."""


class GCPSecretsEngine(GCPMount):
    """A gcp mount. Only the active node changes anything in GCP, so locks in memory are sufficient."""

    config_records = CONFIG

    def __init__(self, context: MountContext) -> None:
        """Initialize the mount without calling GCP."""
        super().__init__(context)
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def get_config(self) -> Config:
        """Return the configuration, or the defaults if none is stored."""
        return CONFIG.get(self.view) or Config()

    @asynccontextmanager
    async def lock(self, name: str) -> AsyncIterator[None]:
        """Lock a record or a service account. `name` is the record's storage key or the account's email.

        A caller that needs both locks takes the record's lock first.
        """
        lock = self._locks.setdefault(name, asyncio.Lock())
        with self.system.get_health_tracker().track_waiting():
            await lock.acquire()
        try:
            yield
        finally:
            lock.release()

    @contextmanager
    def track_request(self, operation: str) -> Iterator[None]:
        """Record whether GCP is reachable during a client's request, and translate CloudError to BadRequest."""
        health_tracker = self.system.get_health_tracker()
        health_tracker.require_reachable()
        try:
            with health_tracker.track_call(operation):
                yield
        except CloudError as error:
            raise BadRequest(str(error)) from None

    async def retry_while_propagating[T](
        self, account: ManagedAccount, call: Callable[[], Awaitable[T]], *, is_pending: Callable[[CloudError], bool]
    ) -> T:
        """Retry a call while the account, or its key for generating access tokens, may still be propagating in GCP."""
        timeout_seconds = min(
            account.changed_at + REQUEST_DURATION_SECONDS_MAX - self.system.now(), CONSISTENCY_TIMEOUT_SECONDS
        )
        rest = self.gcp.rest
        deadline = rest.compute_deadline(timeout_seconds)
        return await rest.retry_until_consistent(call, is_pending=is_pending, deadline=deadline)

    def get_inventory(self, account: AccountName) -> AccountInventory:
        """Return an account's inventory, which is empty if none is stored."""
        return INVENTORIES.get(self.view, account.email) or AccountInventory(
            project=account.project, email=account.email
        )

    def edit_inventory(
        self, tx: Transaction, account: AccountName, edit: Callable[[AccountInventory], AccountInventory | None]
    ) -> None:
        """Replace an account's inventory with the result of `edit`, or delete it if that is None."""
        before = INVENTORIES.get(tx, account.email)
        INVENTORIES.put(
            tx, account.email, before, edit(before or AccountInventory(project=account.project, email=account.email))
        )

    async def commit_inventory_edit(
        self, account: AccountName, edit: Callable[[AccountInventory], AccountInventory | None]
    ) -> None:
        """Run `edit_inventory` in its own transaction. The commit also confirms that this node is still active."""
        with self.view.transaction() as tx:
            self.edit_inventory(tx, account, edit)
        await tx.commit()
