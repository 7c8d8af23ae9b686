"""The auth methods and token roles return: the same reads, and the same credentials log in to the same entities."""

import time

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from support.fakes import kubernetes
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.handback.estates import estate
from support.samples.certificates import SampleCA
from support.servers import slapd
from support.takeover.logins import TOKEN_FIELDS, assert_converted, log_in, try_login, write_all

pytestmark = [pytest.mark.interop, pytest.mark.slow]

LEGACY = {"policies": "a", "ttl": 600, "max_ttl": 1200}
CALLBACK = "http://localhost:8250/oidc/callback"


def assert_same_login(server, before, path, **body):
    after = log_in(server, path, **body)
    for name in ("policies", "lease_duration", "entity_id", "token_type", "num_uses"):
        assert after[name] == before[name], name


@estate
def users(source):
    source.post("sys/auth/people", type="userpass")
    bodies = {"users/ann": {"password": "ann-pw", **TOKEN_FIELDS}, "users/old": {"password": "old-pw", **LEGACY}}
    reads = write_all(source, "auth/people", bodies)
    logins = {"ann": log_in(source, "auth/people/login/ann", password="ann-pw")}

    def change(source):
        source.post("auth/people/users/old/password", password="new-pw")
        logins["old"] = log_in(source, "auth/people/login/old", password="new-pw")
        source.post("auth/people/users/batch", password="pw", token_type="default-batch")
        logins["batch"] = log_in(source, "auth/people/login/batch", password="pw")

    source.before_handback.append(change)
    return reads, logins


def test_users_log_in_with_their_current_passwords(server, users):
    reads, logins = users
    assert_converted(server, reads)
    for name, password in (("ann", "ann-pw"), ("old", "new-pw"), ("batch", "pw")):
        assert_same_login(server, logins[name], f"auth/people/login/{name}", password=password)
    assert try_login(server, "auth/people/login/old", password="old-pw") == 400


def issue_secret_id(source, role, **body):
    role_id = source.get(f"auth/apps/role/{role}/role-id")["role_id"]
    secret_id = source.post(f"auth/apps/role/{role}/secret-id", **body)["data"]["secret_id"]
    return {"role_id": role_id, "secret_id": secret_id}


@estate
def apps(source):
    source.post("sys/auth/apps", type="approle")
    limits = {"secret_id_num_uses": 3, "secret_id_ttl": 36000, "secret_id_bound_cidrs": ["127.0.0.0/8"]}
    bodies = {"role/web": limits | TOKEN_FIELDS, "role/local": {"local_secret_ids": True, "policies": "a"}}
    reads = write_all(source, "auth/apps", bodies)
    held = {"counted": issue_secret_id(source, "web", metadata='{"host": "a"}', cidr_list="127.0.0.1/32")}
    held["far"] = issue_secret_id(source, "web", cidr_list="127.9.0.0/16")
    held["local"] = issue_secret_id(source, "local")
    held["first"] = log_in(source, "auth/apps/login", **held["counted"])

    def change(source):
        log_in(source, "auth/apps/login", **held["counted"])
        lookup = source.post("auth/apps/role/web/secret-id/lookup", secret_id=held["counted"]["secret_id"])
        held["lookup"] = lookup["data"]
        source.post("auth/apps/role/new", token_policies="c")
        held["new"] = issue_secret_id(source, "new")
        held["destroyed"] = issue_secret_id(source, "new")
        source.post("auth/apps/role/new/secret-id/destroy", secret_id=held["destroyed"]["secret_id"])

    source.before_handback.append(change)
    return reads, held


def test_secret_ids_keep_their_remaining_uses_expiry_and_addresses(server, apps):
    reads, held = apps
    assert_converted(server, reads)
    before = held["lookup"]
    path = "auth/apps/role/web/secret-id-accessor/lookup"
    after = server.post(path, secret_id_accessor=before["secret_id_accessor"])["data"]
    assert after["expiration_time"][:19] == before["expiration_time"][:19]
    for name in ("secret_id_num_uses", "secret_id_ttl", "metadata", "cidr_list"):
        assert after[name] == before[name]
    assert_same_login(server, held["first"], "auth/apps/login", **held["counted"])
    for name in ("counted", "far", "destroyed"):
        assert try_login(server, "auth/apps/login", **held[name]) == 400, name
    assert log_in(server, "auth/apps/login", **held["local"])["policies"] == ["a", "default"]
    for credentials in (held["new"], issue_secret_id(server, "new")):
        assert log_in(server, "auth/apps/login", **credentials)["policies"] == ["c", "default"]


@estate
def jwts(source):
    provider = source.enter(running_provider())
    claims = {"user_claim": "/sub", "user_claim_json_pointer": True, "groups_claim": "groups", "bound_subject": "ann"}
    claims |= {"bound_audiences": ["vault"], "bound_claims_type": "glob", "bound_claims": {"team": ["dev*", "ops"]}}
    claims |= {"claim_mappings": {"team": "team"}, "clock_skew_leeway": -1, "expiration_leeway": 30}
    source.post("sys/auth/ci", type="jwt")
    keys = {"jwt_validation_pubkeys": [provider.keys[0].as_pem(private=False).decode()], "jwt_supported_algs": "ES256"}
    bodies = {
        "config": {**keys, "bound_issuer": provider.address, "default_role": "build"},
        "role/build": {"role_type": "jwt", **claims, **TOKEN_FIELDS},
        "role/old": {"role_type": "jwt", "user_claim": "sub", "bound_claims": {"level": 3}, "num_uses": 2, **LEGACY},
    }
    reads = write_all(source, "auth/ci", bodies)
    source.post("sys/auth/sso", type="oidc")
    config = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    config |= {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET, "jwt_supported_algs": "ES256"}
    role = {"user_claim": "sub", "allowed_redirect_uris": CALLBACK, "oidc_scopes": "email", "max_age": 900}
    machine = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"]}
    reads |= write_all(source, "auth/sso", {"config": config, "role/people": role, "role/machine": machine})
    return reads, provider, log_in(source, "auth/ci/login", jwt=provider.sign(team="dev1", groups=[]))


def test_jwt_logs_in_only_with_the_bound_claims(server, jwts):
    reads, provider, auth = jwts
    assert_converted(server, reads, "status", *["callback_mode"] * (server.product == "vault"))
    assert_same_login(server, auth, "auth/ci/login", jwt=provider.sign(team="dev1", groups=[]))
    for wrong in ({"team": "sales"}, {"sub": "bob"}, {"aud": "other"}, {"iss": "other"}):
        assert try_login(server, "auth/ci/login", jwt=provider.sign(**{"team": "ops", "groups": []} | wrong)) == 400
    is_reported = bool(server.list_omitted("auth/sso/role/machine", "changed"))
    assert try_login(server, "auth/sso/login", role="machine", jwt=provider.sign()) == (400 if is_reported else 200)
    response = server.with_token("").post("auth/sso/oidc/auth_url", role="people", redirect_uri=CALLBACK)
    assert response["data"]["auth_url"].startswith(provider.address)


@estate
def pods(source):
    ca = trustme.CA()
    cluster = source.enter(kubernetes.running_cluster_api(ca))
    source.post("sys/auth/pods", type="kubernetes")
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": ca.cert_pem.bytes().decode()}
    config |= {"token_reviewer_jwt": cluster.token(name="reviewer", uid="u-0"), "pem_keys": [kubernetes.public_pem()]}
    config |= {"issuer": kubernetes.ISSUER, "disable_iss_validation": False, "disable_local_ca_jwt": True}
    role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
    role |= {"audience": kubernetes.AUDIENCE, "alias_name_source": "serviceaccount_name"}
    legacy = role | LEGACY | {"bound_cidrs": ["10.0.0.0/8"]}
    reads = write_all(source, "auth/pods", {"config": config, "role/web": role | TOKEN_FIELDS, "role/old": legacy})
    return reads, cluster, log_in(source, "auth/pods/login", role="web", jwt=cluster.token())


def test_only_the_bound_service_account_logs_in(server, pods):
    reads, cluster, auth = pods
    assert_converted(server, reads)
    assert_same_login(server, auth, "auth/pods/login", role="web", jwt=cluster.token())
    assert try_login(server, "auth/pods/login", role="web", jwt=cluster.token(name="db")) == 403


@estate(targets=("vault",))  # OpenBao has this method only as an external plugin
def directory(source):
    server = source.enter(slapd.running_slapd())
    common = {"url": server.url, "starttls": True, "certificate": server.ca_pem, "userdn": slapd.PEOPLE}
    search = {"binddn": slapd.ADMIN, "bindpass": slapd.ADMIN_PASSWORD, "groupdn": slapd.GROUPS, "request_timeout": 20}
    search |= {"userfilter": "(&({{.UserAttr}}={{.Username}})(mail=*))", "dereference_aliases": "always"}
    mappings = {"users/Ann": {"policies": "c", "groups": "Local Team"}, "groups/local%20team": {"policies": "d"}}
    reads, logins = {}, {}
    for name, config in (("staff", common | search | TOKEN_FIELDS), ("direct", common)):
        source.post(f"sys/auth/{name}", type="ldap")
        reads |= write_all(source, f"auth/{name}", {"config": config, **mappings})
        logins[name] = log_in(source, f"auth/{name}/login/ann", password="ann-pw")
    return reads, logins


def test_ldap_user_logs_in_to_the_same_entity_with_or_without_a_search_account(server, directory):
    reads, logins = directory
    assert_converted(server, reads)
    for name, auth in logins.items():
        assert_same_login(server, auth, f"auth/{name}/login/ann", password="ann-pw")
        assert try_login(server, f"auth/{name}/login/ann", password="wrong") == 400


@estate
def certificates(source):
    ca = SampleCA(now=time.time())
    clients = {name: ca.issue(name) for name in ("ann", "revoked", "stranger")}
    source.post("sys/auth/machines", type="cert")
    lists = "names common_names dns_sans email_sans uri_sans organizational_units"
    strict = {f"allowed_{name}": [name] for name in lists.split()}
    strict |= {"required_extensions": ["1.2.3:a"], "allowed_metadata_extensions": ["1.2.3"]}
    strict |= {"ocsp_fail_open": True, "ocsp_query_all_servers": True, "ocsp_ca_certificates": ca.pem}
    crl = x509.load_der_x509_crl(ca.revoke(clients["revoked"])).public_bytes(Encoding.PEM).decode()
    bodies = {
        "config": {"enable_identity_alias_metadata": True, "ocsp_cache_size": 50},
        "certs/web": {"certificate": ca.pem, "allowed_common_names": "ann,revoked", **TOKEN_FIELDS},
        "certs/strict": {"certificate": ca.pem, "display_name": "x", **LEGACY, **strict},
        "crls/uploaded": {"crl": crl},
    }
    reads = write_all(source, "auth/machines", bodies)
    return reads, clients, log_in(source.with_certificate(clients["ann"]), "auth/machines/login", name="web")


def test_certificate_logs_in_unless_it_is_revoked_or_not_allowed(server, certificates):
    reads, clients, auth = certificates
    assert_converted(server, reads, "role_cache_size", *["ocsp_max_retries"] * (server.product == "openbao"))
    assert_same_login(server.with_certificate(clients["ann"]), auth, "auth/machines/login", name="web")
    for name in ("revoked", "stranger"):
        assert try_login(server.with_certificate(clients[name]), "auth/machines/login", name="web") != 200


@estate
def token_roles(source):
    role = {"allowed_policies": "a", "allowed_policies_glob": "b*", "disallowed_policies": "bad", "orphan": True}
    role |= {"disallowed_policies_glob": "bb*", "allowed_entity_aliases": "x", "path_suffix": "v1x", "renewable": False}
    role |= {"token_num_uses": 4, "token_bound_cidrs": ["127.0.0.1"], "token_explicit_max_ttl": 900}
    old = {"period": 60, "explicit_max_ttl": 600, "bound_cidrs": ["10.0.0.0/8"], "token_type": "service"}
    return write_all(source, "auth/token", {"roles/Strict": role, "roles/old": old})


def test_token_role_keeps_its_limits(server, token_roles):
    assert_converted(server, {path: role | {"token_type": "service"} for path, role in token_roles.items()})
    auth = server.post("auth/token/create/Strict", policies=["b1"])["auth"]
    assert (auth["lease_duration"], auth["num_uses"], auth["orphan"]) == (900, 4, True)
    for policy in ("bad", "bb1", "c"):
        assert server.status("POST", "auth/token/create/Strict", policies=[policy]) == 400
