"""Apply random operations to a node and its bucket, and compare every recovery with a model of the secrets.

1. If the status says `good`, its command recovers every write up to the time that it shows.
2. A recovery that returns less than was asked for, or another cluster's state, says so.
3. A write stays recoverable for one interval, unless objects are deleted.
4. Once the bucket works, the status becomes `good` without an operator. It has gaps only after a deletion.

The cluster cannot see a deletion, a clone or a clock step before its next check, so one follows each of them.
"""

import random
from contextlib import suppress
from dataclasses import dataclass

from support.harness.clusters.backups import COPY_METHODS, DAY, BackedUpNode, list_secrets, running_backed_up_node

from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_storage.seal.errors import SealError

OPERATIONS = (
    "fail_over", "rekey", "change_seal", "save", "restore", "copy", "wait", "step_clock", "break_bucket",
    "delete_objects",
)  # fmt: skip


@dataclass(frozen=True)
class Write:
    """The secrets after a write. `time` is the node's, and `true_time` that of a correct clock."""

    index: int
    time: float
    true_time: float
    secrets: frozenset[str]


class BackupModel:
    """Has a method for each of the `OPERATIONS`."""

    def __init__(self, node: BackedUpNode, generator: random.Random) -> None:
        self.node = node
        self.random = generator
        self.secrets: frozenset[str] = frozenset()
        self.writes: list[Write] = []
        self.retained: list[Write] = []
        self.saved: list[tuple[bytes, frozenset[str]]] = []
        self.clock_error = 0
        self.has_deleted = False

    async def write(self) -> None:
        name = str(len(self.writes))
        index = await self.node.write(name)
        self.secrets |= {name}
        self.writes.append(Write(index, self.node.clock(), self.node.clock() - self.clock_error, self.secrets))

    async def fail_over(self) -> None:
        self.node.clock.advance(30)
        await self.node.restart()

    async def rekey(self) -> None:
        await self.node.rekey()

    async def change_seal(self) -> None:
        await self.node.change_seal()
        self.saved.clear()
        await self.save()

    async def save(self) -> None:
        self.saved.append((await self.node.save(), self.secrets))

    async def restore(self) -> None:
        snapshot, self.secrets = self.random.choice(self.saved)
        await self.node.restore(snapshot)

    async def copy(self) -> None:
        method = self.random.choice(COPY_METHODS)
        async with self.node.running_copy(method, self.saved[-1][0]) as copy:
            if self.random.random() < 0.5:
                await self.write()
                await self.node.archive()
            await copy.write("copy")
            await copy.settle()
        if method == "clone":  # it shares the series, in which an index is now ambiguous
            self.retained.clear()
        else:
            await self.node.archive()
            await self.verify_honesty(self.secrets)
        await self.verify_status()

    async def wait(self) -> None:
        self.node.clock.advance(self.random.choice([DAY / 3, DAY]))

    async def step_clock(self) -> None:
        """Make the clock wrong, and correct it after one more operation."""
        self.clock_error = self.random.choice([30 * DAY, 600, -600, -30 * DAY])
        self.node.clock.advance(self.clock_error)
        await self.write()
        await self.random.choice([self.restore, self.rekey, self.write])()
        await self.random.choice([self.node.check, self.node.archive, self.verify])()
        self.node.clock.advance(-self.clock_error)
        self.clock_error = 0

    async def break_bucket(self) -> None:
        fault = self.random.choice(["is_down", "is_full", "loses_responses"])
        setattr(self.node.bucket, fault, True)
        await self.node.settle(self.random.choice([60, DAY]))
        await self.write()
        await self.random.choice([self.fail_over, self.write])()
        await self.verify_status()
        setattr(self.node.bucket, fault, False)
        self.node.clock.advance(300)

    async def delete_objects(self) -> None:
        await self.node.settle(4000)  # earlier repairs no longer delay the next
        names = self.node.list_objects(self.random.choice(["", ".snap", ".seg", ".keys"]))
        names = [name for name in self.node.bucket.objects if name in names]  # in order of upload, without random IDs
        for name in self.random.choice([names, names[-1:], [self.random.choice(names)]]):
            del self.node.bucket.objects[name]
        self.has_deleted = True
        self.retained.clear()
        await self.verify_status()

    async def verify_status(self) -> None:
        status = await self.node.check()
        if status["recovery_result"] == "good":
            pending = {
                str(number) for number, write in enumerate(self.writes) if write.index > status["archived_index"]
            }
            try:
                secrets = list_secrets(await self.node.recover_as_shown())
            except (ArchiveError, SealError) as error:
                raise AssertionError(f"invariant 1: {error}") from error
            assert self.secrets - pending <= secrets <= self.secrets, "invariant 1"

    async def verify(self) -> None:
        earlier = self.writes[-3:]
        await self.node.settle()
        await self.write()
        status = await self.node.settle()
        assert status["recovery_result"] == "good", f"invariant 4: {status}"
        assert self.has_deleted or not status["gaps"], f"invariant 4: {status}"
        assert status["archived_index"] >= self.writes[-1].index, "invariant 4"
        await self.verify_status()
        await self.verify_honesty(self.secrets)
        for write in (self.writes[-1], self.random.choice(earlier)):
            if write.time == write.true_time:
                await self.verify_honesty(write.secrets, backup_name=status["backup_name"], time=write.time)
        await self.verify_retention(status["backup_name"])

    async def verify_honesty(self, expected: frozenset[str], **target) -> None:
        with suppress(ArchiveError, SealError):
            recovery = await self.node.recover(**target)
            secrets = list_secrets(recovery)
            details = f"missing {set(expected - secrets)}, extra {secrets - expected}, {target}"
            assert secrets == expected or any(recovery.warnings), f"invariant 2: {details}"

    async def verify_retention(self, backup_name: str) -> None:
        latest = self.writes[-1]
        self.retained = [write for write in (*self.retained, latest) if latest.true_time - write.true_time < DAY - 1200]
        try:
            secrets = list_secrets(await self.node.recover(backup_name, index=self.retained[0].index))
        except ArchiveError as error:
            raise AssertionError(f"invariant 3: {error}") from error
        assert secrets == self.retained[0].secrets, "invariant 3"


async def run_backup_model(folder, seed: int, steps: int) -> None:
    """Run one random history. A failure names the seed and the operations."""
    generator = random.Random(seed)
    operations = []
    async with running_backed_up_node(folder) as node:
        model = BackupModel(node, generator)
        await model.save()
        try:
            for _ in range(steps):
                operations.append(generator.choice(OPERATIONS))
                await model.write()
                await getattr(model, operations[-1])()
                await model.verify()
        except Exception as error:
            error.add_note(f"seed {seed}: {' '.join(operations)}")
            raise
