import pytest
from support.harness.tokens import TokenHarness


@pytest.fixture
async def harness():
    harness = await TokenHarness.open()
    yield harness
    await harness.close()
