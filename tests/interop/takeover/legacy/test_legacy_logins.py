"""Every auth method of Vault 1.1.3, after an upgrade to 2.0.1. The `reference` run tries each credential on 2.0.1."""

import json
import time

import pytest
import trustme
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from support.fakes import kubernetes
from support.fakes.gcp.cloud import FakeGCP
from support.fakes.github import running_github
from support.fakes.openid import running_provider
from support.samples.certificates import SampleCA
from support.servers import slapd
from support.servers.freeradius import running_freeradius
from support.servers.moto import ACCOUNT, REGION, encoded, running_moto, sign_login_request
from support.takeover.estates import estate
from support.takeover.logins import log_in, renew, try_login

pytestmark = [pytest.mark.interop, pytest.mark.slow]

legacy_estate = estate(products=("vault",), legacy=True)

LIMITS = {"policies": "a", "ttl": "1h", "max_ttl": "2h"}
LONG_PASSWORD = "p" * 100
IMAGE = "ami-12c6146b"


def enable(source, method):
    """Enable a method at `old-<method>`, and return its accessor."""
    source.post(f"sys/auth/old-{method}", type=method)
    return source.get("sys/auth")[f"old-{method}/"]["accessor"]


def create_entity(source, accessor, alias):
    entity_id = source.post("identity/entity", policies="own")["data"]["id"]
    source.post("identity/entity-alias", name=alias, mount_accessor=accessor, canonical_id=entity_id)


def create_group(source, accessor, alias):
    group_id = source.post("identity/group", type="external", policies="team")["data"]["id"]
    source.post("identity/group-alias", name=alias, mount_accessor=accessor, canonical_id=group_id)


def assert_same_login(server, before, path, /, **body):
    """Assert that a credential logs in as it did on 1.1.3, and that the old and the new token renew."""
    after = log_in(server, path, **body)
    for name in ("policies", "lease_duration", "entity_id"):
        assert after[name] == before[name], name
    assert [renew(server, auth) for auth in (before, after)] == [200, 200]
    assert server.list_omitted(path.partition("login")[0]) == {}
    return after


@legacy_estate
def users(source):
    enable(source, "userpass")
    source.post("auth/old-userpass/users/long", password=LONG_PASSWORD, **LIMITS)
    source.post("auth/old-userpass/users/capped", password="x", ttl="24h", max_ttl="8h")
    source.post("auth/old-userpass/users/typo", password="x", bound_cidrs=["127.0.0.1", "10.0.0.0/33"])
    passwords = {"long": LONG_PASSWORD, "capped": "x", "typo": "x"}
    return {
        name: (text, log_in(source, f"auth/old-userpass/login/{name}", password=text))
        for name, text in passwords.items()
    }


@pytest.mark.parametrize("name", ["long", "capped", "typo"])
def test_user_that_a_new_write_would_reject_logs_in(server, users, name):
    password, before = users[name]
    assert_same_login(server, before, f"auth/old-userpass/login/{name}", password=password)
    assert try_login(server, f"auth/old-userpass/login/{name}", password="wrong") == 400


@legacy_estate
def application(source):
    enable(source, "approle")
    source.post("auth/old-approle/role/Web", policies="a", token_ttl="1h")
    role_id = source.get("auth/old-approle/role/Web/role-id")["role_id"]
    secret_id = source.post("auth/old-approle/role/Web/secret-id")["data"]["secret_id"]
    files = {"role_id": f"{role_id}\n", "secret_id": f"{secret_id}\n"}
    return files, log_in(source, "auth/old-approle/login", **files)


def test_approle_credentials_log_in_with_the_newline_of_their_files(server, application):
    assert_same_login(server, application[1], "auth/old-approle/login", **application[0])


@legacy_estate
def machines(source):
    enable(source, "cert")
    ca = SampleCA(now=time.time())
    clients = {
        "plain": ca.issue("plain"),
        "version-1": ca.issue_version_1("old"),
        "ca": SampleCA("ca", ca, time.time()),
    }
    source.post("auth/old-cert/certs/web", certificate=ca.pem, **LIMITS)
    return {
        name: (each, log_in(source.with_certificate(each), "auth/old-cert/login")) for name, each in clients.items()
    }


@pytest.mark.parametrize("name", ["plain", "version-1", "ca"])
def test_client_certificate_logs_in_and_renews(server, machines, name):
    client, before = machines[name]
    assert_same_login(server.with_certificate(client), before, "auth/old-cert/login")
    stranger = SampleCA(now=time.time()).issue_version_1("old")
    assert try_login(server.with_certificate(stranger), "auth/old-cert/login") != 200


@legacy_estate
def jobs(source):
    provider = source.enter(running_provider())
    accessor = enable(source, "jwt")
    source.post("auth/old-jwt/config", jwt_validation_pubkeys=[provider.keys[0].as_pem(private=False).decode()])
    role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": "vault"}
    source.post("auth/old-jwt/role/ci", **role, **LIMITS)
    create_entity(source, accessor, "Ann.Lee@example.test")
    create_group(source, accessor, "Builders")
    login = {"role": "ci", "jwt": provider.sign(sub="ann.lee@example.test", groups=["builders"], exp=2**32)}
    return login, log_in(source, "auth/old-jwt/login", **login)


def test_jwt_gets_the_entity_and_the_group_whose_aliases_have_another_case(server, jobs):
    assert assert_same_login(server, jobs[1], "auth/old-jwt/login", **jobs[0])["identity_policies"] == ["own", "team"]


@legacy_estate
def browsers(source):
    provider = source.enter(running_provider())
    enable(source, "oidc")
    discovery = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    source.post("auth/old-oidc/config", jwt_supported_algs="ES256", **discovery)
    source.post("auth/old-oidc/role/ci", role_type="jwt", user_claim="sub", bound_audiences="vault", **LIMITS)
    login = {"role": "ci", "jwt": provider.sign(exp=2**32)}
    return login, log_in(source, "auth/old-oidc/login", **login)


def test_token_of_a_discovered_provider_logs_in(server, browsers):
    assert_same_login(server, browsers[1], "auth/old-oidc/login", **browsers[0])


@legacy_estate
def pods(source):
    ca = trustme.CA()
    cluster = source.enter(kubernetes.running_cluster_api(ca))
    enable(source, "kubernetes")
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": ca.cert_pem.bytes().decode()}
    source.post("auth/old-kubernetes/config", token_reviewer_jwt=cluster.token(name="reviewer", uid="u-0"), **config)
    bounds = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
    source.post("auth/old-kubernetes/role/web", **bounds, **LIMITS)
    old_token = cluster.token(iss="kubernetes/serviceaccount")
    return [old_token, cluster.token()], log_in(source, "auth/old-kubernetes/login", role="web", jwt=old_token)


def test_service_account_logs_in_with_the_old_and_the_current_issuer(server, pods):
    for token in pods[0]:
        assert_same_login(server, pods[1], "auth/old-kubernetes/login", role="web", jwt=token)


@legacy_estate
def staff(source):
    directory = source.enter(slapd.running_slapd())
    accessor = enable(source, "ldap")
    account = {"binddn": slapd.ADMIN, "bindpass": slapd.ADMIN_PASSWORD}
    source.post("auth/old-ldap/config", url=directory.url, userdn=slapd.PEOPLE, groupdn=slapd.GROUPS, **account)
    source.post("auth/old-ldap/users/Ann", policies="c", groups="Local")
    source.post("auth/old-ldap/groups/Local", policies="d")
    create_entity(source, accessor, "ANN")
    return log_in(source, "auth/old-ldap/login/ann", password="ann-pw")


def test_ldap_user_logs_in(server, staff):
    assert_same_login(server, staff, "auth/old-ldap/login/Ann", password="ann-pw")


@legacy_estate
def dial_in(source):
    radius = source.enter(running_freeradius(requires_signature=False))
    enable(source, "radius")
    source.post("auth/old-radius/config", host="127.0.0.1", port=radius.port, secret=radius.secret)
    source.post("auth/old-radius/users/ann", policies="c")
    return log_in(source, "auth/old-radius/login/ann", password="ann-pw")


def test_radius_user_logs_in(server, dial_in):
    assert_same_login(server, dial_in, "auth/old-radius/login/ann", password="ann-pw")


@legacy_estate
def members(source):
    github = source.enter(running_github())
    enable(source, "github")
    source.post("auth/old-github/config", organization="acme", base_url=f"{github.address}/", ttl="1h")
    source.post("auth/old-github/map/teams/ops-team", value="ops")
    token = github.token("ann", ["acme"], {"acme": ["Ops Team"]})
    return token, log_in(source, "auth/old-github/login", token=token)


def test_github_member_logs_in(server, members):
    assert_same_login(server, members[1], "auth/old-github/login", token=members[0])


@legacy_estate
def principals(source):
    aws = source.enter(running_moto())
    keys, caller = aws.make_administrator("vault"), aws.make_user("ann", "/team/")
    enable(source, "aws")
    endpoints = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), aws.address)
    source.post("auth/old-aws/config/client", access_key=keys.access_key, secret_key=keys.secret_key, **endpoints)
    source.post("auth/old-aws/role/ann", bound_iam_principal_arn=f"arn:aws:iam::{ACCOUNT}:user/team/ann", **LIMITS)
    signer = SampleCA(now=time.time(), key=rsa.generate_private_key(65537, 2048))
    source.post("auth/old-aws/config/certificate/region", aws_public_cert=encoded(signer.pem.encode()), type="identity")
    source.post("auth/old-aws/role/machine", auth_type="ec2", bound_ami_id=IMAGE, **LIMITS)
    instance = aws.call("ec2", "RunInstances", ImageId=IMAGE, MinCount="1", MaxCount="1").findtext(".//{*}instanceId")
    fields = {"instanceId": instance, "imageId": IMAGE, "accountId": ACCOUNT, "region": REGION}
    content = json.dumps(fields | {"pendingTime": "2026-01-02T03:04:05Z"}).encode()
    signature = encoded(signer.key.sign(content, padding.PKCS1v15(), hashes.SHA256()))
    logins = {
        "iam": lambda: {"role": "ann", **sign_login_request(caller)},
        "ec2": lambda: {"role": "machine", "identity": encoded(content), "signature": signature, "nonce": "first"},
    }
    return {kind: (build, log_in(source, "auth/old-aws/login", **build())) for kind, build in logins.items()}


@pytest.mark.parametrize("kind", ["iam", "ec2"])
def test_aws_principal_logs_in(server, principals, kind):
    build_login, before = principals[kind]
    assert_same_login(server, before, "auth/old-aws/login", **build_login())


@legacy_estate
def cloud_settings(source):
    """Write the methods whose logins Vault 1.1.3 would send to a real cloud. None of these writes makes a call."""
    for method in ("okta", "azure", "gcp"):
        enable(source, method)
    iam = FakeGCP().iam
    bodies = {
        "okta/config": {"org_name": "shop", "base_url": "okta.test", "api_token": "secret", "ttl": "1h"},
        "okta/users/ann": {"groups": "Ops", "policies": "c"},
        "okta/groups/Ops": {"policies": "d"},
        "azure/config": {"tenant_id": "tenant", "resource": "app", "client_id": "client", "client_secret": "secret"},
        "azure/role/web": {"bound_service_principal_ids": "a", "bound_locations": "b", **LIMITS},
        "gcp/config": {"credentials": iam.add_key(iam.add_account("vault")).file},
        "gcp/role/account": {"type": "iam", "bound_service_accounts": "a@example.com", **LIMITS},
        "gcp/role/instance": {
            "type": "gce",
            "bound_projects": "p",
            "bound_zones": "z",
            "bound_labels": "a:b",
            **LIMITS,
        },
    }
    for path, body in bodies.items():
        source.post(f"auth/old-{path}", **body)
    return {f"auth/old-{path}": source.get(f"auth/old-{path}") for path in bodies}


def test_okta_azure_and_gcp_settings_are_carried(server, cloud_settings):
    for path, before in cloud_settings.items():
        assert server.list_omitted("/".join(path.split("/")[:2])) == {}
        after = server.get(path)
        assert after.keys() & before.keys()
        for name in after.keys() & before.keys():
            assert not before[name] or json.dumps(after[name]) == json.dumps(before[name]), (path, name)


def test_rekey_needs_a_token_as_in_vault_2(server):
    assert server.with_token("").status("GET", "sys/rekey/init") == 403
    assert server.status("GET", "sys/rekey/init") == 200
