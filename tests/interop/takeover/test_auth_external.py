"""Auth methods that call another system survive a takeover. Every such system is a local server or a fake."""

import time

import pytest
import trustme
from support.fakes import kubernetes
from support.fakes.gcp.cloud import FakeGCP
from support.fakes.github import running_github
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.fakes.vault import running_fake
from support.samples.certificates import SampleCA
from support.servers import slapd
from support.servers.freeradius import running_freeradius
from support.takeover.estates import estate
from support.takeover.logins import assert_converted, build_token_fields, log_in, renew, try_login, write_all

pytestmark = pytest.mark.interop

LEGACY = {"policies": "a", "ttl": 600, "max_ttl": 1200}
CALLBACK = "http://localhost:8250/oidc/callback"


def assert_same_login(server, before, path, **body):
    after = log_in(server, path, **body)
    for name in ("policies", "metadata", "lease_duration", "entity_id"):
        assert after[name] == before[name], name
    assert renew(server, before) == 200


@estate
def jwts(source):
    provider = source.enter(running_provider())
    claims = {
        "user_claim": "/sub",
        "user_claim_json_pointer": True,
        "groups_claim": "groups",
        "bound_audiences": ["vault"],
        "bound_subject": "ann",
        "bound_claims_type": "glob",
        "bound_claims": {"team": ["dev*", "ops"]},
        "claim_mappings": {"team": "team"},
        "clock_skew_leeway": -1,
        "expiration_leeway": 30,
        "not_before_leeway": 40,
    }
    source.post("sys/auth/ci", type="jwt")
    keys = {"jwt_validation_pubkeys": [provider.keys[0].as_pem(private=False).decode()], "jwt_supported_algs": "ES256"}
    bodies = {
        "config": {**keys, "bound_issuer": provider.address, "default_role": "build"},
        "role/build": {"role_type": "jwt", **claims, **build_token_fields(source)},
        "role/old": {"role_type": "jwt", "user_claim": "sub", "bound_claims": {"level": 3}, "num_uses": 2, **LEGACY},
    }
    reads = write_all(source, "auth/ci", bodies)
    source.post("sys/auth/sso", type="oidc")
    discovery = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET, "jwt_supported_algs": "ES256"}
    response = {"oidc_response_mode": "query", "oidc_response_types": "code", "namespace_in_state": False}
    browser = {"allowed_redirect_uris": CALLBACK, "oidc_scopes": "email", "max_age": 900, "verbose_oidc_logging": True}
    bodies = {
        "config": {**discovery, **client, **response, "provider_config": {"provider": "secureauth"}},
        "role/people": {"user_claim": "sub", **browser},
    }
    if source.product != "vault":
        polling = {"callback_mode": "direct", "poll_interval": 7, "oidc_disable_confirmation": True}
        bodies["role/ssh"] = {"user_claim": "sub", **browser, **polling}
    reads |= write_all(source, "auth/sso", bodies)
    source.post("sys/auth/jwks", type="jwt")
    key_set = {"jwks_url": f"{provider.address}/jwks", "jwks_ca_pem": provider.certificate}
    reads |= write_all(
        source, "auth/jwks", {"config": {"jwks_pairs": [key_set]} if source.product == "vault" else key_set}
    )
    return reads, provider, log_in(source, "auth/ci/login", jwt=provider.sign(team="dev1", groups=[]))


def test_jwt_logs_in_only_with_the_bound_claims(server, jwts):
    reads, provider, auth = jwts
    assert_converted(server, reads, "status")
    assert_same_login(server, auth, "auth/ci/login", jwt=provider.sign(team="dev1", groups=[]))
    for wrong in ({"team": "sales"}, {"sub": "bob"}, {"aud": "other"}, {"iss": "other"}):
        assert try_login(server, "auth/ci/login", jwt=provider.sign(**{"team": "ops", "groups": []} | wrong)) == 400


def test_oidc_login_works_with_the_same_client_secret_after_the_takeover(server, jwts):
    if server.is_reference:
        pytest.skip("not applicable: the test provider rejects Vault's encoding of this client secret")
    anonymous = server.with_token("")
    url = anonymous.post("auth/sso/oidc/auth_url", role="people", redirect_uri=CALLBACK)["data"]["auth_url"]
    query = jwts[1].browse(url)
    response = anonymous.call("GET", f"auth/sso/oidc/callback?state={query['state']}&code={query['code']}")
    assert response["auth"]["metadata"] == {"role": "people"}


@estate
def pods(source):
    ca = trustme.CA()
    cluster = source.enter(kubernetes.running_cluster_api(ca))
    source.post("sys/auth/pods", type="kubernetes")
    config = {
        "kubernetes_host": cluster.address,
        "kubernetes_ca_cert": ca.cert_pem.bytes().decode(),
        "token_reviewer_jwt": cluster.token(name="reviewer", uid="u-0"),
        "pem_keys": [kubernetes.public_pem()],
        "issuer": kubernetes.ISSUER,
        "disable_iss_validation": False,
        "disable_local_ca_jwt": True,
    }
    annotations = {"use_annotations_as_alias_metadata": True} if source.product == "vault" else {}
    role = {
        "bound_service_account_names": "web",
        "bound_service_account_namespaces": "prod",
        "bound_service_account_namespace_selector": '{"matchLabels": {"a": "b"}}',
        "audience": kubernetes.AUDIENCE,
        "alias_name_source": "serviceaccount_name",
    }
    bodies = {"config": config | annotations, "role/web": role | build_token_fields(source), "role/old": role | LEGACY}
    reads = write_all(source, "auth/pods", bodies)
    return reads, cluster, log_in(source, "auth/pods/login", role="web", jwt=cluster.token())


def test_only_the_bound_service_account_logs_in(server, pods):
    reads, cluster, auth = pods
    assert_converted(server, reads)
    assert_same_login(server, auth, "auth/pods/login", role="web", jwt=cluster.token())
    assert try_login(server, "auth/pods/login", role="web", jwt=cluster.token(name="db")) == 403


@estate(products=("vault",))
def members(source):
    github = source.enter(running_github())
    source.post("sys/auth/members", type="github")
    config = {"organization": "acme", "organization_id": 7, "base_url": github.address, **build_token_fields(source)}
    config["token_policies"] = []  # Vault renews no token that has some
    maps = {
        "map/teams/ops-team": {"value": "ops"},
        "map/users/Ann": {"value": "c,d"},
        "map/teams/default": {"value": "e"},
    }
    reads = write_all(source, "auth/members", {"config": config, **maps})
    token = github.token("ann", ["acme"], {"acme": ["Ops Team"]})
    return reads, github, token, log_in(source, "auth/members/login", token=token)


def test_github_token_renews_only_while_its_owner_is_a_member(server, members):
    reads, github, token, auth = members
    assert_converted(server, reads, "key")
    assert_same_login(server, auth, "auth/members/login", token=token)
    github.users[token]["orgs"] = []
    assert renew(server, auth) != 200


@estate(products=("vault",))
def directory(source):
    server = source.enter(slapd.running_slapd())
    client = SampleCA(now=time.time())
    source.post("sys/auth/staff", type="ldap")
    config = {
        "url": server.url,
        "starttls": True,
        "certificate": server.ca_pem,
        "tls_max_version": "tls13",
        "binddn": slapd.ADMIN,
        "bindpass": slapd.ADMIN_PASSWORD,
        "userdn": slapd.PEOPLE,
        "userfilter": "(&({{.UserAttr}}={{.Username}})(mail=*))",
        "groupdn": slapd.GROUPS,
        "request_timeout": 20,
        "connection_timeout": 10,
        "max_page_size": 5,
        "dereference_aliases": "always",
        "username_as_alias": True,
    }
    mappings = {"users/Ann": {"policies": "c", "groups": "Local Team"}, "groups/local%20team": {"policies": "d"}}
    reads = write_all(source, "auth/staff", {"config": config | build_token_fields(source), **mappings})
    source.post("sys/auth/domain", type="ldap")
    flags = "insecure_tls discoverdn anonymous_group_search use_token_groups use_pre111_group_cn_behavior case_sensitive_names"
    config = {
        "url": server.tls_url,
        "upndomain": "example.org",
        "userattr": "uid",
        "groupattr": "ou",
        "groupfilter": "",
    }
    config |= {"client_tls_cert": client.pem, "client_tls_key": client.key_pem, "password_policy": "long"}
    config |= {"enable_samaccountname_login": True, "rotation_url": server.url, "schema": "ad"}
    reads |= write_all(
        source, "auth/domain", {"config": config | dict.fromkeys(flags.split(), True), "users/Ann": {"policies": "c"}}
    )
    return reads, log_in(source, "auth/staff/login/ann", password="ann-pw")


@pytest.mark.slow
def test_ldap_user_gets_the_same_policies_after_the_takeover(server, directory):
    reads, auth = directory
    assert_converted(server, reads)
    assert_same_login(server, auth, "auth/staff/login/ann", password="ann-pw")
    server.post("auth/staff/groups/local%20team", policies="other")
    assert renew(server, auth) != 200


@estate(products=("vault",))
def radius(source):
    server = source.enter(running_freeradius())
    source.post("sys/auth/vpn", type="radius")
    config = {"host": "127.0.0.1", "port": server.port, "secret": server.secret, "unregistered_user_policies": "guest"}
    config |= {"nas_port": 7, "nas_identifier": "vault", "dial_timeout": 5, "read_timeout": 6}
    return write_all(
        source, "auth/vpn", {"config": config | build_token_fields(source), "users/ann": {"policies": "c"}}
    )


@pytest.mark.slow
def test_radius_user_gets_the_same_policies_after_the_takeover(server, radius):
    assert_converted(server, radius)
    if not server.is_reference:  # this RADIUS server ignores Vault's requests, which are not signed
        assert log_in(server, "auth/vpn/login/ann", password="ann-pw")["policies"] == ["a", "b", "c"]


@estate(products=("vault",))
def cloud_settings(source):
    """Write the settings of methods whose logins would reach a real cloud. None of these writes makes a call."""
    endpoint = source.enter(running_fake()).address
    token_fields = build_token_fields(source)
    for name in ("okta", "azure", "gcp"):
        source.post(f"sys/auth/{name}", type=name)
    config = {"org_name": "shop", "base_url": "okta.test", "api_token": "secret", "bypass_okta_mfa": True}
    mappings = {"users/Ann@example.com": {"groups": "Ops", "policies": "c"}, "groups/Ops": {"policies": "d"}}
    reads = write_all(source, "auth/okta", {"config": config | token_fields, **mappings})
    config = {"tenant_id": "tenant", "resource": endpoint, "client_id": "client", "client_secret": "secret"}
    config |= {"environment": "AzureUSGovernmentCloud", "root_password_ttl": 86400}
    config |= {"max_retries": 5, "retry_delay": 2, "max_retry_delay": 30}
    bounds = "service_principal_ids group_ids subscription_ids resource_groups locations scale_sets"
    role = {f"bound_{name}": [name] for name in bounds.split()}
    bodies = {"config": config, "role/web": role | token_fields, "role/old": role | LEGACY}
    reads |= write_all(source, "auth/azure", bodies)
    iam = FakeGCP().iam
    config = {
        "credentials": iam.add_key(iam.add_account("vault")).file,
        "iam_alias": "unique_id",
        "gce_alias": "instance_id",
    }
    config |= {
        "iam_metadata": "role",
        "gce_metadata": [],
        "custom_endpoint": dict.fromkeys(("api", "iam", "crm", "compute"), endpoint),
    }
    role = {"bound_service_accounts": "a@example.com", "bound_projects": "p", "add_group_aliases": True}
    places = {"bound_zones": "z", "bound_regions": "r", "bound_instance_groups": "g", "bound_labels": "a:b"}
    bodies = {
        "config": config,
        "role/account": {"type": "iam", "max_jwt_exp": 600, "allow_gce_inference": False, **role, **token_fields},
        "role/instance": {"type": "gce", **role, **places, **LEGACY},
    }
    reads |= write_all(source, "auth/gcp", bodies)
    source.post("sys/auth/gcp-defaults", type="gcp")
    return reads | write_all(source, "auth/gcp-defaults", {"config": {"custom_endpoint": {"api": endpoint}}})


def test_okta_azure_and_gcp_settings_are_unchanged_by_the_takeover(server, cloud_settings):
    assert_converted(server, cloud_settings)
