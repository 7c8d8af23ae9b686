"""Fixtures for brokers that run in the test's process."""

import pytest
from support.broker.bench import running_bench
from support.broker.issuer import mount_issuer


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
    return await mount_issuer(bench)
