"""An import chooses its IDs, so it must not take over an ID that already grants access."""

import pytest
from support.harness.node import running_node

FIRST = "11111111-1111-4111-8111-111111111111"
SECOND = "22222222-2222-4222-8222-222222222222"


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def test_id_of_a_merged_entity_cannot_be_imported_again(node):
    for entity_id in (FIRST, SECOND):
        await node.request("update", f"sys/import/entity/{entity_id}", name=entity_id)
    await node.request("update", "identity/entity/merge", from_entity_ids=[FIRST], to_entity_id=SECOND)
    assert "merged into another" in str(await node.expect_error("update", f"sys/import/entity/{FIRST}", name="new"))


async def test_import_cannot_change_the_type_of_a_group(node):
    await node.request("update", f"sys/import/group/{FIRST}", name="ops")
    error = await node.expect_error("update", f"sys/import/group/{FIRST}", name="ops", type="external")
    assert "type cannot be changed" in str(error)
