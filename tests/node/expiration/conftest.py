import pytest
from support.token_harness import TokenHarness


@pytest.fixture
async def harness():
    harness = await TokenHarness.open()
    yield harness
    await harness.close()
