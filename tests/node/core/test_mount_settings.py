"""`sys/mounts` and `sys/auth` return what was written, in the shape that Vault 2.0.1 returns."""


async def test_an_auth_method_is_readable_below_sys_mounts_without_sudo(node):
    await node.ask("update", "sys/auth/approle", type="approle")
    await node.policy("reader", 'path "sys/mounts/*" { capabilities = ["read"] }')
    response = await node.ask("read", "sys/mounts/auth/approle", await node.token("reader"))
    assert response.data == (await node.ask("read", "sys/auth/approle")).data


async def test_a_missing_auth_method_gets_the_error_that_terraform_matches(node):
    error = await node.refusal("read", "sys/mounts/auth/approle")
    assert error.messages == ("No secret engine mount at auth/approle/",)
