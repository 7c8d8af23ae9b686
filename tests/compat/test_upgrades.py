"""Which releases a cluster can be upgraded from: any while all nodes are stopped, and the previous one while they run."""

import asyncio
from contextlib import contextmanager, suppress

import pytest
from drills import load
from support.harness.clusters.cluster import PATIENT, Cluster, NoResponse, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.sites import running_sites
from support.harness.clusters.upgrades import upgrade_stopped
from support.servers.released import RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, ServerDidNotStart

from strongroom_cluster.formats import PREVIOUS_FORMAT, PREVIOUS_RELEASE

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

EACH_STORAGE = pytest.mark.parametrize("storage", ["raft", "postgresql"])
OLD_FORMAT = 7
"""The storage format of 0.8.0."""
SECRET_COUNT = 20
PLAINTEXT = "c2VjcmV0"


def unpack_release(directory, version):
    (directory / "release").mkdir()
    try:
        return unpack(directory / "release", RELEASE_COMMITS[version])
    except ReleaseMissing as error:
        pytest.skip(str(error))


@contextmanager
def running_release(directory, version, storage):
    binary = unpack_release(directory, version)
    options = {"binary": binary, "environment": PATIENT | {"VAULT_WORKERS": "0"}}
    with running_storage(storage) as stanza, running_cluster(directory, storage=stanza, **options) as cluster:
        yield cluster


class Contents:
    """Secrets, a key, a user and two tokens, one of which is revoked."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._post("sys/mounts/app", type="kv", options={"version": "2"})
        for number in range(SECRET_COUNT):
            self._post(f"app/data/{number}", data={"number": number})
        self._post("sys/mounts/transit", type="transit")
        self._post("transit/keys/app")
        self._ciphertext = self._post("transit/encrypt/app", plaintext=PLAINTEXT).data["ciphertext"]
        self._post("sys/policies/acl/app", policy='path "app/*" { capabilities = ["read"] }')
        self._post("sys/auth/userpass", type="userpass")
        self._post("auth/userpass/users/ann", password="pw", token_policies="app")
        self._auth = self._log_in()
        self._revoked_token = self._log_in()["client_token"]
        self._post("auth/token/revoke", token=self._revoked_token)

    def assert_served_by(self, node):
        token = self._auth["client_token"]
        for number in range(SECRET_COUNT):
            assert node.request("GET", f"app/data/{number}", token=token).data["data"] == {"number": number}
        assert node.request("GET", "app/data/0", token=self._revoked_token).status == 403
        decrypted = self._cluster.root(node, "POST", "transit/decrypt/app", {"ciphertext": self._ciphertext})
        assert decrypted.data["plaintext"] == PLAINTEXT
        assert self._log_in()["entity_id"] == self._auth["entity_id"]

    def _post(self, path, /, **body):
        return self._cluster.root(self._cluster.leader(), "POST", path, body)

    def _log_in(self):
        return self._post("auth/userpass/login/ann", password="pw").body["auth"]


def read_format(cluster):
    return cluster.root(cluster.leader(), "GET", "sys/ha-status").body["storage_format"]


def accepts_write(cluster, node, path):
    with suppress(NoResponse):
        return node.request("PUT", path, {"value": 1}, cluster.token).status == 204
    return False


def roll(cluster, binary):
    """Restart the standbys and then the active node, each once the one before it has rejoined."""

    def are_safe_to_stop():
        reply = cluster.leader().request("GET", "sys/ha-status", token=cluster.token)
        return reply.status == 200 and [each["safe_to_stop"] for each in reply.body["nodes"]] == [True] * 3

    cluster.binary = binary
    for node in (*cluster.standbys(), cluster.leader()):
        assert cluster.stop(node) == 0
        cluster.start(node)
        cluster.unseal(node)
        cluster.wait(are_safe_to_stop, f"{node.name} has rejoined")


@pytest.mark.parametrize("first_count", [3, 2])
@pytest.mark.parametrize(("version", "storage"), [("0.1.0", "raft"), ("0.2.0", "postgresql")])
def test_stopped_nodes_of_the_first_release_start_and_lose_nothing(tmp_path, version, storage, first_count):
    with running_release(tmp_path, version, storage) as cluster:
        contents = Contents(cluster)
        upgrade_stopped(cluster, list(cluster)[:first_count])
        cluster.wait(lambda: accepts_write(cluster, cluster["n0"], "cubbyhole/first"), "a write is accepted")
        assert read_format(cluster)["current"] == PREVIOUS_FORMAT
        for node in cluster:
            if not node.is_running:
                cluster.start(node)
                cluster.unseal(node)
            contents.assert_served_by(node)
            assert cluster.root(node, "GET", "cubbyhole/first").data == {"value": 1}
        cluster.verify_replicas()


@EACH_STORAGE
async def test_previous_release_is_upgraded_and_rolled_back_under_load_without_a_setting(
    tmp_path, monkeypatch, storage
):
    monkeypatch.setattr(load, "PAUSE_SECONDS", 0.1)  # about 120 requests a second
    with running_release(tmp_path, PREVIOUS_RELEASE, storage) as cluster:
        previous = cluster.binary
        contents = Contents(cluster)
        async with load.running_balanced_load(cluster):  # it fails if a request fails, or a read is stale
            await asyncio.to_thread(roll, cluster, BINARY)
            status = await asyncio.to_thread(read_format, cluster)
            assert (status["rollback_possible"], status["rollback_version"]) == (True, PREVIOUS_RELEASE)
            await asyncio.to_thread(roll, cluster, previous)
        for node in cluster:
            contents.assert_served_by(node)
        cluster.verify_replicas()


@pytest.mark.parametrize(("storage", "name"), [("raft", "n0"), ("raft", "n2"), ("postgresql", "n2")])
def test_node_in_a_running_cluster_of_an_older_release_writes_nothing_says_why_and_goes_back(tmp_path, storage, name):
    with running_release(tmp_path, "0.8.0", storage) as cluster:
        contents = Contents(cluster)
        cluster.wait(lambda: read_format(cluster)["current"] == OLD_FORMAT, "the release has raised the format")
        node = cluster[name]  # n0 is active
        assert cluster.stop(node) == 0
        node.binary = BINARY
        with suppress(ServerDidNotStart):  # with a database, it exits
            cluster.start(node)
        cluster.wait(lambda: "stop all nodes" in node.log, "the node names the remedy")
        assert not accepts_write(cluster, node, "cubbyhole/rejected")
        assert accepts_write(cluster, cluster.leader(), "cubbyhole/accepted")
        assert read_format(cluster)["current"] == OLD_FORMAT

        cluster.stop(node)
        node.binary = None
        cluster.start(node)
        cluster.unseal(node)
        cluster.activate(node)
        contents.assert_served_by(node)
        assert cluster.root(node, "LIST", "cubbyhole").data["keys"] == ["accepted"]
        assert read_format(cluster)["current"] == OLD_FORMAT
        cluster.verify_replicas()


@pytest.mark.parametrize("first", ["east", "west"], ids=["primary-first", "secondary-first"])
def test_site_of_an_older_release_is_named_and_replicates_again_after_its_upgrade(tmp_path, first):
    binary = unpack_release(tmp_path, "0.8.0")
    clusters = {name: Cluster(tmp_path / name, 1, binary=binary, environment=PATIENT) for name in ("east", "west")}
    east, west = clusters.values()

    def upgrade(site):
        assert site.stop(site["n0"]) == 0
        site.binary = BINARY
        site.start(site["n0"])
        site.wait(lambda: site.health(site["n0"]) in {200, 472}, "the node is unsealed")

    with running_sites(east, west) as sites:
        sites.link()
        upgraded = clusters.pop(first)
        upgrade(upgraded)
        east.wait(lambda: accepts_write(east, east["n0"], "cubbyhole/meanwhile"), "the primary accepts a write")
        cause = f"site has storage format {OLD_FORMAT}"
        west.wait(lambda: cause in str(sites.read_status(west)), "the secondary says why it does not replicate")
        upgrade(*clusters.values())
        sites.wait_until_current(east, west)
        assert sites.switch_over(east, west)["exact"]
        assert west.root(west.leader(), "GET", "cubbyhole/meanwhile").data == {"value": 1}
