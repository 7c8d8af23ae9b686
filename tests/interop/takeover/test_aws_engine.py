"""The roles, static roles and leases of an AWS mount survive a takeover. Both endpoints are a local moto server."""

from types import SimpleNamespace

import pytest
from support.servers.moto import ACCOUNT, REGION, running_moto
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]

DOCUMENT = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}'
POLICY = f"arn:aws:iam::{ACCOUNT}:policy/read"
STS_TTLS = {"default_sts_ttl": "1h", "max_sts_ttl": "2h"}
ROLES = {
    "iam_user": {
        "policy_arns": [POLICY],
        "policy_document": DOCUMENT,
        "iam_groups": ["people"],
        "iam_tags": {"a": "b"},
        "user_path": "/apps/",
        "permissions_boundary_arn": POLICY,
    },
    "assumed_role": {
        "role_arns": [f"arn:aws:iam::{ACCOUNT}:role/app"],
        "external_id": "secret",
        "session_tags": {"c": "d"},
        **STS_TTLS,
    },
    "federation_token": {"policy_document": DOCUMENT, **STS_TTLS},
    "session_token": {"mfa_serial_number": f"arn:aws:iam::{ACCOUNT}:mfa/vault"},
}


def list_users(moto):
    return {element.text for element in moto.call("iam", "ListUsers").findall(".//{*}UserName")}


@estate(products=("vault",))
def account(source):
    moto = source.enter(running_moto())
    moto.call("iam", "CreateGroup", GroupName="people")
    moto.call("iam", "CreatePolicy", PolicyName="read", PolicyDocument=DOCUMENT)
    moto.call("iam", "CreateUser", UserName="static")
    keys = moto.make_administrator("vault")
    source.post("sys/mounts/aws", type="aws")
    source.post(
        "aws/config/root",
        access_key=keys.access_key,
        secret_key=keys.secret_key,
        region=REGION,
        iam_endpoint=moto.address,
        sts_endpoint=moto.address,
        sts_region=REGION,
        sts_fallback_endpoints=[moto.address],
        sts_fallback_regions=[REGION],
        max_retries=1,
    )
    source.post("aws/config/lease", lease="1h", lease_max="9h")
    for name, fields in ROLES.items():
        source.post(f"aws/roles/{name}", credential_type=name, **fields)
    source.post("aws/static-roles/static", username="static", rotation_period="24h")
    known = list_users(moto)
    leases = {name: source.post(f"aws/creds/{name}")["lease_id"] for name in ROLES if name != "session_token"}
    (username,) = list_users(moto) - known
    paths = ["aws/config/root", "aws/config/lease", "aws/static-roles/static", "aws/static-creds/static"]
    reads = {path: source.get(path) for path in (*paths, *(f"aws/roles/{name}" for name in ROLES))}
    return SimpleNamespace(moto=moto, reads=reads, leases=leases, username=username)


def test_roles_issue_credentials_and_the_static_key_is_unchanged(server, account):
    assert_same_reads(server, account.reads)
    assert server.list_omitted("aws/") == {}
    for name in account.leases:
        assert server.post(f"aws/creds/{name}")["data"]["secret_key"]


def test_user_lease_renews_and_its_revocation_deletes_the_user(server, account):
    response = server.post("sys/leases/renew", lease_id=account.leases["iam_user"], increment="2h")
    assert response["lease_duration"] == 7200
    assert server.status("POST", "sys/leases/renew", lease_id=account.leases["assumed_role"]) == 400
    assert account.username in list_users(account.moto)
    for lease_id in account.leases.values():
        server.post("sys/leases/revoke", lease_id=lease_id, sync=True)
    assert account.username not in list_users(account.moto)
