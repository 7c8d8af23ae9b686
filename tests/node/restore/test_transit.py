"""A restore destroys no transit key, and a deleted key or version decrypts nothing until an operator wants that."""

import pytest
from support.harness.clusters.restores import decode_data

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
async def mount(node):
    await node.write("sys/mounts/transit", type="transit")


async def encrypt(node, name="k") -> str:
    return decode_data(await node.write(f"transit/encrypt/{name}", plaintext="YQ=="))["ciphertext"]


async def decrypts(node, name: str, *ciphertexts: str) -> list[bool]:
    return [await node.succeeds("update", f"transit/decrypt/{name}", ciphertext=each) for each in ciphertexts]


async def delete_key(node) -> None:
    await node.write("transit/keys/k/config", deletion_allowed=True)
    await node.delete("transit/keys/k")
    await node.delete("sys/trash/keys/transit/keys/k")


async def test_later_keys_and_versions_stay_and_so_does_a_minimum_version(node):
    old = await encrypt(node)
    archive = await node.save()
    await node.write("transit/keys/k/rotate")
    await node.write("transit/keys/k/config", min_decryption_version=2)
    new, later = await encrypt(node), await encrypt(node, "later")
    await node.restore(archive)
    assert await node.read_report() == {"kept": ["transit/keys/later"], "changed": ["transit/keys/k"]}
    assert await decrypts(node, "k", old, new) + await decrypts(node, "later", later) == [False, True, True]


@pytest.mark.parametrize("change", ["deleted", "replaced", "trimmed"])
async def test_key_that_has_lost_a_version_returns_once_and_soft_deleted(node, change):
    old = await encrypt(node)
    archive = await node.save()
    if change == "trimmed":
        await node.write("transit/keys/k/rotate")
        await node.write("transit/keys/k/config", min_decryption_version=2, min_encryption_version=2)
        await node.write("transit/keys/k/trim", min_available_version=2)
    else:
        await delete_key(node)
    name = "k" if change == "deleted" else "k.restored"
    current = [] if change == "deleted" else [await encrypt(node)]
    await node.restore(archive)
    assert (await node.read_report())["returned_soft_deleted"] == [f"transit/keys/{name}"]
    await node.restore(archive)
    assert "returned_soft_deleted" not in await node.read_report()
    assert await decrypts(node, name, old) == [False]
    await node.write(f"transit/keys/{name}/soft-delete-restore")
    assert all(await decrypts(node, name, old) + await decrypts(node, "k", *current))


@pytest.mark.parametrize("is_in_use", [False, True])
async def test_later_snapshot_completes_the_key_that_an_earlier_one_returned(node, is_in_use):
    first = await encrypt(node)
    too_early = await node.save()
    await node.write("transit/keys/k/rotate")
    second = await encrypt(node)
    archive = await node.save()
    await delete_key(node)
    await node.restore(too_early)
    if is_in_use:
        await node.write("transit/keys/k/soft-delete-restore")
    await node.restore(archive)
    outcome = "returned_with_credentials" if is_in_use else "returned_soft_deleted"
    assert (await node.read_report())[outcome] == ["transit/keys/k"]
    assert await decrypts(node, "k", first, second) == [is_in_use] * 2


async def test_versions_of_two_histories_are_not_mixed(node):
    await encrypt(node)
    too_early = await node.save()
    await node.write("transit/keys/k/rotate")
    former = await encrypt(node)
    archive = await node.save()
    await delete_key(node)
    await node.restore(too_early)
    for path in ("soft-delete-restore", "rotate"):
        await node.write(f"transit/keys/k/{path}")
    current = await encrypt(node)
    await node.restore(archive)
    await node.write("transit/keys/k.restored/soft-delete-restore")
    assert await decrypts(node, "k", current) + await decrypts(node, "k.restored", former) == [True, True]


@pytest.mark.parametrize("is_raised_before", [False, True])
async def test_completed_key_has_the_higher_minimum_version_of_both_states(node, is_raised_before):
    first = await encrypt(node)
    await node.write("transit/keys/k/rotate")
    too_early = await node.save()
    await node.write("transit/keys/k/rotate")
    await node.write("transit/keys/k/config", min_decryption_version=2 if is_raised_before else 1)
    third = await encrypt(node)
    archive = await node.save()
    await delete_key(node)
    await node.restore(too_early)
    await node.write("transit/keys/k/soft-delete-restore")
    await node.write("transit/keys/k/config", min_decryption_version=1 if is_raised_before else 2)
    await node.restore(archive)
    assert await decrypts(node, "k", first, third) == [False, True]


@pytest.mark.parametrize("name", ["k", "k.restored"])
async def test_key_returns_from_the_trash_with_its_later_versions_and_minimum(node, name):
    first = await encrypt(node)
    archive = await node.save()
    await node.write("transit/keys/k/rotate")
    second = await encrypt(node)
    await node.write("transit/keys/k/config", min_decryption_version=2, deletion_allowed=True)
    await node.delete("transit/keys/k")
    if name != "k":
        await encrypt(node)
    await node.restore(archive)
    assert (await node.read_report())["returned_soft_deleted"] == [f"transit/keys/{name}"]
    await node.write(f"transit/keys/{name}/soft-delete-restore")
    assert await decrypts(node, name, first, second) == [False, True]
    assert (await node.read("sys/trash/entries"))["entries"] == []
