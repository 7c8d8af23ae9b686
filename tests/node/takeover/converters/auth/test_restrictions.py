"""Legacy fields of auth methods apply, and nothing is converted without one of its restrictions."""

import base64

import pytest
from joserfc import jwk
from support.samples.certificates import SampleCA
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND, put_token

pytestmark = pytest.mark.integration

JWT_ROLE = {"user_claim": "sub", "bound_subject": "ann"}
PROFILE = "arn:aws:iam::123456789012:instance-profile/web"
TAG = base64.b64encode(b"v1:tag").decode()
LDAP = {"url": "ldap://127.0.0.1", "groupfilter": "(member={{.UserDN}})"}

OMITTED_ITEMS = [
    ("jwt", "role/templated", JWT_ROLE | {"token_policies_template_claims": True}),
    ("jwt", "role/future", JWT_ROLE | {"callback_mode": "future"}),
    ("jwt", "role/unbound", {"user_claim": "sub"}),
    ("jwt", "cel/role/program", {"name": "program"}),
    ("aws", "role/any-account", {"auth_type": "iam", "bound_iam_principal_arn_list": ["arn:aws:iam::*"]}),
    ("aws", "role/future", {"bound_ami_id_list": ["ami-1"], "version": 4}),
    ("gcp", "role/future", {"role_type": "run", "bound_service_accounts": ["a"]}),
    (
        "kubernetes",
        "role/selector",
        {"bound_service_account_names": ["a"], "bound_service_account_namespace_selector": "{"},
    ),
]
OMITTED_MOUNTS = [
    ("cert", "crls/unreadable", {"serials": {"x": {}}}),
    ("aws", "whitelist/identity/i-1", {"role": "a", "future": True}),
    ("aws", f"blacklist/roletag/{TAG}", b"{"),
    ("aws", "config/client", {"identity_token_audience": "aws", "role_arn": "arn"}),
    ("azure", "config", {"tenant_id": "t", "identity_token_audience": "azure"}),
    ("gcp", "config", {"iam_custom_endpoint": "http://127.0.0.1:1"}),
    ("jwt", "config", {"jwks_url": "https://127.0.0.1:1", "override_allowed_server_names": ["a"]}),
    ("ldap", "group/denied", {"Policies": "deny"}),
    ("okta", "user/ann", {"Policies": "deny"}),
    ("radius", "user/ann", {"Policies": "deny"}),
    ("github", "struct/map/users/ann", {"value": ["deny"]}),
]


def test_unsupported_role_is_omitted_and_an_unsupported_mount_restriction_omits_the_whole_mount(tmp_path):
    storage = SourceStorage()
    expected = set()
    for number, (mount_type, key, value) in enumerate(OMITTED_ITEMS + OMITTED_MOUNTS):
        storage.mount(f"auth/{number}/", mount_type).put(key, value)
        expected.add(f"auth/{number}/{key if number < len(OMITTED_ITEMS) else ''}")
    storage.mount("auth/vpn/", "radius").put("user/Ann", {"Policies": ["admin"]})
    okta = storage.mount("auth/okta/", "okta")
    okta.put("group/Ops", {"Policies": ["deny"]})
    okta.put("group/ops", {"Policies": ["allow"]})
    storage.mount("auth/ci/", "jwt")
    for internal in ({"role": "a", "role_type": "cel"}, {"role": "b"}):
        put_token(storage, "auth/ci/login", auth={"internal_data": internal}, meta={"role": "a"})
    report = plan(storage, tmp_path)
    assert list_reasons(report).keys() == expected | {"auth/okta/", "sys/leases/lookup/auth/ci/"}
    assert "no effect" in list_reasons(report, "changed")["auth/vpn/users/Ann"]
    assert not report["items"].get("mappings")
    assert not report["items"].get("tokens")


LEGACY_RECORDS = [
    (
        "jwt",
        "role/a",
        JWT_ROLE | {"num_uses": 2, "bound_cidrs": ["10.0.0.1"]},
        {"role_type": "jwt", "token_num_uses": 2, "token_bound_cidrs": ["10.0.0.1"]},
    ),
    (
        "kubernetes",
        "role/a",
        {"bound_service_account_names": ["a"], "bound_service_account_namespaces": ["b"], "BoundCIDRs": ["10.0.0.1"]},
        {"alias_name_source": "serviceaccount_uid", "token_bound_cidrs": ["10.0.0.1"]},
    ),
    ("kubernetes", "config", {"host": "https://127.0.0.1:1"}, {"disable_iss_validation": False}),
    (
        "ldap",
        "config",
        LDAP,
        {"case_sensitive_names": True, "use_pre111_group_cn_behavior": True, "request_timeout": 90},
    ),
    (
        "okta",
        "config",
        {"organization": "a", "is_production": False, "ttl": 60 * SECOND},
        {"production": False, "token_ttl": 60},
    ),
    ("github", "config", {"organization": "a", "max_ttl": 60 * SECOND}, {"token_max_ttl": 60}),
    (
        "aws",
        "role/a",
        {"bound_ami_id": "ami-1", "bound_iam_role_arn": PROFILE, "period": 60 * SECOND},
        {
            "auth_type": "ec2",
            "bound_ami_id": ("ami-1",),
            "bound_iam_instance_profile_arn": (f"{PROFILE}*",),
            "token_period": 60,
        },
    ),
    (
        "gcp",
        "role/a",
        {"role_type": "gce", "project_id": "p", "bound_zone": "z"},
        {"bound_projects": ("p",), "bound_zones": ("z",)},
    ),
    ("aws", "config/client", {"rotation_period": 3600 * SECOND}, {"max_retries": 0}),
]


async def test_legacy_role_fields_are_converted_as_in_vault(tmp_path):
    storage = SourceStorage()
    for number, (mount_type, key, value, _) in enumerate(LEGACY_RECORDS):
        storage.mount(f"auth/{number}/", mount_type).put(key, value)
    legacy = {"Name": "a", "Certificate": SampleCA().pem, "Period": 60 * SECOND, "BoundCIDRs": ["10.0.0.1"]}
    storage.mount("auth/cert/", "cert").put("cert/a", legacy)
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {}
        assert "no longer rotated on a schedule" in list_reasons(node.report, "changed")["auth/8/config/client"]
        for number, (_, key, _, expected) in enumerate(LEGACY_RECORDS):
            data = (await node.request("read", f"auth/{number}/{key}")).data
            assert {name: data[name] for name in expected} == expected
        role = (await node.request("read", "auth/cert/certs/a")).data
        assert (role["token_period"], role["token_bound_cidrs"], role["ocsp_max_retries"]) == (60, ["10.0.0.1"], 4)


async def test_record_that_a_write_would_reject_is_converted_and_listed(tmp_path):
    places = {"bound_projects": ["p"], "bound_zones": ["us-east1-b"], "bound_regions": ["us-west1"]}
    key = jwk.ECKey.generate_key().as_pem(private=False).decode()
    misspelled = {"jwt_validation_pubkeys": [key], "provider_config": {"provider": "azure", "fetch_group": True}}
    records = [
        ("gcp", "role/a", "role/a", {"role_type": "gce"}),
        ("gcp", "role/a", "role/a", {"role_type": "gce", **places}),
        ("cert", "cert/a", "certs/a", {"Name": "a", "Certificate": SampleCA().issue().pem, "OcspEnabled": True}),
        ("jwt", "config", "config", misspelled),
        ("jwt", "role/a", "role/a", JWT_ROLE | {"token_num_uses": 1}),
    ]
    storage = SourceStorage()
    for number, (mount_type, stored_key, _, value) in enumerate(records):
        storage.mount(f"auth/{number}/", mount_type, config={"token_type": 2}).put(stored_key, value)
    storage.mount("auth/userpass/", "userpass").put("user/ann", {"Password": "secret\n"})
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {}
        assert (await node.request("update", "auth/userpass/login/ann", "", password="secret\n")).auth
        components = node.core.components
        for number, (_, _, path, _) in enumerate(records):
            mount = components.mounts.get(f"auth/{number}/")
            view = components.scope.view(mount.storage_prefix)
            engine_type = components.plugins.find_mount_type(mount)
            checks = (*engine_type.build_use_limit_checks(mount), *engine_type.record_checks)
            assert [rejected for check in checks async for rejected, _ in check.iter_rejections(view)] == [path]
            assert (await node.request("read", mount.path + path)).data
