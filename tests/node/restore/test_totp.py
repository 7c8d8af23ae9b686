"""A TOTP mount through a restore: keys and used codes stay as they are, and a deleted key returns."""

import pytest

pytestmark = pytest.mark.integration

NAMES = ("used", "deleted", "replaced", "later")


async def generate_keys(node, *names: str) -> None:
    for name in names:
        await node.write(f"totp/keys/{name}", generate=True, exported=False, issuer="i", account_name="a")


async def read_code(node, name: str) -> str:
    return (await node.read(f"totp/code/{name}"))["code"]


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_keys_and_used_codes_stay_and_a_deleted_key_returns(node, is_disabled):
    await node.write("sys/mounts/totp", type="totp")
    await generate_keys(node, "used", "deleted", "replaced")
    archive = await node.save()
    await generate_keys(node, "replaced", "later")
    codes = {name: await read_code(node, name) for name in NAMES}
    await node.write("totp/code/used", code=codes["used"])
    await node.delete("totp/keys/deleted")
    if is_disabled:
        await node.delete("sys/mounts/totp")
    await node.restore(archive)
    assert await node.read_report() == {
        "returned_with_credentials": ["totp/keys/deleted"],
        "kept": ["totp/keys/later"],
        "changed": ["totp/keys/replaced"],
    }
    assert {name: await read_code(node, name) for name in NAMES} == codes
    assert not await node.succeeds("update", "totp/code/used", code=codes["used"])
