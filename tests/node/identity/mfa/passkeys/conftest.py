"""A node with a passkey method. Ann has enrolled a passkey, and Bob has not."""

import pytest
from support.harness.node import running_node
from support.samples.passkeys import RelyingParty


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def party(node):
    return await RelyingParty(node).set_up()


@pytest.fixture
async def bob(party):
    return await party.add_person("bob")


@pytest.fixture
async def ann(party):
    person = await party.add_person("ann")
    person.passkey_id = await person.enroll_by_invitation()
    return person
