"""A barrier with a pausable log, so that tests decide when writes are applied."""

from collections.abc import Awaitable, Callable, Sequence

import pytest

from strongroom_cluster.command import encode_write
from strongroom_cluster.fsm import StateMachine
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.root_key_transfer import NEW_ROOT_KEY_STORAGE_KEY, encrypt_successor_key
from strongroom_storage.entry import FLAGS_BARRIER
from strongroom_storage.errors import CommitUnknown, LogFailed, NotActive
from strongroom_storage.log import Operation
from strongroom_storage.write_future import WriteFuture

ROOT_KEY = bytes(range(32))


class HeldLog:
    """A `WriteLog` that applies writes on `release`, or immediately while `is_held` is false."""

    def __init__(self, machine: StateMachine) -> None:
        self.machine = machine
        self.is_active = True
        self.is_held = False
        self.failure: Exception | None = None
        self.queue: list[tuple[Sequence[Operation], WriteFuture]] = []

    def admit(self) -> None:
        if self.failure:
            raise LogFailed("failed")
        if not self.is_active:
            raise NotActive("standby")

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        committed = WriteFuture()
        self.queue.append((operations, committed))
        if not self.is_held:
            self.release()
        return committed

    def release(self, count: int | None = None) -> None:
        """Apply the oldest `count` transactions, all by default."""
        batch, self.queue = self.queue[:count], self.queue[len(self.queue) if count is None else count :]
        for operations, committed in batch:
            index = self.machine.applied_index + 1
            self.machine.apply(index, 1, encode_write(operations))
            committed.resolve(index)

    def fail(self) -> None:
        self.failure = CommitUnknown("disk gone")
        for _, committed in self.queue:
            committed.fail(self.failure)
        self.queue = []


class Vault:
    """A barrier together with its backend, log and clock."""

    def __init__(self) -> None:
        self.backend = InmemBackend()
        self.log = HeldLog(StateMachine(self.backend))
        self.now = 1_700_000_000.0
        self.has_older_nodes = False
        self.barrier = Barrier(self.backend, self.log, lambda: self.now, lambda _format: not self.has_older_nodes)

    async def rekey_in_format_1(self, root_key: bytes) -> None:
        """Rekey, and also store the new root key under the previous key terms."""
        record = bytes([FLAGS_BARRIER]) + encrypt_successor_key(self.barrier.keys.ciphers_by_term, root_key)
        await self.barrier.keyring.rekey(root_key)
        await self.log.submit([(NEW_ROOT_KEY_STORAGE_KEY, record)])

    async def put(self, path: str, value: bytes) -> int:
        """Write one value and return the index of the change."""
        with self.barrier.root_view.transaction() as tx:
            tx.put(path, value)
        return await tx.commit()

    def records(self) -> dict[bytes, bytes]:
        """Return all stored records."""
        return dict(self.backend.open_read_view().items())

    def replace_records(self, records: dict[bytes, bytes]) -> None:
        """Replace the store's content without notifying the barrier."""
        self.backend.apply([*((key, None) for key in self.records()), *records.items()])


async def create_unsealed_vault() -> Vault:
    vault = Vault()
    await vault.barrier.keyring.initialize(ROOT_KEY)
    vault.barrier.unseal(ROOT_KEY)
    return vault


@pytest.fixture
def sealed() -> Vault:
    return Vault()


@pytest.fixture
async def vault() -> Vault:
    return await create_unsealed_vault()


@pytest.fixture(scope="session")
def create_vault() -> Callable[[], Awaitable[Vault]]:
    """Return a factory for property tests that need a fresh vault for each example."""
    return create_unsealed_vault
