"""The last read of a secret is retained for as long as the secret exists."""

from types import SimpleNamespace

from support.harness.node import running_node

from strongroom_node.usage.last_reads import OVERFLOW_PLACEHOLDER, KVSecretRef, LastReads
from strongroom_node.usage.rollup import DAY, RETENTION_SECONDS
from strongroom_node.usage.totals import PathKind


def build_counter(path, time, *, operation="read", is_allowed=True, kind=PathKind.EXACT):
    key = SimpleNamespace(path=path, operation=operation, is_allowed=is_allowed, kind=kind)
    return key, SimpleNamespace(last_time=time)


def create_last_reads(view, existing, now):
    secrets = SimpleNamespace(
        resolve_secret=lambda path: KVSecretRef("kv", path), exists=lambda secret: secret.name in existing
    )
    return LastReads(view, secrets, lambda: now)


def test_last_read_time_ignores_writes_and_denied_reads():
    counters = [
        build_counter("read", DAY),
        build_counter("denied", DAY, is_allowed=False),
        build_counter("written", DAY, operation="update"),
    ]
    assert list(create_last_reads(None, (), 0).iter_reads(counters)) == [(KVSecretRef("kv", "read"), DAY)]


async def test_pruning_deletes_only_old_last_read_times_of_deleted_secrets():
    times = {"existing": DAY, "deleted": DAY, "recently deleted": DAY + 1}
    existing = set(times)
    async with running_node() as node:
        last_reads = create_last_reads(node.core.components.scope.view("reads/"), existing, DAY + 1 + RETENTION_SECONDS)
        counters = [build_counter(name, time) for name, time in times.items()]
        await last_reads.record([*counters, build_counter("", DAY, kind=PathKind.OVERFLOW)])
        existing -= {"deleted", "recently deleted"}
        await last_reads.prune()
        assert [last_reads.get(KVSecretRef("kv", name)) for name in times] == [DAY, 0, DAY + 1]
        assert last_reads.get(OVERFLOW_PLACEHOLDER) == DAY
