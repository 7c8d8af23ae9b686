"""No auth method returns with fewer restrictions."""

import json
import time

import pytest
from msgspec.structs import replace
from support.handback.result import hand_back_node
from support.samples.certificates import SampleCA

from strongroom_node.auth.approle.engine import ROLES
from strongroom_node.auth.approle.secret_id_store import SecretID, put_secret_id
from strongroom_node.handback.converters.identity.ldap_aliases import derive_alias_name
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.tokens.roles import ROLES as TOKEN_ROLES
from strongroom_node.tokens.roles import TokenRole


async def write_all(node, method, bodies, path=None, **options):
    """Enable an auth method, write bodies by path, and return its entry in `sys/auth`."""
    path = path or method
    await node.request("update", f"sys/auth/{path}", type=method, **options)
    for name, body in bodies.items():
        await node.request("update", f"auth/{path}/{name}", **body)
    return (await node.request("read", "sys/auth")).data[f"{path}/"]


def read_record(returned, mount, key):
    return json.loads(returned.list_records(f"auth/{mount}/")[key])


async def test_field_that_the_target_cannot_enforce_omits_its_item(node, tmp_path):
    ca, other_ca = (SampleCA(now=time.time()).pem for _ in range(2))
    certs = {
        "certs/organization": {"certificate": ca, "allowed_organizations": "a"},
        "certs/fresh": {"certificate": ca, "ocsp_enabled": True, "ocsp_this_update_max_age": 60},
        "certs/responder": {"certificate": ca, "ocsp_ca_certificates": other_ca},
        "certs/bound": {"certificate": ca, "token_strictly_bind_ip": True},
    }
    await write_all(node, "cert", certs)
    await write_all(node, "oidc", {"role/device": {"user_claim": "sub", "callback_mode": "device"}})
    await write_all(node, "ldap", {"config": {"userdn": "dc=a", "userfilter": "(&(cn={{.Username}})(mail=*))"}})
    await node.request("update", "auth/token/roles/plain", allowed_policies="a")
    by_target = {
        "vault": {"cert/certs/bound", "oidc/role/device"},
        "openbao": {"cert/certs/organization", "cert/certs/fresh"},
    }
    for target, paths in by_target.items():
        returned = await hand_back_node(node, tmp_path, target)
        assert returned.omitted.keys() == {f"auth/{path}" for path in (*paths, "cert/certs/responder", "ldap/config")}
        assert len(returned.list_records("auth/cert/")) == (2 if target == "vault" else 1)
        assert returned.list_records("auth/ldap/") == {}
        assert ("register its plugin" in returned.changed.get("auth/ldap/", "")) == (target == "openbao")
        assert returned.read_json("sys/token/roles/plain")["allowed_policies"] == ["a"]


async def test_batch_token_role_with_a_use_limit_is_omitted(node, tmp_path):
    with node.core.components.barrier.view("token/").transaction() as tx:  # only a takeover stores such a role
        TOKEN_ROLES.put(tx, "old", None, TokenRole(name="old", token_type="batch", token_num_uses=1))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    assert "token_num_uses" in returned.omitted["auth/token/roles/old"]
    assert "sys/token/roles/old" not in returned.records


async def test_defaults_that_are_laxer_in_the_target_are_made_explicit(node, tmp_path):
    config = {"kubernetes_host": "https://kubernetes.test", "disable_iss_validation": False}
    await write_all(node, "kubernetes", {"config": config})
    await write_all(node, "ldap", {"config": {"deny_null_bind": False, "groupdn": "dc=a", "groupfilter": ""}})
    role = {"role/once": {"token_num_uses": 1}}
    await write_all(node, "approle", role, config={"token_type": "default-batch"})
    returned = await hand_back_node(node, tmp_path)
    assert read_record(returned, "kubernetes", "config")["issuer"] == "kubernetes/serviceaccount"
    ldap = read_record(returned, "ldap", "config")
    assert (ldap["deny_null_bind"], ldap["groupfilter"]) == (True, "(!(objectClass=*))")
    assert read_record(returned, "approle", "role/once")["token_type"] == 1
    assert {"auth/kubernetes/config", "auth/ldap/config", "auth/approle/role/once"} <= returned.changed.keys()


async def test_secret_id_returns_only_with_the_targets_hash_and_within_its_roles_addresses(node, tmp_path):
    roles = {f"role/{name}": {"role_id": name} for name in ("old", "narrow")}
    entry = await write_all(node, "approle", roles | {"role/twin": {"role_id": "OLD"}})
    view = node.core.components.barrier.view(f"auth/{entry['uuid']}/")
    with view.transaction() as tx:
        role = ROLES.get(tx, "old")
        ROLES.put(tx, "old", role, replace(role, uses_hmac=False))
    await tx.commit()
    for name in ("old", "twin"):
        await node.request("update", f"auth/approle/role/{name}/secret-id")
    with view.transaction() as tx:
        expired = SecretID(accessor="expired", created=1, updated=1, expires=2)
        put_secret_id(tx, f"{ROLES.get(tx, 'narrow').secret_id_prefix}/00", expired)
    await tx.commit()
    accessors = []
    for cidrs in (["10.1.0.0/16", "10.2.0.0/16"], ["10.2.0.0/16"]):
        response = await node.request("update", "auth/approle/role/narrow/secret-id", token_bound_cidrs=cidrs)
        accessors.append(response.data["secret_id_accessor"])
    await node.request("update", "auth/approle/role/narrow", token_bound_cidrs=["10.1.0.0/16"])
    returned = await hand_back_node(node, tmp_path)
    paths = ("old/secret-id", "twin", f"narrow/secret-id-accessor/{accessors[1]}")
    assert returned.omitted.keys() == {f"auth/approle/role/{path}" for path in paths}
    records = returned.list_records("auth/approle/")
    assert {key for key in records if key.startswith("role/")} == {"role/old", "role/narrow"}
    (secret,) = (json.loads(value) for key, value in records.items() if key.startswith("secret_id/"))
    assert (secret["secret_id_accessor"], secret["token_cidr_list"]) == (accessors[0], ["10.1.0.0/16"])


async def test_ldap_has_no_configuration_if_a_restricted_user_would_get_a_new_entity(node, tmp_path):
    restrictions = {"disabled": {"disabled": True}, "policies": {"policies": ["p"]}, "plain": {}}
    for path, fields in restrictions.items():
        entry = await write_all(node, "ldap", {"config": {"upndomain": "example.test"}}, path)
        entity_id = (await node.request("update", "identity/entity", **fields)).data["id"]
        alias = {"name": "ann@example.test", "mount_accessor": entry["accessor"], "canonical_id": entity_id}
        await node.request("update", "identity/entity-alias", **alias)
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted.keys() == {"auth/disabled/config", "auth/policies/config"}
    assert "get a new entity" in returned.changed["auth/plain/login"]


@pytest.mark.parametrize(
    ("settings", "name", "in_vault", "in_openbao"),
    [
        ({}, "ann", "ann", "cn=ann,dc=a"),
        ({}, "Lee, Ann", "Lee, Ann", None),
        ({"username_as_alias": True}, "ann", "ann", "ann"),
        ({"discoverdn": True}, "cn=ann,ou=b,dc=a", None, None),
        ({"upndomain": "a.test"}, "ann@a.test", None, "ann@a.test"),
        ({"upndomain": "a.test", "userattr": "sAMAccountName", "discoverdn": True}, "ann@a.test", "ann", "ann"),
        ({"upndomain": "a.test", "userattr": "userPrincipalName"}, "ann@a.test", "ann@a.test", "ann@a.test"),
    ],
)
def test_ldap_alias_gets_the_name_that_the_target_reports(settings, name, in_vault, in_openbao):
    settings = Settings(userdn="dc=a", **settings)
    assert derive_alias_name(settings, name, is_openbao=False) == in_vault
    assert derive_alias_name(settings, name, is_openbao=True) == in_openbao
