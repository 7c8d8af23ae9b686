"""`alias_metadata` of a role becomes custom metadata of the caller's alias."""

import pytest
from support.harness.node import running_node


@pytest.mark.integration
async def test_a_login_merges_alias_metadata_into_the_custom_metadata():
    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")

        async def log_in(alias_metadata):
            await node.request("update", "auth/userpass/users/ann", password="pw", alias_metadata=alias_metadata)
            assert (await node.request("read", "auth/userpass/users/ann")).data["alias_metadata"] == alias_metadata
            entity_id = (await node.request("update", "auth/userpass/login/ann", "", password="pw")).auth.entity_id
            return (await node.request("read", f"identity/entity/id/{entity_id}")).data["aliases"][0]

        alias = await log_in({"team": "shop"})
        assert alias["custom_metadata"] == {"team": "shop"}
        await node.request("update", f"identity/entity-alias/id/{alias['id']}", custom_metadata={"site": "a"})
        assert (await log_in({"team": "blog"}))["custom_metadata"] == {"site": "a", "team": "blog"}
        assert (await log_in({}))["custom_metadata"] == {"site": "a", "team": "blog"}
