"""Keep the variables of each source current: renew leases, watch for changes, and revoke leases at the end."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.errors import ClientError
from strongroom_client.lease import REPLACE_INTERVAL_SECONDS_MIN
from strongroom_client.lease_renewer import LeaseRenewer
from strongroom_client.lease_revocation import end_lease
from strongroom_client.session import Session
from strongroom_client.subscription import Subscription
from strongroom_client.watcher import Watcher
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.launcher.reader import Reading, SourceReader
from strongroom_node.cli.launcher.variables import EnvironmentBuilder, Source

SETTLE_SECONDS: Final = 0.5
"""The delay between a change and the next read, so that a series of writes causes one restart."""


class LayerServices(NamedTuple):
    """What all layers share. Without a `watcher`, no source is read a second time."""

    reader: SourceReader
    builder: EnvironmentBuilder
    session: Session
    watcher: Watcher | None
    warn: Callable[[str], None]
    on_change: Callable[[], None]


class Layer:
    """The variables of one source, and the leases that were created for it."""

    def __init__(self, source: Source, services: LayerServices) -> None:
        self.variables: dict[str, str] = {}
        self._source = source
        self._services = services
        self._reading = Reading({}, [])
        self._lease_ids: list[str] = []
        self._read_task: asyncio.Task[Reading] | None = None
        self._session = services.session

    @property
    def has_lease(self) -> bool:
        """Whether the current variables have a lease."""
        return self._reading.lease is not None

    async def load(self) -> None:
        """Read the source. Raises CommandFailed, and then keeps the previous variables."""
        self._read_task = asyncio.create_task(self._read())
        await self.accept(await asyncio.shield(self._read_task))  # after a cancellation, `close` needs the lease

    async def accept(self, reading: Reading) -> None:
        """Use a reading of the source. Raises CommandFailed, and then keeps the previous variables."""
        try:
            self.variables = self._services.builder.convert(self._source, reading.secrets)
        except CommandFailed:
            if reading.lease is not None:
                await self._revoke(reading.lease.lease_id)
            raise
        self._reading = reading

    async def _read(self) -> Reading:
        reading = await asyncio.to_thread(self._services.reader.read, self._source)
        if reading.lease is not None:
            self._lease_ids.append(reading.lease.lease_id)
        return reading

    async def keep_current(self) -> None:
        """Renew the lease. With a watcher, also replace it before it expires, or follow a secret that has none."""
        watcher = self._services.watcher
        while (lease := self._reading.lease) is not None:
            renewer = LeaseRenewer(
                self._session,
                lease.lease_id,
                lease.lease_duration,
                is_renewable=lease.renewable,
                watcher=watcher,
                on_error=lambda action, error: self._services.warn(f"{self._source.path}: {action} failed: {error}"),
            )
            replaceable_at = renewer.lifetime.granted_at + REPLACE_INTERVAL_SECONDS_MIN
            reason = await renewer.run()
            if watcher is None:
                self._services.warn(f"{self._source.path}: {reason.value}. With -watch, the program gets a new one.")
                return
            await self._session.clock.sleep(max(replaceable_at - self._session.clock.monotonic(), 0))
            await self._reload()
        if watcher is not None:
            await self._follow_changes(watcher)

    async def _follow_changes(self, watcher: Watcher) -> None:
        subscriptions: dict[str, Subscription] = {}
        while True:
            for path in subscriptions.keys() - self._reading.api_paths:
                subscriptions.pop(path).close()
            for path in self._reading.api_paths - subscriptions.keys():
                subscriptions[path] = watcher.watch_path(path)  # notifies at first, so that no change is missed
            async with asyncio.TaskGroup() as group:
                waits = [group.create_task(subscription.wait()) for subscription in subscriptions.values()]
                await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
                await self._session.clock.sleep(SETTLE_SECONDS)
                for wait in waits:
                    wait.cancel()
            await self._reload()

    async def _reload(self) -> None:
        """Read the source until it is usable. Meanwhile, the program keeps running with the previous values."""
        clock = self._session.clock
        failures = 0
        while True:
            try:
                await self.load()
            except (CommandFailed, ClientError) as error:
                self._services.warn(f"The program keeps its values from {self._source.path}. {error}")
                failures += 1
                await clock.sleep(REQUEST_BACKOFF.compute_delay(failures, clock.random()))
            else:
                self._services.on_change()
                return

    def list_replaced_leases(self) -> list[str]:
        """Return the IDs of the leases that are older than the current variables."""
        lease = self._reading.lease
        return [] if lease is None else self._lease_ids[: self._lease_ids.index(lease.lease_id)]

    async def revoke(self, lease_ids: Sequence[str]) -> None:
        """Revoke leases, and warn about each failure."""
        await asyncio.gather(*map(self._revoke, lease_ids))

    async def close(self, read_timeout_seconds: float) -> None:
        """Revoke every lease, including that of a read in flight if it completes in time."""
        if self._read_task is not None and not self._services.reader.find_mount(self._source).is_kv:
            with contextlib.suppress(CommandFailed, ClientError, TimeoutError):
                await asyncio.wait_for(self._read_task, read_timeout_seconds)
        await self.revoke(self._lease_ids)

    async def _revoke(self, lease_id: str) -> None:
        if warning := await end_lease(self._session, lease_id, self._source.path):
            self._services.warn(warning)
        with contextlib.suppress(ValueError):
            self._lease_ids.remove(lease_id)
