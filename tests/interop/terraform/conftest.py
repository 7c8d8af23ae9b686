"""The servers that Terraform configures, and the loopback services that its configurations name.

A configuration that declares `variable "aws"` receives the value of the fixture `aws_variable`.
"""

import asyncio
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import psycopg2
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from support.fakes import openid
from support.fakes import rabbitmq as fake_rabbitmq
from support.fakes.gcp import FakeGCP
from support.fakes.gcp.storage import running_gcs
from support.fakes.github import running_github
from support.fakes.nomad import FakeNomad
from support.fakes.sync_clouds import running_stores_for_servers
from support.fakes.vault import running_fake
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster, Node, running_cluster
from support.samples.certificates import SampleCA, subject
from support.servers import moto
from support.servers import slapd as directory
from support.servers.buckets.azurite import running_azurite
from support.servers.buckets.seaweedfs import running_s3
from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE
from support.servers.databases.mariadb import running_mariadb
from support.servers.databases.postgres import running_postgres
from support.servers.managed_directory import create_managed_tree
from support.servers.nomad import Nomad
from support.servers.real_services import running_kubernetes
from support.servers.server import create_offline_environment
from support.servers.terraform import Terraform


@dataclass(frozen=True)
class Target:
    """The node of a cluster that Terraform talks to."""

    name: str
    cluster: Cluster
    node: Node

    @property
    def environment(self):
        """The provider's settings. A retry would hide a 5xx response."""
        return {"VAULT_ADDR": self.node.address, "VAULT_TOKEN": self.cluster.token, "VAULT_MAX_RETRIES": "0"}

    def list_objects(self):
        """Return the paths of the mounts, audit devices and named objects that `destroy` has to remove."""
        paths = set()
        for table in ("sys/mounts", "sys/auth", "sys/audit"):
            paths |= {f"{table}/{name}" for name in self.cluster.root(self.node, "GET", table).data}
        for folder in ("sys/policies/acl", "sys/quotas/rate-limit", "identity/group/name", "identity/oidc/role"):
            response = self.node.request("LIST", folder, token=self.cluster.token)
            assert response.status in {200, 404}, response
            paths |= {f"{folder}/{name}" for name in (response.data["keys"] if response.status == 200 else ())}
        return paths


@pytest.fixture(scope="session")
def offline_environment():
    with create_offline_environment() as environment:
        yield environment


@pytest.fixture(scope="session")
def output_directory(tmp_path_factory):
    """The directory in which servers may write audit logs and snapshots."""
    return tmp_path_factory.mktemp("output")


@pytest.fixture(scope="session")
def strongroom_target(tmp_path_factory, offline_environment, output_directory):
    """A standby of three nodes, so that each read that follows a write goes to another node than the write."""
    extra = f'audit_file_dirs = ["{output_directory}"]\nsnapshot_dirs = ["{output_directory}"]\n'
    environment = {**offline_environment, **PATIENT}
    with running_cluster(tmp_path_factory.mktemp("strongroom"), extra=extra, environment=environment) as cluster:
        yield Target("strongroom", cluster, cluster.standbys()[0])


@pytest.fixture(scope="session")
def vault_target(tmp_path_factory, offline_environment):
    folder, binary = tmp_path_factory.mktemp("vault"), find_program("vault", "vault")
    with running_cluster(folder, 1, SHAMIR, binary=binary, environment=offline_environment) as cluster:
        yield Target("vault", cluster, cluster.leader())


@pytest.fixture(params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def target(request):
    """Each server in turn. A test that fails against Vault is wrong."""
    return request.getfixturevalue(f"{request.param}_target")


@pytest.fixture(scope="session")
def initialized_terraform(tmp_path_factory, offline_environment):
    """A directory with only `common.tf`, after `terraform init`."""
    folder = tmp_path_factory.mktemp("terraform")
    (folder / "common.tf").write_text(Path(__file__).with_name("common.tf").read_text())
    return Terraform.initialize(folder, offline_environment)


@pytest.fixture
def output_directory_variable(output_directory):
    return str(output_directory)


@pytest.fixture(scope="session")
def pem_variable():
    """Two CAs, a client certificate, a CSR and public keys."""
    ca, other_ca = (SampleCA(name, now=time.time(), days=90) for name in ("Shop", "Other"))
    client, key = ca.issue("client"), ec.generate_private_key(ec.SECP256R1())
    csr = x509.CertificateSigningRequestBuilder().subject_name(subject("csr.shop.test")).sign(key, hashes.SHA256())
    rsa_ca = SampleCA("AWS", now=time.time(), key=rsa.generate_private_key(65537, 2048))
    pem, public = serialization.Encoding.PEM, serialization.PublicFormat
    ssh_key = ed25519.Ed25519PrivateKey.generate().public_key()
    return {
        "ca": ca.pem,
        "ca_key": ca.key_pem,
        "other_ca": other_ca.pem,
        "other_ca_key": other_ca.key_pem,
        "rsa_ca": rsa_ca.pem,
        "client": client.pem,
        "client_key": client.key_pem,
        "csr": csr.public_bytes(pem).decode(),
        "public_key": key.public_key().public_bytes(pem, public.SubjectPublicKeyInfo).decode(),
        "ssh_public_key": ssh_key.public_bytes(serialization.Encoding.OpenSSH, public.OpenSSH).decode(),
    }


@pytest.fixture
def aws_variable():
    """Moto's endpoint, the keys of an administrator, and a login request that the user `app` signed."""
    with moto.running_moto() as aws:
        admin, app = aws.make_administrator("admin"), aws.make_user("app")
        aws.make_user("static")
        aws.make_session("deploy", "setup")
        login = moto.sign_login_request(app, f"{aws.address}/", X_Vault_AWS_IAM_Server_ID="vault.shop.test")
        yield {
            "endpoint": aws.address,
            "account": moto.ACCOUNT,
            "access_key": admin.access_key,
            "secret_key": admin.secret_key,
            **login,
        }


@pytest.fixture
def postgresql_variable():
    """A PostgreSQL with the login roles `app` and `report`, for static roles."""
    with running_postgres() as server:
        with closing(psycopg2.connect(server.url)) as connection, connection, connection.cursor() as cursor:
            cursor.execute("CREATE ROLE app LOGIN; CREATE ROLE report LOGIN")
        yield {"address": server.address, "database": DATABASE, "username": ADMIN, "password": ADMIN_PASSWORD}


@pytest.fixture
def nomad_variable():
    with running_fake(vault=FakeNomad()) as fake:
        yield Nomad(fake.address).bootstrap().access


@pytest.fixture
def mysql_variable():
    with running_mariadb() as server:
        yield {"address": server.address, "database": DATABASE, "username": ADMIN, "password": ADMIN_PASSWORD}


@pytest.fixture
def ldap_variable(slapd):
    return {
        "url": slapd.url,
        "ca": slapd.ca_pem,
        "binddn": directory.ADMIN,
        "bindpass": directory.ADMIN_PASSWORD,
        "userdn": directory.PEOPLE,
        "groupdn": directory.GROUPS,
    }


@pytest.fixture
def ldap_tree_variable(slapd):
    tree = asyncio.run(create_managed_tree(slapd))
    return tree.config | tree.role


@pytest.fixture(scope="session")
def kubernetes_api_variable():
    """An API server whose namespace `shop` has the service account `web`."""
    with running_kubernetes() as cluster:
        cluster.create("/api/v1/namespaces", "shop", {"labels": {"team": "shop"}})
        cluster.create_account("shop", "web")
        yield {"host": cluster.address, "ca": cluster.ca_pem, "token": cluster.create_engine_account("shop")}


@pytest.fixture
def rabbitmq_variable():
    with fake_rabbitmq.running_rabbitmq() as broker:
        yield broker.connection


@pytest.fixture
def gcp_key_variable():
    """A service account's key file. The configurations only store it, and the servers are offline."""
    iam = FakeGCP().iam
    return iam.add_key(iam.add_account("terraform")).file


@pytest.fixture
def sync_stores():
    with running_stores_for_servers() as (environment, stores):
        yield environment, stores
        assert [store.read_values() for store in stores.values()] == [{}, {}, {}], "destroy left remote secrets"
        assert all(store.cloud.find_requests(store.create_call) for store in stores.values())


@pytest.fixture
def sync_variable(sync_stores):
    """The settings of each type of sync destination."""
    return {kind: store.settings for kind, store in sync_stores[1].items()}


@pytest.fixture
def sync_target(tmp_path, sync_stores):
    """One node that reaches the fake clouds."""
    (folder := tmp_path / "node").mkdir()
    with running_cluster(folder, 1, environment=sync_stores[0] | PATIENT) as cluster:
        yield Target("strongroom", cluster, cluster.leader())


@pytest.fixture
def buckets_variable():
    """The fields of a bucket in each cloud."""
    with running_s3() as s3, running_azurite() as azurite, running_gcs() as gcs:
        yield {
            name: value
            for server in (s3, azurite, gcs)
            for name, value in server.build_fields(server.create_bucket()).items()
        }


@pytest.fixture
def github_variable():
    with running_github() as github:
        yield {"url": f"{github.address}/"}


@pytest.fixture
def openid_variable():
    with openid.running_provider() as provider:
        credentials = {"client_id": openid.CLIENT_ID, "client_secret": openid.CLIENT_SECRET}
        yield {"url": provider.address, "ca": provider.certificate, **credentials}


@pytest.fixture
def unused_address_variable(offline_environment):
    """A loopback address that accepts no connection, for services that only a login would contact."""
    return offline_environment["HTTP_PROXY"].removeprefix("http://")
