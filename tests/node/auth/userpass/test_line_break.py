"""A new password must not end in a line break."""

import bcrypt
import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        password_hash = bcrypt.hashpw(b"existing\n", bcrypt.gensalt(4)).decode()
        await node.request("update", "auth/userpass/users/ann", password_hash=password_hash)
        yield node


@pytest.mark.parametrize("path", ["new", "ann", "ann/password"])
@pytest.mark.parametrize("password", ["secret\n", "secret\r\n", "secret\r", "\n"])
async def test_new_password_that_ends_in_a_line_break_is_rejected(node, path, password):
    with pytest.raises(BadRequest, match="ends in a line break"):
        await node.request("update", f"auth/userpass/users/{path}", password=password)


@pytest.mark.integration
async def test_existing_password_that_ends_in_a_line_break_survives_an_update_and_a_rehash(node):
    await node.request("update", "auth/userpass/users/ann", token_policies="dev")
    response = await node.request("update", "auth/userpass/login/ann", "", password="existing\n")
    assert "dev" in response.auth.policies
