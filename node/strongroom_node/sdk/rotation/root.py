"""Crash-safe rotation of the cloud credential in a mount's configuration: an access key, a key file or a password.

A cloud returns the secret of a new key only once, and the key takes a while to propagate. Both keys are therefore
stored until the cloud accepts the new one; then it is written to the configuration, and the old one is deleted. The
node may stop after any step: a task resumes from the stored record.

An engine subclasses `RootRotation` with the calls of its cloud, keeps one instance as `root_rotation`, lists `TASKS`
in its `EngineType`, and awaits `engine.root_rotation.rotate()` in the handler of `rotate-root`. If the subclass sets
`overlap_seconds`, `EngineType.tear_down` must also await this module's `tear_down`.
"""

import asyncio
import uuid
from abc import ABC, abstractmethod
from enum import StrEnum
from typing import Any, ClassVar, Final, Protocol

import structlog

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import RequestError, Unavailable
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction

RESUME_DELAY_SECONDS: Final = 30.0
"""The delay after which the task resumes a rotation that its request did not finish."""
ORPHANED_KEY_DELETION_DELAY_SECONDS: Final = 600.0
"""The delay after which a key whose secret was never stored is deleted. By then the cloud lists the key."""

_PENDING_KEY: Final = "root-rotation"
_DELETION_PREFIX: Final = "root-key-deletion/"
STORAGE_LOCATIONS: Final = (_PENDING_KEY, _DELETION_PREFIX)
"""The records of unfinished rotations, for `RestoreRules.credentials`."""

_log = structlog.get_logger("rotation")


class KeyNotPropagated(Unavailable):
    """The cloud does not accept the new key yet."""


class RootKey(StrEnum):
    """One of the two keys of a rotation. The values are part of storage keys."""

    OLD = "old"
    NEW = "new"


class RootRotation[Change](ABC):
    """The root rotation of one mount. `Change` is the cloud-specific type that stores the old and the new key.

    The `repr` of a `Change` is logged, so it must omit the secrets.
    """

    cloud: ClassVar[str]
    """The cloud's name in messages."""
    overlap_seconds: ClassVar[float] = 0.0
    """How long the old key remains valid after the switch."""

    def __init__(self, engine: Engine, change_type: type[Change]) -> None:
        """Create the lock that serializes rotations: concurrent ones would delete each other's keys."""
        self.view, self.system = engine.view, engine.system
        self.lock = asyncio.Lock()
        self._pending = Records(_PENDING_KEY, change_type)
        self._deletions = Records(_DELETION_PREFIX, change_type)
        self._orphan_deletion_name = ""
        self._mount_path = engine.mount.path

    @abstractmethod
    def find_configured_key(self, change: Change) -> RootKey | None:
        """Return which key is in the configuration, or None if an operator has configured another one."""

    @abstractmethod
    async def create_key(self) -> Change:
        """Create a new key, authenticating with the configured key. Raises BadRequest if that is impossible.

        Call `require_active` immediately before creating the key. If the cloud lets the caller name the key, call
        `record_attempt` first.
        """

    @abstractmethod
    async def is_new_key_accepted(self, change: Change) -> bool:
        """Log in with the new key, for a few seconds at most, and return whether that works."""

    @abstractmethod
    async def has_new_key(self, change: Change) -> bool:
        """Return whether the cloud lists the new key. If not, it was deleted, and the rotation is abandoned."""

    @abstractmethod
    def configure_new_key(self, tx: Transaction, change: Change) -> None:
        """Write the new key to the configuration, if the configuration in `tx` still has the old key."""

    @abstractmethod
    async def delete_key(self, change: Change, key: RootKey) -> None:
        """Delete one of the keys in the cloud. A key that does not exist counts as deleted."""

    async def record_attempt(self, change: Change) -> None:
        """Store the name of a key before it is created, so that the key is deleted if its secret is never stored."""
        with self.view.transaction() as tx:
            self._orphan_deletion_name = self._schedule_deletion(
                tx, change, RootKey.NEW, ORPHANED_KEY_DELETION_DELAY_SECONDS
            )
        await tx.commit()

    async def rotate(self, *, is_scheduled: bool = False) -> tuple[Change, list[str]]:
        """Create a new key and switch to it once the cloud accepts it. Return the change and any warnings."""
        if not is_scheduled:  # a task has its own retry schedule
            self.system.get_health_tracker().require_reachable()
        async with self.lock:
            change = self._pending.get(self.view)
            if change is not None and self.find_configured_key(change) is None:
                await self._finish()  # the pending rotation was for other keys; the current key must still be rotated
                change = None
            if change is None:
                change = await self._start()
            try:
                await self._finish()
            except KeyNotPropagated:
                return change, [
                    f"{self.cloud} does not accept the new key yet; the rotation completes as soon as it does"
                ]
            return change, []

    async def resume(self) -> None:
        """Finish a pending rotation. Abandon it if the cloud does not list the new key, as that key was deleted."""
        async with self.lock:
            try:
                await self._finish()
            except KeyNotPropagated:
                change = self._pending.get(self.view)
                if change is None or await self.has_new_key(change):
                    raise
                await self._clear_pending_rotation(
                    change, RootKey.NEW, ORPHANED_KEY_DELETION_DELAY_SECONDS if self.overlap_seconds else 0.0
                )

    async def run_deletion(self, name: str) -> None:
        """Delete a key whose deletion was scheduled, unless an operator has configured that key since."""
        async with self.lock:
            change, key = self._deletions.get(self.view, name), RootKey(name.partition("-")[0])
            if change is not None and self.find_configured_key(change) is not key:
                await self.system.require_active()
                await self.delete_key(change, key)
            with self.view.transaction() as tx:
                self._deletions.put(tx, name, change, None)
            await tx.commit()

    async def delete_unneeded_keys(self) -> None:
        """Abandon a pending rotation, and run all scheduled deletions now. Log the keys that remain.

        Disabling a mount cancels its tasks, which would leave a key valid that the operator believes to be retired.
        """
        async with self.lock:
            if (pending := self._pending.get(self.view)) is not None:
                await self._clear_pending_rotation(
                    pending, self._select_unneeded_key(pending), ORPHANED_KEY_DELETION_DELAY_SECONDS
                )
        for name, change in self._deletions.all(self.view).items():
            try:
                await self.run_deletion(name)
            except RequestError as error:
                details = {"key": name.partition("-")[0], "rotation": repr(change), "error": str(error)}
                _log.error("cannot delete a root credential of a disabled mount", path=self._mount_path, **details)

    async def _start(self) -> Change:
        self._orphan_deletion_name = ""
        change = await self.create_key()
        with self.view.transaction() as tx:
            self._pending.put(tx, "", None, change)
            self.system.schedule(tx, TASK.name, "root", self.system.now() + RESUME_DELAY_SECONDS)
            if self._orphan_deletion_name:
                self._deletions.put(tx, self._orphan_deletion_name, None, None)
                self.system.schedule(tx, DELETION_TASK.name, self._orphan_deletion_name, 0)
        await tx.commit()
        return change

    async def _finish(self) -> None:
        """Resume the pending rotation, if any, from the step it has reached. Raises KeyNotPropagated."""
        change = self._pending.get(self.view)
        if change is None:
            return
        if self.find_configured_key(change) is RootKey.OLD:
            if not await self.is_new_key_accepted(change):
                raise KeyNotPropagated(f"{self.cloud} does not accept the new key yet")
            with self.view.transaction() as tx:
                self.configure_new_key(tx, change)
            await tx.commit()
        unneeded_key = self._select_unneeded_key(change)
        if not self.overlap_seconds:
            await self.system.require_active()
            await self.delete_key(change, unneeded_key)
        await self._clear_pending_rotation(change, unneeded_key, self.overlap_seconds)

    def _select_unneeded_key(self, change: Change) -> RootKey:
        """Return the key to delete: the old key if the new key is configured, and otherwise the new key."""
        return RootKey.OLD if self.find_configured_key(change) is RootKey.NEW else RootKey.NEW

    async def _clear_pending_rotation(self, change: Change, unneeded_key: RootKey, delay_seconds: float) -> None:
        """Delete the pending record. With a delay, also schedule the deletion of the unneeded key."""
        with self.view.transaction() as tx:
            if self._pending.get(tx) == change:
                self._pending.put(tx, "", change, None)
                self.system.schedule(tx, TASK.name, "root", 0)
                if delay_seconds:
                    self._schedule_deletion(tx, change, unneeded_key, delay_seconds)
        await tx.commit()

    def _schedule_deletion(self, tx: Transaction, change: Change, key: RootKey, delay_seconds: float) -> str:
        name = f"{key}-{uuid.uuid4()}"
        self._deletions.put(tx, name, None, change)
        self.system.schedule(tx, DELETION_TASK.name, name, self.system.now() + delay_seconds)
        return name


class RootRotationEngine(Protocol):
    """An engine or auth method that rotates its root credential."""

    @property
    def root_rotation(self) -> RootRotation[Any]:
        """Return the mount's rotation."""


async def tear_down(engine: RootRotationEngine) -> None:
    """Delete the keys that rotations have replaced or abandoned, because the mount is being disabled."""
    await engine.root_rotation.delete_unneeded_keys()


async def _resume_rotation(engine: RootRotationEngine, _name: str) -> None:
    await engine.root_rotation.resume()


async def _delete_key(engine: RootRotationEngine, name: str) -> None:
    await engine.root_rotation.run_deletion(name)


TASK: Final = TaskType("rotate-root", _resume_rotation)
DELETION_TASK: Final = TaskType("delete-root-key", _delete_key)
TASKS: Final = (TASK, DELETION_TASK)
