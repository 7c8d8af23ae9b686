"""Three nodes run a root and an intermediate CA whose keys are in SoftHSM or in OpenBao's transit engine."""

import asyncio
import signal
from contextlib import contextmanager

import pytest
from support.harness.clusters.cluster import running_cluster
from support.servers.conda import find_program
from support.servers.hsms import running_hsm
from support.suites.ca_suite import HTTPAPI, Hierarchy, HTTPFailed

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(400)]

HSM_NAME = "external-keys/hsm"
POLL_SECONDS = 2


@pytest.fixture
def hsm(request, tmp_path, monkeypatch):
    with running_hsm(request.param, tmp_path, monkeypatch) as hsm:
        yield hsm


@pytest.fixture
def cluster(hsm, tmp_path):
    with running_cluster(tmp_path / "cluster", **hsm.cluster_options) as cluster:
        yield cluster


@pytest.fixture
async def hierarchy(cluster, tmp_path):
    hierarchy = Hierarchy(connect(cluster), tmp_path, find_program("openssl", "openssl"))
    await hierarchy.mount()
    return hierarchy


def connect(cluster):
    return HTTPAPI([node.address for node in cluster.running()], cluster.token)


@contextmanager
def paused(server):
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


@pytest.mark.parametrize(
    ("hsm", "kinds"),
    [("softhsm", ("rsa-pss", "p256")), ("transit", ("p384", "rsa")), ("transit", ("mldsa-65", "ed25519"))],
    indirect=["hsm"],
    ids=["softhsm", "transit", "transit-mldsa"],
)
async def test_openssl_verifies_certificates_from_every_node_before_and_after_a_failover(
    hsm, cluster, hierarchy, kinds
):
    await hierarchy.create_external(hsm, *kinds)
    await hierarchy.api.write("issuing/roles/unstored", allow_any_name=True, key_type="ec", ttl="1h", no_store=True)
    for node in cluster:  # a standby signs these itself
        issued = cluster.root(node, "POST", "issuing/issue/unstored", {"common_name": "a.test"}).data
        hierarchy.save("unstored.pem", issued["certificate"])
        assert await hierarchy.verify("unstored") == "OK"

    cluster.kill(cluster.leader())
    cluster.leader()
    hierarchy.api = hierarchy.root_api = connect(cluster)

    await hierarchy.check()


@pytest.mark.parametrize("hsm", ["transit"], indirect=True)
async def test_revocations_while_the_hsm_is_hung_or_down_reach_the_crl_without_a_restart(hsm, cluster, hierarchy):
    api = hierarchy.api
    await hierarchy.create_external(hsm, "p256", "p256")
    stalled, stopped = await hierarchy.issue("stalled"), await hierarchy.issue("stopped")
    await api.write("sys/mounts/soft", type="pki")

    with paused(hsm.server):
        revocation = asyncio.ensure_future(api.write("issuing/revoke", serial_number=stalled["serial_number"]))
        await api.write("soft/root/generate/internal", common_name="Soft", key_type="ec")
        assert await hierarchy.verify("stalled") == "OK"
        assert (await revocation)["state"] == "revoked"
    hsm.server.stop()
    assert (await api.write("issuing/revoke", serial_number=stopped["serial_number"]))["state"] == "revoked"
    assert HSM_NAME in api.warnings[0]
    with pytest.raises(HTTPFailed, match=f"503: .*{HSM_NAME}"):
        await hierarchy.issue("rejected")
    cluster.kill(cluster.leader())
    cluster.leader()
    hierarchy.api = hierarchy.root_api = connect(cluster)
    assert await hierarchy.verify("stopped") == "OK"

    hsm.server.start()
    while await hierarchy.verify("stopped") == "OK":
        await asyncio.sleep(POLL_SECONDS)

    assert [await hierarchy.verify(name) for name in ("stalled", "stopped")] == ["certificate revoked"] * 2
    await hierarchy.check()
