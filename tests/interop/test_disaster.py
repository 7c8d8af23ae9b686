"""Three nodes with TLS, a transit seal, an HSM and an S3 archive lose their disks and keys under load."""

import http.client
import itertools
import json
import subprocess
import threading
import time
from base64 import b64encode
from contextlib import ExitStack, closing, contextmanager

import pkcs11
import pytest
from cryptography import x509
from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.database_cluster import TABLE, running_storage
from support.harness.clusters.kv_cluster import KVCluster
from support.servers.buckets.seaweedfs import running_s3
from support.servers.server import BINARY, clean_environment
from support.servers.softhsm import PIN, running_softhsm
from support.servers.transit_server import running_transit_server

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

SEALS = """enable_multiseal = true
seal "transit" {{ name = "main" priority = 1 address = "{}" token = "{}" key_name = "unseal" mount_path = "transit" }}
seal "pkcs11" {{ name = "hsm" priority = 2 lib = "{}" token_label = "seal" pin = "{}" key_label = "{}" }}
"""
SCHEDULE = "sys/storage/raft/snapshot-auto/{}/daily"
WRITE_PAUSE_SECONDS = 0.05
PLAINTEXT = b64encode(b"order 4711").decode()


class Site:
    """The cluster with its external systems. `acknowledged` has the monotonic time of each write of the load."""

    def __init__(self, stack, tmp_path, monkeypatch, storage, archive_interval):
        self.hsm = stack.enter_context(running_softhsm(tmp_path, monkeypatch))
        self.hsm_key = self.hsm.add_key()
        self.transit = stack.enter_context(running_transit_server("openbao"))
        self.transit.make_key("unseal")
        self.s3 = stack.enter_context(running_s3())
        bucket = self.s3.create_bucket()
        self.source = f"-from=s3://{bucket}/prod"
        self.cluster = cluster = KVCluster(
            tmp_path, storage=stack.enter_context(running_storage(storage)), tls="optional"
        )
        stack.enter_context(closing(cluster))
        for node in cluster:
            node.environment |= {"AWS_CA_BUNDLE": str(self.s3.ca_file)}
        token = self.transit.make_token("unseal")
        cluster.seal = SEALS.format(self.transit.address, token, self.hsm.library, PIN, self.hsm_key)
        cluster.initialise = self._initialize
        cluster.bootstrap()
        schedule = {"interval": "24h", "path_prefix": "prod", "archive_log": True, "archive_interval": archive_interval}
        self.call("POST", SCHEDULE.format("config"), schedule | self.s3.build_fields(bucket, has_tls=True))
        cluster.eventually(lambda: self.read_status()["verified_result"] == "good", "the first snapshot is verified")
        self.acknowledged = {}

    def _initialize(self, node):
        body = {"recovery_shares": 3, "recovery_threshold": 2, "recovery_unseal": True}
        keys = node.request("PUT", "sys/init", body, token="").body
        self.cluster.token = keys["root_token"]
        self.cluster.shares = keys["recovery_keys_base64"][1:]
        self.cluster.unseal(node)
        self.cluster.leader()

    def call(self, method, path, body=None):
        return self.cluster.root(self.cluster.leader(), method, path, body)

    def read_status(self):
        return self.call("GET", SCHEDULE.format("status")).data

    def run_operator(self, *arguments, status=0):
        """Run a command with the first node's configuration, and the recovery keys as its input."""
        cluster = self.cluster
        node = cluster["n0"]
        variables = {
            **node.environment,
            **self.s3.environment,
            "VAULT_ADDR": node.tls_address,
            "VAULT_CACERT": str(cluster.ca_file),
            "VAULT_TOKEN": cluster.token,
        }
        (config := node.folder / "server.hcl").write_text(cluster.configuration(node) + node.extra)
        result = subprocess.run(
            [BINARY, "operator", *arguments, f"-config={config}", self.source, "-yes", "-format=json"],
            env=clean_environment(node.folder, variables),
            input="\n".join(cluster.shares),
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert result.returncode == status, result.stdout + result.stderr
        return json.loads(result.stdout) if result.stdout else result.stderr

    @contextmanager
    def running_load(self):
        is_stopping = threading.Event()
        writers = [threading.Thread(target=self._write, args=(node, is_stopping)) for node in self.cluster]
        for writer in writers:
            writer.start()
        try:
            yield
        finally:
            is_stopping.set()
            for writer in writers:
                writer.join()

    def _write(self, node, is_stopping):
        port, context = node.tls
        with closing(http.client.HTTPSConnection("localhost", port, context=context, timeout=10)) as connection:
            for number in itertools.count():
                if is_stopping.wait(WRITE_PAUSE_SECONDS):
                    return
                name = f"{node.name}-{number}"
                try:
                    body = json.dumps({"data": {"name": name}})
                    connection.request("POST", f"/v1/kv/data/{name}", body, {"X-Vault-Token": self.cluster.token})
                    response = connection.getresponse()
                    response.read()
                except OSError, http.client.HTTPException:
                    connection.close()
                    continue
                if response.status == 200:
                    self.acknowledged[name] = time.monotonic()

    def wait_for_writes(self, count):
        total = len(self.acknowledged) + count
        self.cluster.wait(lambda: len(self.acknowledged) >= total, f"{count} more writes are acknowledged")

    def kill_leader(self):
        self.wait_for_writes(50)
        self.cluster.kill(leader := self.cluster.leader())
        self.wait_for_writes(20)
        self.cluster.start(leader)
        self.cluster.unseal(leader)

    def destroy_nodes(self):
        """Kill all nodes and delete their storage. Return the monotonic time of the first kill."""
        end_time = time.monotonic()
        for node in self.cluster:
            self.cluster.kill(node)
        for node in self.cluster:
            self.cluster.wipe(node)
        self.cluster.storage = self.cluster.storage.replace(TABLE, "new")  # for PostgreSQL
        return end_time

    def delete_transit_key(self):
        self.transit.request("POST", "transit/keys/unseal/config", {"deletion_allowed": True})
        self.transit.request("DELETE", "transit/keys/unseal")

    def delete_hsm_key(self):
        with self.hsm.open() as session:
            session.get_key(pkcs11.ObjectClass.SECRET_KEY, label=self.hsm_key).destroy()

    def start_recovered(self, count):
        for node in list(self.cluster)[:count]:
            self.cluster.start(node)
            self.cluster.unseal(node)

    def list_lost(self):
        node = self.cluster.leader()
        return [name for name in self.acknowledged if node.get(name) != {"name": name}]


def issue_credentials(site):
    """Return a token, a revoked token, a ciphertext, a leased certificate and a revoked one."""
    for engine in ("transit", "pki"):
        site.call("POST", f"sys/mounts/{engine}", {"type": engine})
    site.call("POST", "transit/keys/orders")
    site.call("POST", "transit/keys/orders/rotate")
    site.call("POST", "sys/rotate")
    site.call("POST", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    site.call("POST", "pki/roles/web", {"allow_any_name": True, "key_type": "ec", "generate_lease": True, "ttl": "1h"})
    leased, revoked = (site.call("POST", "pki/issue/web", {"common_name": "web"}).body for _ in range(2))
    site.call("POST", "pki/revoke", {"serial_number": revoked["data"]["serial_number"]})
    tokens = [site.call("POST", "auth/token/create", {"policies": ["default"]}).body["auth"] for _ in range(2)]
    site.call("POST", "auth/token/revoke", {"token": tokens[1]["client_token"]})
    ciphertext = site.call("POST", "transit/encrypt/orders", {"plaintext": PLAINTEXT}).data["ciphertext"]
    return [auth["client_token"] for auth in tokens], ciphertext, leased, revoked


def assert_credentials_work_and_archive_resumes(site, tokens, ciphertext, leased, revoked):
    def is_in_crl(certificate):
        serial_number = int(certificate["data"]["serial_number"].replace(":", ""), 16)
        crl = x509.load_der_x509_crl(site.call("GET", "pki/crl").raw)
        return crl.get_revoked_certificate_by_serial_number(serial_number) is not None

    node = site.cluster.running()[-1]
    assert [node.request("POST", "auth/token/renew-self", token=token).status for token in tokens] == [200, 403]
    assert site.call("POST", "transit/decrypt/orders", {"ciphertext": ciphertext}).data["plaintext"] == PLAINTEXT
    assert (is_in_crl(revoked), is_in_crl(leased)) == (True, False)
    assert site.read_status()["archived_index"] == 0, "a cluster on hold uploads nothing"
    site.call("POST", "sys/takeover/activate")
    site.call("POST", "sys/leases/revoke", {"lease_id": leased["lease_id"], "sync": True})
    assert is_in_crl(leased)
    site.cluster.eventually(lambda: site.read_status()["last_snapshot_url"], "the recovered cluster has a backup")


@pytest.fixture
def create_site(tmp_path, monkeypatch):
    with ExitStack() as stack:
        yield lambda storage, archive_interval: Site(stack, tmp_path, monkeypatch, storage, archive_interval)


def test_archived_writes_survive_the_loss_of_all_nodes_and_one_key(create_site):
    """The short form. It waits for the archive instead of timing it, so that it passes on a busy machine."""
    site = create_site("raft", 1)
    with site.running_load():
        site.kill_leader()
        credentials = issue_credentials(site)
        archived_time = time.monotonic()
        index = site.call("POST", "sys/drill/recovery/marker").data["index"]
        site.cluster.eventually(lambda: site.read_status()["archived_index"] >= index, "the marker is archived")
        site.destroy_nodes()
    site.delete_transit_key()
    site.run_operator("recover")
    site.start_recovered(1)
    assert not [name for name in site.list_lost() if site.acknowledged[name] < archived_time]
    assert_credentials_work_and_archive_resumes(site, *credentials)


@pytest.mark.slow
@pytest.mark.parametrize("lost_keys", ["one", "both"])
@pytest.mark.parametrize("storage", ["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def test_disaster_loses_at_most_one_interval_and_a_second(create_site, storage, lost_keys):
    interval_seconds = 5  # the default
    site = create_site(storage, interval_seconds)
    with site.running_load():
        credentials = issue_credentials(site)
        drill = site.run_operator("drill", "recovery", "-recovery-keys")
        assert drill["recovered_with"] == ['seal "main"', 'seal "hsm"', "recovery keys"]
        site.kill_leader()
        site.kill_leader()
        site.wait_for_writes(200)
        end_time = site.destroy_nodes()
    site.delete_transit_key()
    if lost_keys == "both":
        site.delete_hsm_key()
        assert "-recovery-keys can replace the seal" in site.run_operator("recover", status=1)
        site.cluster.seal = STATIC_SEAL.format(key="ab" * 32)
    site.run_operator("recover", *(["-recovery-keys"] if lost_keys == "both" else []))
    site.start_recovered(3)
    lost = site.list_lost()
    loss_seconds = end_time - min((site.acknowledged[name] for name in lost), default=end_time)
    print(f"lost {len(lost)} of {len(site.acknowledged)} writes, from the last {loss_seconds:.2f} s")
    assert loss_seconds <= interval_seconds + 1
    assert_credentials_work_and_archive_resumes(site, *credentials)
    site.cluster.eventually(lambda: site.read_status()["archived_index"], "the recovered cluster archives its log")
    assert site.run_operator("drill", "recovery", "-recovery-keys", status=int(lost_keys == "one"))[
        "recovered_with"
    ] == (['seal "hsm"', "recovery keys"] if lost_keys == "one" else ['seal "static"', "recovery keys"])
