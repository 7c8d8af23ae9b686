"""The active node stays leader under large requests, from both unauthenticated and authenticated clients."""

import http.client
import json
import threading
import time
from pathlib import Path
from typing import Self

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.fakes.public_ca.threaded import running_fake_ca
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.samples.certificates import SampleCA

from strongroom_node.engines import registry as engine_registry

MEBI = 1 << 20
EXPENSIVE_BODIES = (
    b'{"a":[' + b"[]," * 200_000 + b"[]]}",
    b'{"a":[' + b",".join([b"1." + b"9" * 30 + b"e-300"] * 25_000) + b"]}",
    b'{"a":"' + b"\\n" * (15 * MEBI) + b'"}',
    b"[" * MEBI,
)
FORM = b"a=" + b"%41" * (MEBI // 3 - 10)
POLICY = "".join(f'path "secret/data/{number}/*" {{ capabilities = ["read"] }}\n' for number in range(15_000))
LARGEST = (
    ("PUT", "sys/policies/acl/large", {"policy": POLICY}),
    ("PUT", "secret/large", {"value": "x" * (MEBI - 2000)}),
    ("PUT", "transit/encrypt/large", {"plaintext": "eHh4" * (7 * MEBI)}),
    ("PUT", "transit/encrypt/large", {"batch_input": [{"plaintext": "eHh4"}] * 10_000}),
    ("PUT", "sys/tools/hash", {"input": "eHh4" * (7 * MEBI)}),
    ("PUT", "auth/token/create", {"policies": ["large"]}),
)


class UnauthenticatedClient:
    """A client with an invalid token that continuously sends large bodies."""

    def __init__(self, port: int) -> None:
        self._port = port
        self.statuses: list[int] = []
        self._is_stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def _run(self) -> None:
        while not self._is_stopping.is_set():
            for body, kind in (
                *((content, "application/json") for content in EXPENSIVE_BODIES),
                (FORM, "application/x-www-form-urlencoded"),
            ):
                for path in ("secret/x", "auth/userpass/login/x"):
                    connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=60)
                    connection.request("PUT", f"/v1/{path}", body, {"X-Vault-Token": "hvs.none", "Content-Type": kind})
                    self.statuses.append(connection.getresponse().status)
                    connection.close()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._is_stopping.set()
        self._thread.join()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_large_requests_do_not_cause_a_leader_election(tmp_path: Path) -> None:
    """The election timeout is raised, because a busy machine can cause an election without any request."""
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        leader = cluster.leader()
        cluster.root(leader, "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(leader, "POST", "sys/mounts/transit", {"type": "transit"})
        cluster.root(leader, "POST", "transit/keys/large", {})
        since = leader.request("GET", "sys/leader").body["active_time"]
        with UnauthenticatedClient(leader.port) as client:
            for method, path, data in LARGEST:
                response = leader.request(method, path, data, cluster.token, seconds=60)
                assert response.status < 300, (path, json.dumps(response.body)[:300])
            token = response.body["auth"]["client_token"]
            assert leader.request("GET", "secret/data/7/x", token=token, seconds=60).status in {403, 404}
            cluster.wait(lambda: len(client.statuses) >= 20, "the unauthenticated client has its responses", 120)
        assert set(client.statuses) <= {400, 403, 413}
        status = leader.request("GET", "sys/leader").body
        assert (status["is_self"], status["active_time"]) == (True, since)
        assert len(leader.request("GET", "sys/policies/acl/large", token=cluster.token).data["policy"]) == len(POLICY)


def list_largest_requests(directory_url):
    """Yield the path and body of each engine's most expensive requests that are within the limits."""
    root = SampleCA(now=time.time())
    leaf = root.issue(key=rsa.generate_private_key(65537, 4096))
    names = [f"host-{number}.team-989.example.com" for number in range(99)]
    globs = [f"*.team-{number}.example.*" for number in range(990)]
    yield "pki/config/ca", {"pem_bundle": root.pem + root.key_pem}
    yield "pki/roles/globs", {"allowed_domains": globs, "allow_glob_domains": True, "key_type": "ec", "ttl": "1h"}
    yield "pki/issue/globs", {"common_name": names[0], "alt_names": ",".join(names)}
    yield "pki/revoke-with-key", {"certificate": leaf.pem, "private_key": leaf.key_pem}
    yield "pki/keys/import", {"pem_bundle": leaf.key_pem}
    for _ in range(3):
        yield (
            "pki/issuers/import/bundle",
            {"pem_bundle": "".join(SampleCA("Child", root, time.time()).pem for _ in range(64))},
        )

    yield "pki-external-ca/config/acme-account/large", {"directory_url": directory_url, "key_type": "rsa-4096"}
    role = {"acme_account_name": "large", "allowed_domains": globs[:250], "allowed_domain_options": ["globs"]}
    yield "pki-external-ca/role/globs", role | {"csr_generate_key_type": "rsa-4096"}
    yield "pki-external-ca/role/globs/new-order", {"identifiers": [f"n{n}.team-249.example.test" for n in range(100)]}

    yield "ssh/config/ca", {"private_key": leaf.key_pem, "public_key": format_ssh_key(leaf.key)}
    yield "ssh/roles/all", {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*"}
    principals = ",".join(f"user-{number}" for number in range(256))
    yield "ssh/sign/all", {"public_key": format_ssh_key(leaf.key), "valid_principals": principals}

    yield "transit/encrypt/large", {"plaintext": "eHh4" * (7 * MEBI)}
    yield "transit/encrypt/large", {"batch_input": [{"plaintext": "eHh4"}] * 10_000}
    yield "transit/hmac/large", {"input": "eHh4" * (7 * MEBI)}

    secret = {f"key-{number}": "x" * 80 for number in range(9_999)}
    yield "kv/data/large", {"data": secret}
    yield "cubbyhole/large", secret
    yield "totp/keys/large", {"generate": True, "issuer": "x" * 128, "account_name": "x" * 256, "qr_size": 1000}

    vhosts = {f"vhost-{number}": {"configure": ".*", "write": ".*", "read": ".*"} for number in range(3_800)}
    yield "rabbitmq/roles/large", {"vhosts": json.dumps(vhosts)}
    yield "consul/roles/large", {"service_identities": [f"service-{number}:dc1,dc2" for number in range(5_000)]}
    yield "nomad/role/large", {"policies": [f"policy-{number}" for number in range(1_000)]}
    ldif = "dn: cn={{.Username}}\n" + "description: {{.RoleName}} of {{.DisplayName}}\n" * 1_300
    yield "ldap/role/large", dict.fromkeys(("creation_ldif", "deletion_ldif", "rollback_ldif"), ldif)
    rules = "rules:\n" + '- {apiGroups: [""], resources: [pods], verbs: [get]}\n' * 1_200
    namespaces = [f"team-{number}" for number in range(5_000)]
    yield "kubernetes/roles/large", {"generated_role_rules": rules, "allowed_kubernetes_namespaces": namespaces}
    statements = [{"Effect": "Allow", "Action": "s3:*", "Resource": f"r{number}"} for number in range(2_000)]
    yield "aws/roles/large", {"credential_type": "iam_user", "policy_document": json.dumps({"Statement": statements})}
    grants = [f'GRANT SELECT ON table_{number} TO "{{{{name}}}}";' for number in range(999)]
    connection = {"plugin_name": "postgresql-database-plugin", "verify_connection": False, "allowed_roles": "*"}
    yield "database/config/shop", {**connection, "connection_url": "postgresql://user:pw@127.0.0.1:1/shop"}
    yield "database/roles/large", {"db_name": "shop", "creation_statements": ['CREATE ROLE "{{name}}";', *grants]}

    yield "azure/config", dict.fromkeys(("subscription_id", "tenant_id", "client_id", "client_secret"), "x" * 250)
    yield "gcp/config", {"credentials": build_gcp_key_file(leaf.key_pem)}
    yield "identity/group", {"name": "large", "policies": [f"policy-{number}" for number in range(1_000)]}
    yield "sys/policies/acl/large", {"policy": POLICY}


def build_gcp_key_file(key_pem):
    return json.dumps({"client_email": "a@shop.iam.gserviceaccount.com", "private_key_id": "1", "private_key": key_pem})


def format_ssh_key(key):
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_largest_requests_of_each_engine_cause_no_election_at_the_default_timeout(tmp_path: Path) -> None:
    engines = engine_registry.BUILTIN.keys()
    with running_fake_ca() as ca, running_cluster(tmp_path) as cluster:
        requests = list(list_largest_requests(ca.directory_url))
        assert engines <= {path.partition("/")[0] for path, _ in requests}
        leader = cluster.leader()
        for name in engines - {"cubbyhole"}:
            cluster.root(leader, "POST", f"sys/mounts/{name}", {"type": "kv-v2" if name == "kv" else name})
        since = leader.request("GET", "sys/leader").body["active_time"]
        for path, data in requests:
            cluster.root(leader, "POST", path, data, seconds=60)
            status = leader.request("GET", "sys/leader").body
            assert (status["is_self"], status["active_time"]) == (True, since), path
