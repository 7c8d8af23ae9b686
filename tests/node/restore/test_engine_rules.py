"""The records of auth methods and of engines with an external system, through a restore. No such system is called."""

from base64 import b64encode

import pytest
import trustme
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.clusters.restores import running_restoring_node

from strongroom_node.auth.aws import lists
from strongroom_node.plugin_host.binary import HostSettings
from strongroom_node.plugin_host.host import PluginDescription

pytestmark = pytest.mark.integration

URL = "https://127.0.0.1:1"
AWS_ROLE = {"auth_type": "ec2", "bound_ami_id": "ami-1", "role_tag": "VaultRole"}
GCP_ROLE = {"type": "iam", "bound_service_accounts": "*", "bound_projects": "shop"}


@pytest.fixture
def node(root_node):
    return root_node


async def enable(node, mount: str) -> None:
    await node.write(f"sys/{mount}" if "/" in mount else f"sys/mounts/{mount}", type=mount.removeprefix("auth/"))


def get_view(node, mount: str):
    return node.store.barrier.view(node.core.components.mounts.get(f"{mount}/").storage_prefix)


async def plant(node, mount: str, records: dict[str, bytes | None]) -> None:
    with get_view(node, mount).transaction() as tx:
        for key, value in records.items():
            if value is None:
                tx.delete(key)
            else:
                tx.put(key, value)
    await tx.commit()


CONNECTIONS = [
    ("aws", "config/root", "secret_key", {"access_key": "AKIA"}),
    ("auth/aws", "config/client", "secret_key", {"access_key": "AKIA"}),
    ("azure", "config", "client_secret", {"subscription_id": "s", "tenant_id": "t", "client_id": "c"}),
    ("auth/azure", "config", "client_secret", {"resource": "r", "tenant_id": "t", "client_id": "c"}),
    ("ldap", "config", "bindpass", {"url": "ldap://127.0.0.1:1", "binddn": "cn=a"}),
    ("auth/ldap", "config", "bindpass", {"url": "ldap://127.0.0.1:1", "binddn": "cn=a"}),
    ("consul", "config/access", "token", {"address": URL}),
    ("nomad", "config/access", "token", {"address": URL}),
    ("rabbitmq", "config/connection", "password", {"connection_uri": URL, "username": "a", "verify_connection": False}),
    ("kubernetes", "config", "service_account_jwt", {"kubernetes_host": URL, "disable_local_ca_jwt": True}),
]


async def test_changed_root_credential_stays_and_a_deleted_one_returns(node):
    for mount, path, secret_name, fields in CONNECTIONS:
        await enable(node, mount)
        await node.write(f"{mount}/{path}", body=fields | {secret_name: "old-secret"})
    paths = sorted(f"{mount}/{path}" for mount, path, *_ in CONNECTIONS)
    archive = await node.save()
    for mount, path, secret_name, fields in CONNECTIONS:
        await node.write(f"{mount}/{path}", body=fields | {secret_name: "new-secret"})
    await node.restore(archive)
    assert await node.read_report() == {"changed": paths}
    for mount, path, *_ in CONNECTIONS:
        assert b"new-secret" in get_view(node, mount).get(path), mount
        await plant(node, mount, {path: None})  # not every engine has a path that deletes it
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": paths}
    for mount, path, *_ in CONNECTIONS:
        assert b"old-secret" in get_view(node, mount).get(path), mount


ROLES = [
    ("aws", "roles/", {"credential_type": "iam_user", "iam_groups": "people"}),
    ("consul", "roles/", {"consul_policies": "read"}),
    ("nomad", "role/", {"policies": "read"}),
    ("rabbitmq", "roles/", {"tags": "management"}),
    ("kubernetes", "roles/", {"allowed_kubernetes_namespaces": "*", "service_account_name": "app"}),
    ("auth/aws", "role/", AWS_ROLE | {"role_tag": ""}),
    ("auth/azure", "role/", {"bound_group_ids": "g"}),
    ("auth/gcp", "role/", GCP_ROLE),
    ("auth/github", "map/teams/", {"value": "read"}),
    ("auth/jwt", "role/", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "app"}),
    ("auth/kubernetes", "role/", {"bound_service_account_names": "a", "bound_service_account_namespaces": "a"}),
    ("auth/ldap", "groups/", {"policies": "read"}),
    ("auth/okta", "groups/", {"policies": "read"}),
]


async def test_deleted_role_returns_and_a_later_one_stays(node):
    for mount, path, fields in ROLES:
        await enable(node, mount)
        await node.write(f"{mount}/{path}earlier", **fields)
    archive = await node.save()
    for mount, path, fields in ROLES:
        await node.delete(f"{mount}/{path}earlier")
        await node.write(f"{mount}/{path}later", **fields)
    await node.restore(archive)
    assert await node.read_report() == {"kept": sorted(f"{mount}/{path}later" for mount, path, _ in ROLES)}
    for mount, path, _ in ROLES:
        assert (await node.request("list", f"{mount}/{path}")).data["keys"] == ["earlier", "later"], mount


async def test_deleted_user_stays_deleted_and_a_later_one_stays(node):
    paths = ["auth/github/map/users/", "auth/ldap/users/", "auth/okta/users/", "auth/radius/users/"]
    for path in paths:
        await enable(node, "/".join(path.split("/")[:2]))
        await node.write(f"{path}earlier", policies="read", value="read")
    archive = await node.save()
    for path in paths:
        await node.delete(f"{path}earlier")
        await node.write(f"{path}later", policies="read", value="read")
    await node.restore(archive)
    expected = {"still_deleted": [f"{path}earlier" for path in paths], "kept": [f"{path}later" for path in paths]}
    assert await node.read_report() == expected
    for path in paths:
        assert (await node.request("list", path)).data["keys"] == ["later"]


@pytest.mark.parametrize(("mount", "fields"), [("auth/aws", AWS_ROLE), ("auth/gcp", GCP_ROLE)])
async def test_recreated_cloud_role_gets_the_earlier_settings_and_keeps_its_id(node, mount, fields):
    path = f"{mount}/role/app"
    await enable(node, mount)
    await node.write(path, **fields, token_policies="earlier")
    archive = await node.save()
    await node.delete(path)
    await node.write(path, **fields, token_policies="later")
    role_id = (await node.read(path))["role_id"]
    await node.restore(archive)
    role = await node.read(path)
    assert (role["token_policies"], role["role_id"]) == (["earlier"], role_id)


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_role_tag_of_a_deleted_aws_role_is_valid_again_only_if_the_role_is_reported(node, is_recreated):
    path = "auth/aws/role/app"
    await enable(node, "auth/aws")
    await node.write(path, **AWS_ROLE)
    tag = b64encode((await node.write(f"{path}/tag")).data["tag_value"].encode()).decode()  # it may contain "//"
    archive = await node.save()
    await node.delete(path)
    if is_recreated:
        await node.write(path, **AWS_ROLE)
    await node.restore(archive)
    assert await node.read_report() == ({} if is_recreated else {"returned_with_credentials": [path]})
    assert await node.succeeds("update", f"auth/aws/roletag-denylist/{tag}") != is_recreated  # it verifies the tag


async def test_denials_completed_logins_and_unfinished_rotations_stay_as_they_are(node):
    directories = [
        ("auth/aws", f"{lists.DENY_LIST}/"),
        ("auth/aws", f"{lists.ACCESS_LIST}/"),
        ("auth/oidc", "state/ffffffffffffffff/"),
        *((mount, "root-key-deletion/") for mount in ("aws", "azure", "gcp", "auth/azure", "auth/gcp")),
    ]
    for mount in {mount for mount, _ in directories}:
        await enable(node, mount)
    for mount, directory in directories:
        await plant(node, mount, {f"{directory}earlier": b"1"})
    archive = await node.save()
    for mount, directory in directories:
        await plant(node, mount, {f"{directory}earlier": None, f"{directory}later": b"1"})
    await node.restore(archive)
    for mount, directory in directories:
        assert get_view(node, mount).list_page(directory) == ["later"], mount


async def create_certificate(node) -> str:
    response = await node.write("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
    return response.data["certificate"]


async def test_replaced_certificate_of_a_role_stays_and_a_deleted_role_is_reported(node):
    await enable(node, "pki")
    leaked = await create_certificate(node)
    replacement = await create_certificate(node)
    await enable(node, "auth/cert")
    for name in ("deleted", "replaced", "edited"):
        await node.write(f"auth/cert/certs/{name}", certificate=leaked, token_policies="earlier")
    archive = await node.save()
    await node.delete("auth/cert/certs/deleted")
    for name, certificate in (("replaced", replacement), ("edited", leaked), ("later", leaked)):
        await node.write(f"auth/cert/certs/{name}", certificate=certificate, token_policies="later")
    await node.restore(archive)
    assert await node.read_report() == {
        "returned_with_credentials": ["auth/cert/certs/deleted"],
        "changed": ["auth/cert/certs/replaced"],
        "kept": ["auth/cert/certs/later"],
    }
    role = await node.read("auth/cert/certs/replaced")
    assert (role["certificate"], role["token_policies"]) == (replacement, ["earlier"])


@pytest.mark.parametrize(
    ("mount", "name", "fields"),
    [
        ("auth/jwt", "jwt_validation_pubkeys", {}),
        ("auth/kubernetes", "pem_keys", {"kubernetes_host": URL, "disable_local_ca_jwt": True}),
        ("auth/okta", "api_token", {"org_name": "shop"}),
        ("auth/radius", "secret", {"host": "127.0.0.1"}),
    ],
)
async def test_replaced_key_of_an_auth_method_is_reported_when_it_returns(node, mount, name, fields):
    async def replace_key() -> None:
        public_key = ec.generate_private_key(ec.SECP256R1()).public_key()
        pem = public_key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        await node.write(f"{mount}/config", body=fields | {name: pem if name.endswith("keys") else pem.split()[4]})

    await enable(node, mount)
    await replace_key()
    archive = await node.save()
    assert await node.preview(archive) == {}
    await replace_key()
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": [f"{mount}/config"]}


async def test_deleted_crl_returns_and_a_later_one_stays(node):
    await enable(node, "pki")
    await node.write("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
    crl = (await node.read("pki/cert/crl"))["certificate"]
    await enable(node, "auth/cert")
    await node.write("auth/cert/crls/earlier", crl=crl)
    archive = await node.save()
    await node.delete("auth/cert/crls/earlier")
    await node.write("auth/cert/crls/later", crl=crl)
    await node.restore(archive)
    assert (await node.request("list", "auth/cert/crls")).data["keys"] == ["earlier", "later"]


@pytest.mark.parametrize(
    ("mount", "key"),
    [
        ("ldap", "reserved/name"),
        ("kubernetes", "reserved/name"),
        ("database", "user/pg/name"),
        ("database", "removed/pg"),
    ],
)
async def test_erased_mount_returns_without_the_records_of_its_leases(node, mount, key):
    await enable(node, mount)
    await plant(node, mount, {key: b"lease"})
    archive = await node.save()
    await node.delete(f"sys/mounts/{mount}")
    await node.delete(f"sys/trash/mounts/{mount}")
    await node.restore(archive)
    assert get_view(node, mount).walk("") == []


async def test_mount_of_an_external_plugin_stays_as_it_is_even_if_it_has_a_built_in_name(tmp_path, monkeypatch):
    async def inspect(_binary):
        return PluginDescription("secret", "")

    (tmp_path / "consul").touch(0o700)
    async with running_restoring_node(tmp_path / "node", plugin_settings=HostSettings(str(tmp_path))) as node:
        monkeypatch.setattr(node.core.components.plugins.external.host, "inspect", inspect)
        await node.write("sys/plugins/catalog/secret/consul", command="consul", sha256="ab" * 32)
        await enable(node, "consul")
        await plant(node, "consul", {"role/deleted": b"1", "role/changed": b"1"})
        archive = await node.save()
        await plant(node, "consul", {"role/deleted": None, "role/changed": b"2", "role/later": b"2"})
        await node.restore(archive)
        assert await node.read_report() == {"unchanged": ["consul/"]}
        view = get_view(node, "consul")
        assert {key: view.get(key) for key in view.walk("")} == {"role/changed": b"2", "role/later": b"2"}


async def test_deleted_role_of_the_cert_method_is_named_when_it_returns(root_node):
    await root_node.write("sys/auth/cert", type="cert")
    await root_node.write("auth/cert/certs/web", certificate=trustme.CA().cert_pem.bytes().decode())
    archive = await root_node.save()
    await root_node.delete("auth/cert/certs/web")
    await root_node.restore(archive)
    assert await root_node.read_report() == {"returned_with_credentials": ["auth/cert/certs/web"]}
