"""Each release's data directory and snapshot open with the same contents, and the latest one's interfaces remain.

`tests/vectors/make_release.py` recorded them with the release's own code.
"""

import base64
import json
import tarfile
import time
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
import pytest
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.log_archive import AUTO, SCHEDULE, read_state, recover, use_object_store
from support.harness.polling import wait_until
from support.harness.raft_node import Body, RaftNode, running_raft_node
from support.samples.seal_sets import create_static_seals
from support.samples.stored import has_all, replace_changed_defaults
from support.suites.interfaces import list_local_interfaces, list_routes, parse_interfaces

from strongroom_cluster.formats import PREVIOUS_FORMAT
from strongroom_node.core.ceremonies.stored_keys import StoredKeys

RELEASES = sorted(
    Path(__file__).parents[1].joinpath("vectors/releases").iterdir(), key=lambda path: [*map(int, path.name.split("."))]
)

pytestmark = pytest.mark.integration


@pytest.fixture(params=RELEASES, ids=lambda path: path.name)
def release(request):
    return request.param


@pytest.fixture
def recording(release):
    return json.loads((release / "responses.json").read_text())


def create_clock(recording):
    """Return a clock that resumes at the time of the recording, when none of its tokens and leases had expired."""
    offset = recording["time"] + 1 - time.monotonic()
    return lambda: time.monotonic() + offset


async def unseal(node, recording):
    (node.share,) = recording["shares"]
    node.token = recording["token"]
    await node.unseal()


@asynccontextmanager
async def open_data_directory(release, recording, directory):
    with tarfile.open(release / "data.tar.xz") as archive:
        archive.extractall(directory)
    node = RaftNode(directory / "data", now=create_clock(recording), api_addr=recording["address"], node_id="one")
    await node.core.start()
    try:
        await unseal(node, recording)
        assert node.store.local_repair_count == 0
        assert await node.store.checker.check() == ((), True)
        yield node
    finally:
        await node.core.stop()


async def request_json(node, path, body=None):
    path, _, query = path.partition("?")
    operation = "list" if query == "list=true" else "read" if body is None else "update"
    response = await node.request(operation, path, body=body or {})
    return json.loads(msgspec.json.encode(response.data) if response.raw is None else response.raw.body)


async def assert_contents_are_unchanged(node, recording):
    differences = []
    for read in replace_changed_defaults(recording["reads"]):
        data = await request_json(node, read["path"], read["body"])
        if not has_all(data, read["data"]):
            differences.append((read["path"], read["data"], data))
    assert differences == []
    ca = next(read["data"] for read in recording["reads"] if read["path"] == "ssh/config/ca")
    (issuer,) = (await request_json(node, "ssh/issuers?list=true"))["key_info"].values()
    assert issuer == {"is_default": True, "issuer_name": "", "public_key": ca["public_key"]}
    for path, credentials in {
        "auth/userpass/login/ann": {"password": "pw-ann-1"},
        "auth/approle/login": {"role_id": "web-role-id", "secret_id": "web-secret-id"},
    }.items():
        assert "team" in (await node.request("update", path, token="", body=credentials)).auth.policies


def find_missing_interfaces(release, current):
    released = parse_interfaces((release / "interfaces.txt").read_text())
    return {
        name: members - current.get(name, set())
        for name, members in released.items()
        if name not in current or not members <= current[name]
    }


async def test_data_directory_of_a_release_opens_unchanged(release, recording, tmp_path):
    async with open_data_directory(release, recording, tmp_path) as node:
        await assert_contents_are_unchanged(node, recording)


@pytest.mark.parametrize("release", RELEASES[-1:], ids=["latest"])
async def test_interfaces_of_the_latest_release_still_exist(release, recording, tmp_path):
    async with open_data_directory(release, recording, tmp_path) as node:
        routes = list_routes(await request_json(node, "sys/internal/specs/openapi"))  # of the release's mounts
    assert find_missing_interfaces(release, routes | list_local_interfaces()) == {}


async def test_data_directory_of_a_release_gains_a_log_archive_while_it_runs(release, recording, tmp_path):
    async with open_data_directory(release, recording, tmp_path) as node:
        bucket, barrier = MemoryObjectStore(), node.store.barrier
        use_object_store(node, bucket, is_manual=False)
        await wait_until(lambda: barrier.is_format_readable(PREVIOUS_FORMAT))
        await node.request("update", f"{AUTO}/config/continuous", **SCHEDULE)
        await wait_until(lambda: node.cluster.snapshot_services.log_archives.get_status("continuous").archived_index)
        await node.put("later", "value")
        index, state = node.store.applied_index, read_state(node.store.backend)
        await node.cluster.snapshot_services.log_archives.archive("continuous")
    unseal_key = base64.b64decode(node.share)
    recovery = await recover(bucket, lambda get: StoredKeys(get).unwrap_with_shares(unseal_key), index=index)
    assert recovery.state == state
    assert recovery.decrypt()


async def test_cluster_of_a_release_gains_several_seals_without_being_sealed(release, recording, tmp_path):
    async with open_data_directory(release, recording, tmp_path) as node:
        await wait_until(lambda: node.store.barrier.is_format_readable(PREVIOUS_FORMAT))
        for names in (["main"], ["main", "other"]):
            node.core.seal_manager.stage_seal(create_static_seals(*names))
            nonce = (await request_json(node, "sys/seal-change/init", {}))["nonce"]
            await request_json(node, "sys/seal-change/update", {"key": node.share, "nonce": nonce})
        root_key = await node.core.seal_manager.key_store.stored.unwrap_with_seal(create_static_seals("other"))
        assert node.store.barrier.keys.is_root_key(root_key)


async def test_snapshot_restores_unchanged_into_a_new_cluster(release, recording, tmp_path):
    async with running_raft_node(tmp_path, now=create_clock(recording), api_addr=recording["address"]) as node:
        snapshot = Body((release / "state.snap").read_bytes())
        await node.request("update", "sys/storage/raft/snapshot-force", upload=snapshot)
        await wait_until(lambda: node.core.seal_manager.is_sealed)
        await unseal(node, recording)
        await assert_contents_are_unchanged(node, recording)


async def test_snapshot_restores_on_its_own_cluster_and_keeps_the_later_credentials(release, recording, tmp_path):
    async with open_data_directory(release, recording, tmp_path) as node:
        token = (await node.request("update", "auth/token/create", policies=["default"])).auth.client_token
        await node.request("update", "sys/storage/raft/snapshot", upload=Body((release / "state.snap").read_bytes()))
        assert not node.core.components.takeover_hold.is_on_hold()
        await node.request("read", "auth/token/lookup-self", token=token)
        await node.request("update", "auth/token/revoke", body={"token": token})
        await assert_contents_are_unchanged(node, recording)
