"""The other engines and system records of Vault 1.1.3, after an upgrade to 2.0.1."""

import json
import time
from base64 import b32encode

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from support.fakes.gcp.cloud import FakeGCP
from support.fakes.nomad import FakeNomad
from support.fakes.rabbitmq import running_rabbitmq
from support.fakes.vault import running_fake
from support.servers.moto import REGION, running_moto
from support.servers.nomad import Nomad
from support.servers.real_services import running_consul
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads
from support.takeover.servers import retry

pytestmark = [pytest.mark.interop, pytest.mark.slow]

legacy_estate = estate(products=("vault",), legacy=True)

SEED = b"0123456789abcdefghij"
DOCUMENT = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}'


def assert_lease_works(server, path, lease, exists):
    """Assert that a role issues credentials, and that its old lease is renewed and revoked."""
    assert server.get(path)
    assert server.post("sys/leases/renew", lease_id=lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert exists()
    server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
    assert not exists()


@legacy_estate
def secrets(source):
    source.post("sys/mounts/old-generic", type="generic")
    source.post("old-generic/a/b", value="one")
    source.post("sys/mounts/old-kv", type="kv", options={"version": "2"})
    retry(lambda: source.post("old-kv/config", max_versions=99999) is not None)
    for value in ("one", "two"):
        source.post("old-kv/data/a/b", data={"value": value})
    source.post("sys/mounts/old-totp", type="totp")
    source.post("old-totp/keys/ann", key=b32encode(SEED).decode(), period=600)


@pytest.mark.usefixtures("secrets")
def test_secrets_are_read_and_a_totp_code_is_accepted(server):
    assert server.get("old-generic/a/b") == server.get("old-kv/data/a/b?version=1")["data"] == {"value": "one"}
    assert server.get("old-kv/data/a/b")["data"] == {"value": "two"}
    code = TOTP(SEED, 6, hashes.SHA1(), 600).generate(time.time()).decode()
    assert server.post("old-totp/code/ann", code=code)["data"]["valid"]


@legacy_estate
def account(source):
    moto = source.enter(running_moto())
    keys = moto.make_administrator("vault")
    source.post("sys/mounts/old-aws", type="aws")
    endpoints = {"iam_endpoint": moto.address, "sts_endpoint": moto.address, "region": REGION}
    source.post("old-aws/config/root", access_key=keys.access_key, secret_key=keys.secret_key, **endpoints)
    source.post("old-aws/config/lease", lease="1h", lease_max="9h")
    source.post("old-aws/roles/app", credential_type="iam_user", policy_document=DOCUMENT)

    def list_users():
        return {element.text for element in moto.call("iam", "ListUsers").findall(".//{*}UserName")}

    known_users = list_users()
    lease = source.call("GET", "old-aws/creds/app")
    (username,) = list_users() - known_users
    return lease, lambda: username in list_users()


def test_aws_lease_is_renewed_and_revoked(server, account):
    assert_lease_works(server, "old-aws/creds/app", *account)


@legacy_estate
def consul(source):
    agent = source.enter(running_consul())
    token = agent.create_token("manager", 'acl = "write"')
    agent.create_token("reader", 'key_prefix "" { policy = "read" }')
    source.post("sys/mounts/old-consul", type="consul")
    source.post("old-consul/config/access", address=agent.address.removeprefix("http://"), token=token)
    source.post("old-consul/roles/app", policies="reader", ttl="1h", max_ttl="9h")
    lease = source.call("GET", "old-consul/creds/app")
    return lease, lambda: agent.call("GET", "acl/token/self", token=lease["data"]["token"])[0] == 200


def test_consul_lease_is_renewed_and_revoked(server, consul):
    assert_lease_works(server, "old-consul/creds/app", *consul)


@legacy_estate
def nomad(source):
    agent = Nomad(source.enter(running_fake(vault=FakeNomad())).address).bootstrap()
    source.post("sys/mounts/old-nomad", type="nomad")
    source.post("old-nomad/config/access", **agent.access)
    source.post("old-nomad/config/lease", ttl="1h", max_ttl="9h")
    source.post("old-nomad/role/app", policies="readers")
    lease = source.call("GET", "old-nomad/creds/app")
    return lease, lambda: lease["data"]["accessor_id"] in agent.list_accessors()


def test_nomad_lease_is_renewed_and_revoked(server, nomad):
    assert_lease_works(server, "old-nomad/creds/app", *nomad)


@legacy_estate
def broker(source):
    fake = source.enter(running_rabbitmq())
    source.post("sys/mounts/old-mq", type="rabbitmq")
    source.post("old-mq/config/connection", **fake.connection, verify_connection=False)
    source.post("old-mq/config/lease", ttl="1h", max_ttl="9h")
    source.post("old-mq/roles/app", tags="management", vhosts=json.dumps({"/": {"read": "c"}}))
    lease = source.call("GET", "old-mq/creds/app")
    return lease, lambda: lease["data"]["username"] in fake.users


def test_rabbitmq_lease_is_renewed_and_revoked(server, broker):
    assert_lease_works(server, "old-mq/creds/app", *broker)


@legacy_estate
def settings(source):
    """Write what needs no call to another system: Vault 1.1.3 could reach only the real clouds."""
    for engine in ("azure", "gcp", "database"):
        source.post(f"sys/mounts/old-{engine}", type=engine)
    iam = FakeGCP().iam
    connection = {
        "plugin_name": "mysql-database-plugin",
        "connection_url": "a:b@tcp(127.0.0.1:1)/",
        "default_ttl": "1h",
    }
    source.post("old-database/config/stray", verify_connection=False, **connection)
    bodies = {
        "old-azure/config": {f"{name}_id": name for name in ("subscription", "tenant", "client")},
        "old-gcp/config": {"credentials": iam.add_key(iam.add_account("vault")).file, "ttl": "1h", "max_ttl": "9h"},
        "old-database/roles/app": {"db_name": "stray", "creation_statements": "SELECT 1", "default_ttl": "1h"},
    }
    for path, body in bodies.items():
        source.post(path, **body)
    source.post("sys/config/cors", allowed_origins="https://app.example.com")
    source.post("sys/config/auditing/request-headers/X-Trace", hmac=True)
    source.post("sys/rotate")
    return {path: source.get(path) for path in bodies}


def test_settings_of_cloud_engines_and_of_a_connection_with_a_stray_field_are_carried(server, settings):
    assert_same_reads(server, settings)


@legacy_estate
def audit_hash(source):
    source.post("sys/audit/old", type="file", options={"file_path": str(source.directory / "old-audit.log")})
    return source.post("sys/audit-hash/old", input="a")["data"]["hash"]


def test_audit_device_keeps_its_salt(server, audit_hash):
    assert server.post("sys/audit-hash/old", input="a")["data"]["hash"] == audit_hash


@legacy_estate
def foreign_mounts(source):
    """Mount the types that both versions of Vault have, and Strongroom lacks."""
    source.post("sys/auth/old-alicloud", type="alicloud")
    for engine in ("alicloud", "gcpkms"):
        source.post(f"sys/mounts/old-{engine}", type=engine)
    return {"auth/old-alicloud/", "old-alicloud/", "old-gcpkms/"}


def test_only_the_types_that_strongroom_lacks_are_omitted(server, foreign_mounts):
    assert server.list_omitted("").keys() == (set() if server.is_reference else foreign_mounts)
