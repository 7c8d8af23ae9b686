"""Fixtures for brokers that run in the test's process."""

import pytest
from support.broker.bench import running_bench
from support.broker.issuer import READ_SOURCE, REVOKE_LEASES, mount_issuer
from support.harness.clocks import ManualClock


@pytest.fixture
async def bench(tmp_path, monkeypatch):
    async with running_bench(tmp_path, monkeypatch) as bench:
        yield bench


@pytest.fixture
async def local(bench):
    return await bench.start_local()


@pytest.fixture
async def shared(bench):
    return await bench.start_shared()


@pytest.fixture
async def issuer(bench):
    """An engine that the bench's reader may use. Brokers get a manual clock."""
    bench.reader_token = await bench.create_token(f"{READ_SOURCE}\n{REVOKE_LEASES}")
    bench.clock = ManualClock()
    return await mount_issuer(bench.node)
