"""`entropy_source` of a password policy has no effect, but is read back, so that Terraform's plan is empty."""

from support.harness.node import running_node

PATH = "sys/policies/password/a"
POLICY = 'length = 20\nrule "charset" {\n  charset = "abc"\n}\n'


async def test_password_policy_stores_entropy_source_and_a_write_without_it_clears_it():
    async with running_node() as node:
        assert await node.request("update", PATH, policy=POLICY, entropy_source="platform") is None
        response = await node.request("update", PATH, policy=POLICY, entropy_source="seal")
        assert response.warnings[0].startswith("entropy_source has no effect")
        assert (await node.request("read", PATH)).data == {"policy": POLICY, "entropy_source": "seal"}
        await node.request("update", PATH, policy=POLICY)
        assert (await node.request("read", PATH)).data == {"policy": POLICY}
