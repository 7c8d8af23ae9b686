"""A configuration write sends a stored or ambient credential to a new recipient only for its holder, or with `sudo`."""

import pytest
import trustme
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.kubernetes import client

CA, OTHER_CA = (trustme.CA().cert_pem.bytes().decode() for _ in range(2))
POSTGRESQL = "postgresql://{{username}}:{{password}}@"
MYSQL = "{{username}}:{{password}}@"
MONGODB = "mongodb://{{username}}:{{password}}@"
ACCOUNT = {"username": "root", "password": "secret", "verify_connection": False}
AWS_KEY = {"access_key": "AKIA", "secret_key": "secret"}
LDAP = {"url": "ldaps://127.0.0.1:1", "certificate": CA, "binddn": "cn=vault", "bindpass": "secret"}


def connection(plugin, url="", **fields):
    config = {"plugin_name": f"{plugin}-database-plugin", "connection_url": url, **ACCOUNT, **fields}
    return "database", "config/a", config, "password"


MOUNTS = {
    "postgresql": connection("postgresql", POSTGRESQL + "127.0.0.1:1,127.0.0.1:2/app?sslmode=verify-full", tls_ca=CA),
    "postgresql-prefer": connection("postgresql", POSTGRESQL + "127.0.0.1:1/app"),
    "postgresql-ca": connection("postgresql", POSTGRESQL + "127.0.0.1:1/app", tls_ca=CA),
    "mysql": connection("mysql", MYSQL + "tcp(127.0.0.1:1)/app", tls_ca=CA),
    "mongodb": connection("mongodb", MONGODB + "127.0.0.1:1/admin", tls_ca=CA),
    "mongodb-srv": connection("mongodb", "mongodb+srv://{{username}}:{{password}}@db.invalid/admin"),
    "redis": connection("redis", host="127.0.0.1", port=1, tls=True),
    "ldap": ("ldap", "config", LDAP, "bindpass"),
    "auth-ldap": ("auth/ldap", "config", LDAP, "bindpass"),
    "radius": ("auth/radius", "config", {"host": "127.0.0.1", "port": 1, "secret": "secret"}, "secret"),
    "consul": ("consul", "config/access", {"address": "https://127.0.0.1:1", "ca_cert": CA, "token": "t"}, "token"),
    "nomad": ("nomad", "config/access", {"address": "https://127.0.0.1:1", "ca_cert": CA, "token": "t"}, "token"),
    "kubernetes": (
        "kubernetes",
        "config",
        {"kubernetes_host": "127.0.0.1:1", "kubernetes_ca_cert": CA, "service_account_jwt": "jwt"},
        "service_account_jwt",
    ),
    "aws": ("aws", "config/root", {**AWS_KEY, "iam_endpoint": "http://127.0.0.1:1"}, "secret_key"),
    "auth-aws": ("auth/aws", "config/client", AWS_KEY, "secret_key"),
}
REDIRECTIONS = [
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.2:1/app?sslmode=verify-full"}),
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.1:1,127.0.0.1:3/app?sslmode=verify-full"}),
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=verify-full&host=127.0.0.2"}),
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=verify-full&port=3"}),
    ("postgresql", {"connection_url": "host=127.0.0.1 port=3 sslmode=verify-full password={{password}}"}),
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=verify-ca"}),
    ("postgresql", {"tls_ca": OTHER_CA}),
    ("postgresql", {"plugin_name": "mysql-database-plugin", "connection_url": MYSQL + "tcp(127.0.0.1:1)/app"}),
    ("postgresql-prefer", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=disable"}),
    ("postgresql-prefer", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=allow"}),
    ("postgresql-ca", {"tls_ca": ""}),
    ("postgresql-ca", {"tls_ca": OTHER_CA}),
    ("mysql", {"connection_url": MYSQL + "tcp(127.0.0.1:2)/app"}),
    ("mysql", {"tls_skip_verify": True}),
    ("mysql", {"tls_server_name": "other.invalid"}),
    ("mysql", {"tls_ca": ""}),
    ("mongodb", {"connection_url": MONGODB + "127.0.0.1:1,127.0.0.1:2/admin"}),
    ("mongodb", {"connection_url": MONGODB + "127.0.0.1:1/admin?tlsInsecure=true"}),
    ("mongodb", {"connection_url": MONGODB + "127.0.0.1:1/admin?authMechanism=PLAIN"}),
    ("mongodb-srv", {"connection_url": "mongodb+srv://{{username}}:{{password}}@db.invalid/admin?srvServiceName=a"}),
    ("redis", {"port": 2}),
    ("redis", {"tls": False}),
    ("redis", {"insecure_tls": True}),
    ("redis", {"ca_cert": OTHER_CA}),
    *(
        (name, change)
        for name in ("ldap", "auth-ldap")
        for change in (
            {"insecure_tls": True},
            {"certificate": OTHER_CA},
            {"url": "ldap://127.0.0.1:1", "certificate": ""},
        )
    ),
    ("auth-ldap", {"url": "ldaps://127.0.0.1:1,ldaps://127.0.0.2:1"}),
    ("auth-ldap", {"url": "ldaps://127.0.0.1:2", "binddn": ""}),
    ("auth-ldap", {"rotation_url": "ldaps://127.0.0.1:2"}),
    ("radius", {"host": "127.0.0.2"}),
    ("radius", {"port": 2}),
    ("consul", {"address": "https://127.0.0.1:1", "ca_cert": OTHER_CA}),
    ("nomad", {"ca_cert": OTHER_CA}),
    ("kubernetes", {"kubernetes_ca_cert": OTHER_CA}),
    ("kubernetes", {"kubernetes_host": "127.0.0.1:2", "kubernetes_ca_cert": OTHER_CA}),  # then back to the first host
    ("aws", {"iam_endpoint": "http://127.0.0.1:2"}),
    ("aws", {"sts_fallback_endpoints": "127.0.0.1:2"}),
    ("aws", {"sts_endpoint": "https://sts.s3.amazonaws.com"}),
    ("aws", {"sts_endpoint": "https://sts.amazonaws.com.invalid"}),
    ("aws", {"sts_endpoint": "http://sts.amazonaws.com"}),
    ("aws", {"region": "other.invalid/"}),
    *(("auth-aws", {name: "127.0.0.1:2"}) for name in ("endpoint", "iam_endpoint", "sts_endpoint", "sts_region")),
]
HARMLESS_CHANGES = [
    ("postgresql", {"allowed_roles": "*", "tls_ca": CA + "\n"}),
    ("postgresql", {"connection_url": POSTGRESQL + "127.0.0.1:2/other?sslmode=verify-full&application_name=a"}),
    ("postgresql-prefer", {"connection_url": POSTGRESQL + "127.0.0.1:1/app?sslmode=verify-full", "tls_ca": CA}),
    ("mysql", {"plugin_name": "mysql-rds-database-plugin", "connection_url": MYSQL + "tcp(127.0.0.1:1)/app?tls=true"}),
    ("mongodb", {"connection_url": MONGODB + "127.0.0.1:1/admin?tls=true"}),
    ("redis", {"plugin_name": "valkey-database-plugin"}),
    ("ldap", {"url": "ldap://127.0.0.1:1", "starttls": True}),
    ("ldap", {"url": "ldaps://127.0.0.1:2", "bindpass": "other"}),
    ("auth-ldap", {"userdn": "ou=people", "rotation_url": "ldaps://127.0.0.1:1"}),
    ("auth-ldap", {"url": "ldaps://127.0.0.1:2", "bindpass": ""}),
    ("radius", {"nas_identifier": "a"}),
    ("consul", {"address": "https://127.0.0.1:1", "ca_cert": CA}),
    ("nomad", {"max_token_name_length": 64}),
    ("kubernetes", {"disable_local_ca_jwt": True}),
    ("aws", {"region": "eu-west-1", "sts_endpoint": "sts.eu-west-1.amazonaws.com"}),
    ("auth-aws", {"sts_endpoint": "https://vpce-0a-1b.sts.cn-north-1.vpce.amazonaws.com.cn"}),
    ("auth-aws", {"iam_endpoint": "https://iam.amazonaws.com/"}),
]


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def enable(node, mount, namespace=""):
    kind = mount.removeprefix("auth/")
    await node.request("update", f"{namespace}sys/{'mounts' if kind == mount else 'auth'}/{kind}", type=kind)


async def create_tokens(node, path):
    """Return a token that may write the path, and one that also has sudo on it."""
    await node.policy("writer", f'path "{path}" {{ capabilities = ["create", "update"] }}')
    await node.policy("sudo", f'path "{path}" {{ capabilities = ["sudo"] }}')
    return await node.token("writer"), await node.token("writer", "sudo")


async def configure(node, name):
    mount, relative, config, _ = MOUNTS[name]
    path = f"{mount}/{relative}"
    await enable(node, mount)
    writer, administrator = await create_tokens(node, path)
    await node.request("update", path, writer, config)
    return path, writer, administrator


@pytest.mark.guarantee(label="G55")
@pytest.mark.parametrize("way", ["credential", "sudo"])
@pytest.mark.parametrize(("name", "change"), REDIRECTIONS)
async def test_new_recipient_of_a_stored_credential_needs_that_credential_or_sudo(node, name, change, way):
    path, writer, administrator = await configure(node, name)
    _, _, config, field = MOUNTS[name]
    before = (await node.request("read", path)).data
    with pytest.raises(BadRequest, match=f"provide {field} .*, or use a token with sudo on {path}"):
        await node.request("update", path, writer, change)
    assert (await node.request("read", path)).data == before
    if way == "sudo":
        await node.request("update", path, administrator, change)
    else:
        await node.request("update", path, writer, {**change, field: config[field]})


@pytest.mark.parametrize(("name", "change"), HARMLESS_CHANGES)
async def test_write_without_a_new_recipient_needs_neither_the_credential_nor_sudo(node, name, change):
    path, writer, _ = await configure(node, name)
    response = await node.request("update", path, writer, change)
    assert response is None or not response.warnings


async def test_connection_without_a_password_moves_without_sudo(node):
    path, writer, _ = await configure(node, "postgresql-prefer")
    await node.request("update", path, writer, password="")
    await node.request("update", path, writer, connection_url=POSTGRESQL + "127.0.0.1:2/app")
    assert ":2/" in (await node.request("read", path)).data["connection_details"]["connection_url"]


async def test_sudo_from_a_parent_namespace_allows_a_new_recipient(node):
    await node.request("update", "sys/namespaces/team")
    await enable(node, "auth/ldap", "team/")
    writer, administrator = await create_tokens(node, "team/auth/ldap/config")
    await node.request("update", "team/auth/ldap/config", writer, LDAP)
    move = {"url": "ldaps://127.0.0.1:2"}
    assert "to a new address" in str(await node.expect_error("update", "team/auth/ldap/config", writer, move))
    await node.request("update", "team/auth/ldap/config", administrator, move)


@pytest.fixture
def pod(tmp_path, monkeypatch):
    (tmp_path / "token").write_text("pod-token")
    (tmp_path / "ca.crt").write_text(CA)
    monkeypatch.setattr(client, "POD_DIRECTORY", tmp_path)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.9")
    return tmp_path


FOREIGN_CLUSTER = {"kubernetes_host": "https://127.0.0.1:1", "kubernetes_ca_cert": OTHER_CA}
KMS = {"plugin": "awskms", "region": "eu-west-1", "endpoint": "http://127.0.0.1:1", "verify": False}
AMBIENT_CASES = [
    ("auth/kubernetes", "config", FOREIGN_CLUSTER, {"token_reviewer_jwt": "jwt"}),
    ("auth/kubernetes", "config", FOREIGN_CLUSTER, {"disable_local_ca_jwt": True}),
    ("auth/kubernetes", "config", {"kubernetes_host": "http://127.0.0.9"}, {"token_reviewer_jwt": "jwt"}),
    ("aws", "config/root", {"sts_endpoint": "127.0.0.1:1", "access_key": ""}, AWS_KEY),
    ("auth/aws", "config/client", {"endpoint": "127.0.0.1:1", "access_key": ""}, AWS_KEY),
    ("sys", "external-keys/configs/a", KMS, AWS_KEY),
]


@pytest.mark.guarantee(label="G55")
@pytest.mark.usefixtures("pod")
@pytest.mark.parametrize(("mount", "relative", "config", "own_credential"), AMBIENT_CASES)
async def test_new_recipient_of_the_nodes_identity_needs_sudo(node, mount, relative, config, own_credential):
    path = f"{mount}/{relative}"
    if mount != "sys":
        await enable(node, mount)
    writer, administrator = await create_tokens(node, path)
    for _ in range(2):  # at first, and in place of the caller's own credential
        assert f"or use a token with sudo on {path}" in str(await node.expect_error("update", path, writer, config))
        await node.request("update", path, writer, {**config, **own_credential})
    await node.request("update", path, administrator, config)
    await node.request("update", path, writer, config)


@pytest.mark.usefixtures("pod")
@pytest.mark.parametrize(("mount", "relative", "config"), [case[:3] for case in AMBIENT_CASES[2:5]])
async def test_mount_in_a_namespace_needs_no_sudo_because_it_lacks_the_nodes_identity(node, mount, relative, config):
    await node.request("update", "sys/namespaces/team")
    await enable(node, mount, "team/")
    writer, _ = await create_tokens(node, f"team/{mount}/{relative}")
    assert await node.request("update", f"team/{mount}/{relative}", writer, config) is None


@pytest.mark.parametrize(
    ("config", "is_in_pod"),
    [
        ({"kubernetes_host": "https://127.0.0.9:443", "kubernetes_ca_cert": CA + OTHER_CA}, True),
        ({"kubernetes_host": "kubernetes.default.svc", "kubernetes_ca_cert": CA + OTHER_CA}, True),
        ({"kubernetes_host": "127.0.0.1:1", "kubernetes_ca_cert": CA}, True),
        ({"kubernetes_host": "127.0.0.1:1"}, True),
        (FOREIGN_CLUSTER, False),
    ],
)
async def test_kubernetes_login_needs_no_sudo_for_the_pods_own_api_or_outside_a_pod(node, pod, config, is_in_pod):
    if not is_in_pod:
        (pod / "token").unlink()
    await enable(node, "auth/kubernetes")
    writer, _ = await create_tokens(node, "auth/kubernetes/config")
    assert await node.request("update", "auth/kubernetes/config", writer, config) is None


@pytest.mark.usefixtures("pod")
async def test_kubernetes_engine_needs_its_jwt_to_trust_the_system_cas_instead_of_the_pods(node):
    await enable(node, "kubernetes")
    writer, _ = await create_tokens(node, "kubernetes/config")
    await node.request("update", "kubernetes/config", writer, disable_local_ca_jwt=True)
    await node.request("update", "kubernetes/config", writer, disable_local_ca_jwt=False)
    await node.request("update", "kubernetes/config", writer, service_account_jwt="jwt")
    error = await node.expect_error("update", "kubernetes/config", writer, disable_local_ca_jwt=True)
    assert "another CA" in str(error)
