"""A credential that works on the source works here, or the plan names it."""

import base64
import uuid

import bcrypt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from support.fakes import kubernetes
from support.samples.certificates import SampleCA
from support.takeover.storage import SourceStorage, encode_protobuf, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND, put_token

from strongroom_node.auth.kubernetes.account import validate_token
from strongroom_node.auth.kubernetes.engine import Role
from strongroom_node.sdk.errors import CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.mount import Mount

pytestmark = pytest.mark.integration

LONG_PASSWORD = "p" * 100
HASH = base64.b64encode(bcrypt.hashpw(LONG_PASSWORD[:72].encode(), bcrypt.gensalt(4))).decode()
HOUR = 3600 * SECOND
IAM = "arn:aws:iam::123456789012"


async def test_long_password_logs_in_until_it_is_replaced_and_token_settings_have_their_old_effect(tmp_path):
    storage = SourceStorage()
    limits = {"TTL": 24 * HOUR, "MaxTTL": 8 * HOUR, "BoundCIDRs": ["10.0.0.0/33", "127.0.0.1"]}
    storage.mount("auth/people/", "userpass").put("user/ann", {"PasswordHash": HASH, **limits})
    token = put_token(storage, bound_cidrs=["10.0.0.0/33", "127.0.0.1"])
    login = ("update", "auth/people/login/ann", "")
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {}
        assert [entry["reason"][:15] for entry in node.report["changed"]] == ["its bound_cidrs", "its ttl is lowe"]
        assert node.core.components.tokens.lookup(token).bound_cidrs == ("127.0.0.1",)
        assert (await node.request(*login, password=LONG_PASSWORD)).auth.lease_duration == 8 * 3600
        await node.request("update", "auth/people/users/ann", token_policies="a")
        assert isinstance(await node.expect_error(*login, password=LONG_PASSWORD, address="10.0.0.1"), PermissionDenied)
        await node.request("update", "auth/people/users/ann/password", password=LONG_PASSWORD[:72])
        assert isinstance(await node.expect_error(*login, password=LONG_PASSWORD), CredentialsInvalid)


async def test_carried_alias_matches_in_any_case_and_under_its_former_name_until_an_operator_renames_it(tmp_path):
    storage = SourceStorage()
    accessor = storage.mount("auth/ci/", "jwt").accessor
    ids = [str(uuid.UUID(int=number)) for number in range(6)]
    aliases = [{7: "Ann.Lee"}, {7: "Bob B", 6: [{1: "name", 2: "bob"}, {1: "rawUsername", 2: "bob"}]}, {7: "Eve E"}]
    entities = [
        {2: ids[index], 3: f"no\u00a0break {index}", 1: {1: ids[index + 3], 4: accessor, **alias}}
        for index, alias in enumerate(aliases)
    ]
    bucket = encode_protobuf({2: [{1: entity[2], 2: {2: entity}} for entity in entities]})
    storage.mount("identity/", "identity").put("packer/buckets/0", bucket)
    mount = Mount(uuid="u", path="auth/ci/", type="jwt", accessor=accessor)
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {}
        log_in = node.core.components.identity.ensure_entity
        assert [await log_in(mount, name) for name in ("ann.lee", "ANN.LEE")] == [ids[0]] * 2
        assert await log_in(mount, "other@a", {"name": "other"}, former_names=["Bob B"]) not in ids
        assert await log_in(mount, "bob@a", {"name": "bob"}, former_names=["Bob B"]) == ids[1]
        assert await log_in(mount, "eve@a", {"name": "eve"}, former_names=["Eve E"]) == ids[2]
        await node.request("update", f"identity/entity-alias/id/{ids[3]}", name="Lee")
        with pytest.raises(PermissionDenied):
            await log_in(mount, "lee")


async def test_kubernetes_configuration_without_an_issuer_accepts_any_until_it_is_written(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/pods/", "kubernetes").put("config", {"host": "https://127.0.0.1:1"})
    token = kubernetes.FakeCluster().token()
    role = Role(account_names=("*",), namespaces=("*",))
    async with taken_over(storage, tmp_path) as node:
        engine = node.core.components.router.find("auth/pods/").engine
        assert validate_token(token, role, engine.get_config(), 5).name == "web"
        fields = {"kubernetes_host": "https://127.0.0.1:1", "disable_iss_validation": False}
        await node.request("update", "auth/pods/config", **fields)
        with pytest.raises(PermissionDenied, match="issuer"):
            validate_token(token, role, engine.get_config(), 5)


APPROLE = {"role_id": "a", "hmac_key": "key", "bind_secret_id": True}
LDAP = {"url": "ldap://127.0.0.1"}
OIDC = {"oidc_discovery_url": "https://127.0.0.1:1", "oidc_client_id": "a", "oidc_client_secret": "hunter2"}
CHANGES = [
    ("approle", "role/a", APPROLE | {"token_bound_cidrs": ["10.0.0.1"]}, "role/a", "restrict the login"),
    ("aws", "role/a", {"auth_type": "iam", "bound_iam_principal_arn_list": [f"{IAM}:root"] * 65}, "login", "POST"),
    ("azure", "role/a", {"bound_group_ids": ["g"], "bound_locations": ["x"]}, "role/a", "every binding"),
    ("gcp", "role/a", {"role_type": "iam", "bound_service_accounts": ["a"]}, "login", "aud claim"),
    ("github", "config", {"organization": "a", "base_url": "https://127.0.0.1:1"}, "config", "redirects"),
    ("jwt", "config", {"oidc_discovery_url": "https://127.0.0.1:1"}, "config", "discovery document"),
    ("oidc", "config", OIDC, "config", "same case"),
    ("kubernetes", "config", {"host": "https://127.0.0.1:1"}, "login", "not renewed"),
    ("ldap", "config", LDAP | {"upndomain": "example.org"}, "config", "renames the alias"),
    ("ldap", "config", LDAP, "config", "several values"),
    ("okta", "config", {"organization": "a"}, "login", "45 seconds"),
    ("radius", "config", {"host": "127.0.0.1", "secret": "s", "port": 1}, "login", "surplus spaces"),
]
OMISSIONS = [
    ("approle", "role/a", APPROLE | {"role_id": "a" * 257}, "role_id"),
    ("approle", "role/a", APPROLE | {"token_num_uses": -1}, "token_num_uses"),
    ("approle", "role/a", APPROLE | {"token_bound_cidrs": ["/run/socket"]}, "token_bound_cidrs"),
    ("aws", "role/a", {"auth_type": "iam", "bound_iam_principal_arn_list": ["arn:*"]}, "bound_iam_principal_arn"),
    ("aws", "config/sts/123456789012", {"sts_role": "hunter2"}, "sts_role"),
    ("cert", "cert/a", {"Name": "a", "Certificate": "hunter2"}, "certificate"),
    ("gcp", "role/a", {"role_type": "iam", "bound_service_accounts": ["a"], "max_jwt_exp": 2 * HOUR}, "max_jwt_exp"),
    ("jwt", "role/a", {"user_claim": "a", "bound_subject": "a", "claim_mappings": {"a": "role"}}, "claim_mappings"),
    ("kubernetes", "config", {"host": "https://127.0.0.1:1", "pem_keys": ["hunter2"]}, "pem_keys"),
    ("okta", "config", {"organization": "hunter2/"}, "org_name"),
    ("radius", "config", {"host": "127.0.0.1", "secret": "hunter2", "port": 70000}, "port"),
]


def test_plan_names_stricter_rules_and_for_an_omission_one_field_with_its_command(tmp_path):
    storage = SourceStorage()
    weak_ca = SampleCA(key=ec.generate_private_key(ec.SECP256K1()))
    role = {"Name": "a", "Certificate": SampleCA().pem + weak_ca.pem}
    changes = [*CHANGES, ("cert", "cert/a", role, "certs/a", "CA certificate 2 cannot log in")]
    for number, (mount_type, key, value, *_) in enumerate(changes + OMISSIONS):
        storage.mount(f"auth/{number}/", mount_type).put(key, value)
    storage.mount("auth/unused/", "gcp")
    report = plan(storage, tmp_path)
    for number, (*_, path, text) in enumerate(changes):
        reasons = [entry["reason"] for entry in report["changed"] if entry["path"] == f"auth/{number}/{path}"]
        assert any(text in reason for reason in reasons), (number, text)
    omissions = {int(path.split("/")[1]): reason for path, reason in list_reasons(report).items()}
    assert len(omissions) == len(OMISSIONS)
    for number, (*_, field) in enumerate(OMISSIONS, len(changes)):
        assert f"its {field} " in omissions[number]
        assert f"vault write auth/{number}/" in omissions[number]
    assert "hunter2" not in str(report)
    assert "unused" not in str(report)


def test_audit_rotation_options_that_vault_ignored_are_dropped(tmp_path):
    storage = SourceStorage()
    options = {"file_path": "stdout", "max_files": "3"}
    storage.put("core/audit", {"entries": [{"path": "file/", "type": "file", "options": options}]})
    assert "rotation options" in list_reasons(plan(storage, tmp_path), "changed")["sys/audit/file/"]
