"""The conversion of KV mounts, from records."""

import hashlib

import pytest
from support.takeover.storage import SourceStorage, encode_protobuf, list_reasons, plan, taken_over

from strongroom_node.engines.kv.expiry import emit_expiries
from strongroom_node.takeover.errors import TakeoverFailed

pytestmark = pytest.mark.integration


def mount_versioned(namespace, path="kv/"):
    mount = namespace.mount(path, "kv", options={"version": "2"})
    mount.put("b/salt", b"salt")
    return mount


def put_secret(mount, name, bodies, fields=()):
    versions = [{1: number, 2: {1: {1: 1000 + number}}} for number in range(1, len(bodies) + 1)]
    mount.put(
        f"b/metadata/{name.encode().hex()}", encode_protobuf({1: name, 2: versions, 3: len(bodies), **dict(fields)})
    )
    for number, body in enumerate(bodies, 1):
        digest = hashlib.sha256(f"salt{name}|{number}".encode()).hexdigest()
        if body is not None:
            mount.put(f"b/versions/{digest[:3]}/{digest[3:]}", encode_protobuf({1: body}))


@pytest.mark.smoke
async def test_secret_is_converted_completely_or_reported_as_omitted(tmp_path):
    storage = SourceStorage()
    mount = mount_versioned(storage.namespace("team"))
    put_secret(mount, "large", [f'{{"a":"{"x" * 900_000}"}}'] * 10)
    put_secret(mount, "gap", ['{"a":1}'], {3: 5})
    put_secret(mount, "restricted", ["{}"], {400: 1})
    put_secret(mount, "n" * 500, ["{}"])
    put_secret(mount, "invalid", ['{"a": s3cret'])
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("list", "team/kv/metadata")).data["keys"] == ["large"]
        assert (await node.request("read", "team/kv/data/large")).data["metadata"]["version"] == 10
    assert list(list_reasons(node.report)) == [f"team/kv/{n}" for n in ("gap", "invalid", "n" * 500, "restricted")]
    assert node.report["records"] == {"total": 25, "carried": 13, "obsolete": 4, "omitted": 8}
    assert "s3cret" not in str(node.report)
    command = "vault write team/kv/metadata/restricted metadata_cas_required=false"
    assert list_reasons(node.report)["team/kv/restricted"].endswith(command)


async def test_settings_that_a_new_write_could_not_have_are_carried(tmp_path):
    storage = SourceStorage()
    mount = mount_versioned(storage)
    mount.put("b/config", encode_protobuf({1: 99999}))
    put_secret(mount, "unlimited", ["{}"], {7: 2**32 - 1, 10: [{1: f"k{n}", 2: "v"} for n in range(65)]})
    put_secret(mount, "incomplete", ['{"a":1}', None])
    storage.mount("leased/", "kv", options={"leased_passthrough": "true"}).put("a", {"b": 1})
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "kv/config")).data["max_versions"] == 10_000
        metadata = (await node.request("read", "kv/metadata/unlimited")).data
        assert (metadata["max_versions"], len(metadata["custom_metadata"])) == (10_000, 65)
        versions = (await node.request("read", "kv/metadata/incomplete")).data["versions"]
        assert [version["destroyed"] for version in versions.values()] == [False, True]
    assert list_reasons(node.report) == {}
    assert list_reasons(node.report, "changed").keys() >= {"kv/config", "kv/unlimited", "kv/incomplete", "leased/"}


async def test_mount_with_an_unknown_setting_is_omitted_with_a_single_report_entry(tmp_path):
    storage = SourceStorage()
    mount = mount_versioned(storage)
    mount.put("b/config", encode_protobuf({400: 1}))
    put_secret(mount, "a", ["{}"])
    storage.mount("tuned/", "kv", config={"unknown": 1}).put("a", {})
    async with taken_over(storage, tmp_path) as node:
        assert not {"kv/", "tuned/"} & (await node.request("read", "sys/mounts")).data.keys()
    assert (list(list_reasons(node.report)), node.report["records"]["omitted"]) == (["kv/", "tuned/"], 5)


def test_unfinished_upgrade_is_rejected(tmp_path):
    storage = SourceStorage()
    mount_versioned(storage).put("b/upgrading", b"")
    with pytest.raises(TakeoverFailed, match="unfinished"):
        plan(storage, tmp_path)


async def test_carried_version_that_expires_later_is_indexed_for_its_event(tmp_path):
    storage = SourceStorage()
    mount = mount_versioned(storage)
    for name, seconds in (("later", 1 << 33), ("deleted", 1001)):
        put_secret(mount, name, ["{}"], {2: [{1: 1, 2: {1: {1: 1000}, 2: {1: seconds}}}]})
    async with taken_over(storage, tmp_path) as node:
        engine = node.core.components.router.find("kv/").engine
        assert await emit_expiries(engine) == 1 << 33
