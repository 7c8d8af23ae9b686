"""Fixtures for brokers that run in the test's process."""

import pytest
from support.broker.bench import running_bench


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
