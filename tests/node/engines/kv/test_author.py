"""Authors of versions, through a whole node."""

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import ACTOR_CHARACTERS_MAX, Author
from strongroom_node.engines.kv.record import AUTHORS_MAX, VERSIONS_MAX, Config, SecretMetadata
from strongroom_storage.entry import VALUE_BYTES_MAX

NOW = 1_700_000_000_000_000
# As Vault 2.0.1 reports the root token of its dev server.
ROOT = {"actor": "token", "client_id": "0DHqvq2D77kL2/JTPSZkTMJbkFVmUu0TzMi0jiXcFy8="}


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/mounts/kv", type="kv-v2")
        await running.request("update", "kv/data/a", data={"x": 1})
        yield running


async def read_metadata(node):
    return (await node.request("read", "kv/metadata/a")).data


async def test_version_records_its_creator_and_deleter(node):
    await node.policy("kv", 'path "kv/*" { capabilities = ["update", "patch", "delete"] }')
    await node.request("update", "auth/token/roles/people", allowed_entity_aliases="ann")
    login = await node.request(
        "update", "auth/token/create/people", policies=["kv"], entity_alias="ann", display_name="ann"
    )
    token, entity_id = login.auth.client_token, login.auth.entity_id
    ann = {"actor": "token-ann", "entity_id": entity_id, "client_id": entity_id}
    await node.request("patch", "kv/data/a", token, data={"y": 2})
    await node.request("delete", "kv/data/a")
    metadata = await read_metadata(node)
    assert {
        number: (version["created_by"], version["deleted_by"]) for number, version in metadata["versions"].items()
    } == {
        "1": (ROOT | {"operation": "create"}, None),
        "2": (ann | {"operation": "patch"}, ROOT | {"operation": "delete"}),
    }
    assert metadata["last_updated_by"] == ROOT | {"operation": "delete"}

    await node.request("update", "kv/undelete/a", token, versions=[2])
    await node.request("update", "kv/metadata/a", max_versions=5)
    await node.request("update", "kv/destroy/a", versions=[1])
    metadata = await read_metadata(node)
    assert metadata["versions"]["2"]["deleted_by"] is None
    assert metadata["last_updated_by"] == ann | {"operation": "undelete"}


class ReleasedVersion(msgspec.Struct, array_like=True):
    created: int
    deleted: int = 0
    destroyed: bool = False


class ReleasedSecret(msgspec.Struct, array_like=True):
    id: str
    created: int
    updated: int
    current: int = 0
    oldest: int = 0
    versions: tuple[ReleasedVersion, ...] = ()
    max_versions: int = 0
    cas_required: bool = False
    delete_after: int = 0
    custom: dict[str, str] | None = None


def test_record_rewritten_by_an_earlier_release_loses_its_authors_instead_of_reporting_wrong_ones():
    secret, _ = record.add_version(Config(), SecretMetadata("id", NOW, NOW), NOW, Author("ann", "create"))
    released = msgspec.msgpack.decode(record.encode(secret), type=ReleasedSecret)
    secret, _ = record.add_version(
        Config(), record.decode_secret(record.encode(released)), NOW, Author("bob", "update")
    )
    versions = secret.describe()["versions"]
    assert (versions["1"]["created_by"], versions["2"]["created_by"]["actor"]) == (None, "bob")


def test_authors_are_deduplicated_and_pruned_with_their_versions():
    secret = SecretMetadata("id", NOW, NOW)
    for number in range(200):
        secret, _ = record.add_version(Config(), secret, NOW, Author(f"user-{number // 5}", "update"))
    assert len(secret.authors) <= 3
    assert [version["created_by"]["actor"] for version in secret.describe()["versions"].values()] == [
        *["user-38"] * 5,
        *["user-39"] * 5,
    ]


@pytest.mark.integration
def test_largest_metadata_record_fits_the_storage_value_size_limit_and_drops_only_its_oldest_authors():
    config = Config(max_versions=VERSIONS_MAX)
    custom = {f"{number:0128}": "x" * 512 for number in range(64)}
    old_versions = (record.SecretVersion(NOW, NOW, True, 1 << 30, 1 << 30),) * VERSIONS_MAX
    secret = SecretMetadata("id", NOW, NOW, VERSIONS_MAX, versions=old_versions, custom_metadata=custom)
    tail = SecretMetadata("id", NOW, NOW)
    for number in range(AUTHORS_MAX + 2):
        author = Author("\U0001f511" * ACTOR_CHARACTERS_MAX, "undelete", client_id=f"{number:044}")
        tail, _ = record.add_version(config, tail, NOW, author)
    assert len(record.encode(msgspec.structs.replace(secret, authors=tail.authors))) < VALUE_BYTES_MAX
    authors = [version["created_by"] for version in tail.describe()["versions"].values()]
    assert authors[:2] == [None, None]
    assert [int(version["client_id"]) for version in authors[2:]] == list(range(2, AUTHORS_MAX + 2))
