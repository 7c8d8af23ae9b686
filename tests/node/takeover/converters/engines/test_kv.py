"""The conversion of KV mounts, from records."""

import hashlib

import pytest
from support.takeover.storage import SourceStorage, encode_protobuf, list_reasons, plan, taken_over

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


async def test_secret_is_converted_completely_or_reported_as_omitted(tmp_path):
    storage = SourceStorage()
    mount = mount_versioned(storage.namespace("team"))
    put_secret(mount, "large", [f'{{"a":"{"x" * 900_000}"}}'] * 10)
    put_secret(mount, "incomplete", ['{"a":1}', None])
    put_secret(mount, "restricted", ["{}"], {400: 1})
    put_secret(mount, "n" * 500, ["{}"])
    put_secret(mount, "invalid", ['{"a": s3cret'])
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("list", "team/kv/metadata")).data["keys"] == ["large"]
        assert (await node.request("read", "team/kv/data/large")).data["metadata"]["version"] == 10
    assert list(list_reasons(node.report)) == [
        f"team/kv/{n}" for n in ("incomplete", "invalid", "n" * 500, "restricted")
    ]
    assert node.report["records"] == {"total": 25, "carried": 13, "obsolete": 4, "omitted": 8}
    assert "s3cret" not in str(node.report)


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
