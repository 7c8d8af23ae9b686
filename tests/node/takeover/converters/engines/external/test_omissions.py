"""What the converters of the AWS, Consul, Kubernetes, LDAP and RabbitMQ engines omit, and their legacy records."""

import hashlib

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND, build_batch_token, format_time, put_lease, put_token

from strongroom_node.engines.ldap.records import ACCOUNTS, CONFIG, STATIC_ROLES, hash_name

pytestmark = pytest.mark.integration

LDAP = {"url": "ldap://127.0.0.1:1", "binddn": "cn=vault,o=x", "bindpass": "new", "userdn": "o=x"}


def build_ldap_role(username, **account):
    defaults = {"username": username, "password": "a", "last_vault_rotation": format_time(-60)}
    return {"static_account": defaults | {"rotation_period": 3600 * SECOND} | account}


def test_mount_with_unsupported_config_is_omitted_so_that_it_cannot_fall_back_to_the_nodes_credentials(tmp_path):
    storage = SourceStorage()
    federation = {"identity_token_audience": "vault"}
    configurations = {
        "aws": ("config/root", federation),
        "azure": ("config", federation),
        "gcp": ("config", {"CredentialsRaw": '{"type": "external_account"}'}),
        "kubernetes": ("config", {"service_account_jwt": "two\nlines"}),
        "consul": ("config/access", {"address": "a", "scheme": "ftp"}),
        "rabbitmq": ("config/connection", {"connection_uri": "s3cret"}),
        "ldap": ("config", {"LDAP": LDAP, "self_managed": True}),
    }
    for mount_type, (key, configuration) in configurations.items():
        storage.mount(f"{mount_type}/", mount_type).put(key, configuration)
    reasons = list_reasons(plan(storage, tmp_path))
    assert reasons.keys() == {f"{mount_type}/" for mount_type in configurations}
    assert "s3cret" not in str(reasons)


@pytest.mark.smoke
async def test_roles_with_unsupported_restrictions_and_interrupted_changes_are_omitted(tmp_path):
    storage = SourceStorage()
    aws, consul, kubernetes = (storage.mount(f"{name}/", name) for name in ("aws", "consul", "kubernetes"))
    aws.put("role/user", {"credential_types": ["iam_user"], "version": 1})
    aws.put("policy/user", b"{}")
    aws.put("policy/old", b"{}")
    aws.put("role/both", {"credential_types": ["iam_user", "federation_token"]})
    aws.put("role/pinned", {"credential_types": ["iam_user"], "prohibit_flexible_cred_path": True})
    for name, fields in {"a": {}, "b": {}, "c": {"username": "c", "assume_role_arn": "arn"}}.items():
        aws.put(f"static-roles/{name}", {"username": "app", "rotation_period": 3600 * SECOND} | fields)
        aws.put(f"static-creds/{name}", {"access_key": name, "secret_key": "s"})
    aws.put("wal/1", {"type": "user", "data": {"UserName": "half-created"}})
    consul.put("policy/rules", {"policy": 'key "" {}', "policies": ["a"]})
    consul.put("policy/management", {"token_type": "management", "policies": ["read-only"]})
    put_lease(storage, "consul/creds/rules", {"secret_type": "token", "token": "secret"})
    kubernetes.put("roles/typo", {"allowed_kubernetes_namespaces": ["a"], "generated_role_rules": '{"rules":[{}]}'})
    objects = {"created_service_account": "../x", "created_role_binding": "../x", "created_role_type": "Role"}
    put_lease(storage, "kubernetes/creds/a", {"secret_type": "kube_token", "service_account_namespace": "a", **objects})
    async with taken_over(storage, tmp_path, hold=True) as node:
        reasons = list_reasons(node.report)
        assert reasons.keys() == {
            "consul/roles/management",
            *("aws/roles/old", "aws/roles/both", "aws/roles/pinned", "aws/static-roles/b", "aws/static-roles/c"),
            *("aws/wal/1", "consul/roles/rules", "kubernetes/roles/typo"),
            *("sys/leases/lookup/consul/", "sys/leases/lookup/kubernetes/"),
        }
        assert "half-created" in reasons["aws/wal/1"]
        assert node.report["due"]["next_rotation"] == format_time(3600).replace("+00:00", "Z")
        assert (await node.request("read", "aws/static-creds/a")).data["access_key"] == "a"


@pytest.mark.parametrize("issue_token", [put_token, build_batch_token])
async def test_ldap_keeps_pending_passwords_and_links_check_outs_to_their_own_leases(tmp_path, issue_token):
    storage = SourceStorage()
    mount = storage.mount("ldap/", "openldap")
    rotation = {"last_bind_password": "old", "last_bind_password_rotation": format_time(-599)}
    mount.put("config", {"LDAP": LDAP | rotation})
    mount.put("static-role/team/app", build_ldap_role("app"))
    mount.put("static-role/twin", build_ldap_role("other", dn="CN=app,o=x"))
    pending = {"role_name": "team/app", "username": "app", "last_vault_rotation": format_time(-60), "new_password": "b"}
    mount.put("wal/1", {"type": "staticRotationKey", "data": pending})
    borrower, former = issue_token(storage), put_token(storage)
    salted = hashlib.sha1((mount.entry["uuid"] + borrower).encode()).hexdigest()
    for name, username in (("desks", "desk"), ("taken", "app")):
        mount.put(f"library/{name}", {"service_account_names": [username]})
        mount.put(f"checkout/{username}", {"is_available": False, "borrower_client_token": salted})
        mount.put(f"password/{username}", "current")
    internal = {"secret_type": "checkout-creds", "set_name": "desks", "service_account_name": "desk"}
    stale = put_lease(storage, "ldap/library/desks/check-out", internal, former, data={"password": "previous"})
    renewed = put_lease(storage, "ldap/library/desks/check-out", internal, borrower)
    put_lease(storage, "ldap/library/desks/check-out", internal, former)
    async with taken_over(storage, tmp_path, hold=True) as node:
        assert list_reasons(node.report).keys() == {"ldap/static-role/twin", "ldap/library/taken"}
        components = node.core.components
        view = components.router.find("ldap/").engine.view
        assert CONFIG.get(view).bind_passwords == ("new", "old")
        assert STATIC_ROLES.get(view, "team/app").passwords.pending_password == "b"
        check_out = ACCOUNTS.get(view, hash_name("desk")).check_out
        assert check_out.token_hash == hash_name(components.tokens.lookup(borrower).key)
        assert components.leases.get_stored(renewed).internal["check_out"] == check_out.id
        assert components.leases.get_stored(stale).internal["check_out"] != check_out.id
