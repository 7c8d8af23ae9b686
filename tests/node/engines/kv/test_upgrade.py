"""Upgrade of a mount from KV version 1 to version 2."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.mounted import Mounted, build_mount

from strongroom_node.engines.kv import ENGINE, upgrade
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture(autouse=True)
def _stopped_clock(monkeypatch):
    """Keep a stall of the machine from ending an upgrade early."""
    monkeypatch.setattr(upgrade, "time", SimpleNamespace(monotonic=lambda: 0.0))


def remount_as_v2(v1):
    return Mounted(v1.store, ENGINE, build_mount("kv", options={"version": "2"}), v1.clock)


async def test_upgrade_to_kv_v2_converts_each_existing_secret_to_its_first_version(v1):
    await v1.request("update", "a", body=b'{"v":1.50,"ttl":"1h"}')
    await v1.request("update", "team/b", {"v": "2"})
    v2 = remount_as_v2(v1)
    data = await v2.body("read", "data/a")
    assert data["data"] == {"v": 1.5, "ttl": "1h"}
    assert data["metadata"]["version"] == 1
    metadata = await v2.body("read", "metadata/a")
    assert (metadata["current_version"], metadata["oldest_version"]) == (1, 1)
    assert await v2.body("list", "metadata/") == {"keys": ["a", "team/"]}
    assert (await v2.body("update", "data/a", {"data": {"v": 3}}))["version"] == 2
    assert v2.view.walk("unversioned/") == []


async def test_existence_check_finds_a_secret_that_is_not_upgraded_yet(v1):
    """A caller with only `create` must not be able to overwrite a secret with the first request after the upgrade."""
    await v1.request("update", "a", {"v": 1})
    v2 = remount_as_v2(v1)
    for path, operation in (
        ("data/a", "update"),
        ("metadata/a", "update"),
        ("data/b", "create"),
        ("data/a/", "create"),
    ):
        declaration, fields = v2.table.match(path, Operation.UPDATE)
        request = Request(Operation.UPDATE, f"kv/{path}", fields=fields)
        assert declaration.exists(v2.engine, request) == (operation == "update"), path


async def test_requests_are_rejected_until_the_upgrade_completes(v1, monkeypatch):
    monkeypatch.setattr(upgrade, "BATCH_SECRETS_MAX", 2)
    for number in range(7):
        await v1.request("update", f"s{number}", {"v": number})
    v2 = remount_as_v2(v1)
    with pytest.raises(BadRequest, match="Upgrading from non-versioned to versioned data"):
        await upgrade.finish_upgrade(v2.engine, timeout_seconds=-1)
    assert len(v2.view.walk("unversioned/")) == 7
    assert (await v2.body("read", "data/s6"))["data"] == {"v": 6}
    assert v2.engine.is_upgraded


async def test_concurrent_requests_do_not_disturb_the_upgrade(v1, monkeypatch):
    monkeypatch.setattr(upgrade, "BATCH_SECRETS_MAX", 3)
    for number in range(20):
        await v1.request("update", f"s{number}", {"v": number})
    v2 = remount_as_v2(v1)
    responses = await asyncio.gather(*(v2.body("read", f"data/s{number}") for number in range(20)))
    assert [response["data"]["v"] for response in responses] == list(range(20))
    assert len(v2.view.walk("versions/")) == 20


async def test_longest_kv_v1_path_is_still_valid_after_the_upgrade_to_v2(v1):
    room = 500 - len(v1.mount.storage_prefix) - len("unversioned/")
    path = "x" * room
    await v1.request("update", path, {"v": 1})
    v2 = remount_as_v2(v1)
    for _ in range(12):
        await v2.request("update", f"data/{path}", {"data": {"v": 2}})
    assert (await v2.body("read", f"data/{path}"))["metadata"]["version"] == 13


@pytest.mark.parametrize("version", ["3", "0", "two"])
def test_unknown_kv_version_is_rejected(version):
    with pytest.raises(BadRequest, match="version"):
        ENGINE.prepare(build_mount("kv", options={"version": version}))
