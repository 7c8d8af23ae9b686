"""`sys/test-login`: who may use it, what it cannot bypass, and what it says about each method's common mistakes."""

import time

import pytest
from support.fakes.kubernetes import REVIEWER, running_cluster_api
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, BASE, GROUPS, PEOPLE

from strongroom_node.sdk.errors import BadRequest, PermissionDenied

TEST = 'path "sys/test-login" { capabilities = ["update"] }\n'
CONFIGURE = 'path "auth/ci/config" { capabilities = ["update"] %s }'
IDENTITY_FIELDS = {"alias", "display_name", "entity_id", "groups", "policies", "ttl"}
CALLBACK = "https://strongroom.example/callback"


@pytest.fixture(scope="module")
def provider():
    with running_provider() as started:
        yield started


@pytest.fixture
async def node():
    async with running_node() as started:
        started.time = time.time()  # the provider uses the real clock
        yield started


async def run_test(node, path, token="root", prefix="", **fields):
    return (await node.request("update", f"{prefix}sys/test-login", token, {"path": path, **fields})).data


async def set_up_ci(node, provider, prefix=""):
    await node.request("update", f"{prefix}sys/auth/ci", type="jwt")
    await node.request("update", f"{prefix}sys/policies/acl/shop", policy='path "kv/a/*" { capabilities = ["read"] }')
    config = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    await node.request("update", f"{prefix}auth/ci/config", "root", config, bound_issuer=provider.address)
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "token_policies": "shop"}
    await node.request("update", f"{prefix}auth/ci/role/shop", "root", role, bound_claims={"repository": "acme/shop"})
    return {"role": "shop", "jwt": provider.sign(repository="acme/shop")}


async def set_up_ldap(node, slapd, **changes):
    await node.request("update", "sys/auth/ldap", type="ldap")
    config = {"url": slapd.url, "binddn": ADMIN, "bindpass": ADMIN_PASSWORD}
    await node.request("update", "auth/ldap/config", "root", config | {"userdn": PEOPLE, "groupdn": GROUPS} | changes)


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_success_reports_the_identity_claims_and_access_and_stores_no_token(node, provider, prefix):
    await create_namespaces(node, "team")
    login = await set_up_ci(node, provider, prefix)
    before = (await node.request("list", f"{prefix}auth/token/accessors", await create_token(node, prefix))).data
    data = await run_test(node, "auth/ci/login", prefix=prefix, data=login, paths=["kv/a/x", "kv/ab"])
    assert (data["succeeded"], data["alias"], data["policies"]) == (True, "ann", ["default", "shop"])
    assert data["claims"]["repository"] == "acme/shop"
    assert data["capabilities"] == {"kv/a/x": ["read"], "kv/ab": ["deny"]}
    assert set(data) - {"succeeded", "claims", "capabilities"} == IDENTITY_FIELDS
    assert (await node.request("list", f"{prefix}auth/token/accessors")).data == before


async def test_access_includes_the_policies_of_the_entity(node, provider):
    login = await set_up_ci(node, provider)
    entity_id = (await run_test(node, "auth/ci/login", data=login))["entity_id"]
    await node.policy("more", 'path "kv/b" { capabilities = ["list"] }')
    await node.request("update", f"identity/entity/id/{entity_id}", policies=["more"])
    assert (await run_test(node, "auth/ci/login", data=login, paths=["kv/b"]))["capabilities"] == {"kv/b": ["list"]}
    await node.request("update", f"identity/entity/id/{entity_id}", disabled=True)
    assert "entity is disabled" in (await run_test(node, "auth/ci/login", data=login))["reason"]


@pytest.mark.parametrize(
    "rules",
    [
        CONFIGURE % "",
        TEST,
        TEST + 'path "auth/ci/config" { capabilities = ["read"] }',
        TEST + 'path "auth/ci2/config" { capabilities = ["update"] }',
        TEST + 'path "sys/auth/ci/tune" { capabilities = ["update", "sudo"] }',
        TEST + CONFIGURE % 'allowed_parameters = { "default_role" = [] }',
        TEST + CONFIGURE % 'mfa_methods = ["totp"]',
        TEST + 'path "auth/*" { capabilities = ["update"] }\npath "auth/ci/config" { capabilities = ["deny"] }',
    ],
)
async def test_only_a_caller_who_may_configure_the_mount_can_test(node, provider, rules):
    body = {"path": "auth/ci/login", "data": await set_up_ci(node, provider)}
    denied = await create_token(node, "", rules, "denied")
    assert isinstance(await node.expect_error("update", "sys/test-login", denied, body), PermissionDenied)
    allowed = await create_token(node, "", TEST + CONFIGURE % "", "allowed")
    assert (await node.request("update", "sys/test-login", allowed, body)).data["succeeded"]


async def test_a_method_without_a_configuration_needs_sudo_on_its_tuning(node):
    await node.request("update", "sys/auth/approle", type="approle")
    tune = TEST + 'path "sys/auth/approle/tune" { capabilities = ["update"%s] }'
    body = {"path": "auth/approle/login"}
    denied = await create_token(node, "", tune % "", "denied")
    assert isinstance(await node.expect_error("update", "sys/test-login", denied, body), PermissionDenied)
    data = await run_test(node, body["path"], await create_token(node, "", tune % ', "sudo"'))
    assert (data["succeeded"], data["reason"]) == (False, data["error"])


@pytest.mark.parametrize(
    ("path", "error"),
    [
        ("auth/ci/config", BadRequest),
        ("auth/ci/unknown", BadRequest),
        ("auth/ci//login", BadRequest),
        ("auth/ldap/login/a\nb", BadRequest),
        ("auth/token/create", BadRequest),
        ("auth/none/login", PermissionDenied),
        ("sys/mfa/validate", PermissionDenied),
    ],
)
async def test_a_path_that_is_no_login_is_rejected(node, provider, path, error):
    await set_up_ci(node, provider)
    await node.request("update", "sys/auth/ldap", type="ldap")
    assert isinstance(await node.expect_error("update", "sys/test-login", "root", {"path": path}), error)


async def test_a_login_that_needs_mfa_reports_no_access(node, provider):
    login = await set_up_ci(node, provider)
    method = (await node.request("update", "identity/mfa/method/totp", issuer="acme")).data["method_id"]
    await node.request("update", "identity/mfa/login-enforcement/all", mfa_method_ids=method, auth_method_types="jwt")
    data = await run_test(node, "auth/ci/login", data=login, paths=["kv/a/x"])
    assert "second factor" in data["reason"]
    assert (data["succeeded"], set(data)) == (False, {"succeeded", "error", "reason", "remedy", "claims"})


async def test_failed_tests_lock_the_user_out_of_tests_and_logins(node, slapd):
    await set_up_ldap(node, slapd)
    for _ in range(5):
        await run_test(node, "auth/ldap/login/ann", data={"password": "wrong"})
    assert "locked out" in (await run_test(node, "auth/ldap/login/ann", data={"password": "ann-pw"}))["reason"]
    assert isinstance(await node.expect_error("update", "auth/ldap/login/ann", "", password="ann-pw"), PermissionDenied)


async def test_both_the_test_and_its_login_are_audited_without_the_password(tmp_path, slapd):
    async with run_audited_node(tmp_path) as node:
        await set_up_ldap(node, slapd)
        data = await run_test(node, "auth/ldap/login/ann", data={"password": "ann-pw"})
        await wait_for_entries(node, tmp_path)
    assert (data["groups"], data["claims"]) == (["dev", "ops"], {"dn": f"cn=ann,{PEOPLE}"})
    requests = [entry["request"] for entry in read_audit_entries(tmp_path / "audit.log")]
    assert [(each["id"], each["path"]) for each in requests if "login" in each.get("path", "")] == [
        ("r", "sys/test-login"),
        ("r-login", "auth/ldap/login/ann"),
        ("r-login", "auth/ldap/login/ann"),
        ("r", "sys/test-login"),
    ]
    assert "ann-pw" not in (tmp_path / "audit.log").read_text()


async def check_mistake(node, path, login, reason, remedy):
    """Check the diagnosis, and that it adds nothing to the error of a real login and repeats no credential."""
    data = await run_test(node, path, data=login)
    assert not data["succeeded"]
    assert reason in data["reason"]
    assert remedy in data["remedy"]
    error = await node.expect_error("update", path, "", login)
    assert "\n".join(error.messages) == data["error"]
    assert data["remedy"] not in data["error"]
    assert login.get("password", login.get("jwt")) not in str(data)


@pytest.mark.parametrize(
    ("claims", "reason", "remedy"),
    [
        ({"aud": "https://github.example/acme"}, "audience", "bound_audiences"),
        ({"repository": "acme/Shop"}, '"repository" has no value', "bound_claims"),
        ({"repository": None}, 'no claim "repository"', "bound_claims"),
        ({"iss": "https://other.example"}, "issuer", "bound_issuer"),
        ({"iat": 1, "exp": 2}, "expired", "new token"),
    ],
)
async def test_jwt_mistakes_say_what_to_change(node, provider, claims, reason, remedy):
    await set_up_ci(node, provider)
    login = {"role": "shop", "jwt": provider.sign(**{"repository": "acme/shop", **claims})}
    await check_mistake(node, "auth/ci/login", login, reason, remedy)


@pytest.mark.parametrize(
    ("claim", "remedy"),
    [
        ("ref_protected", "Protect the branch"),
        ("/ref_protected", "Protect the branch"),
        ("environment_protected", "Protect the environment"),
        ("ref", "Run the job on the role's branch"),
        ("ref_type", "Run the job on the role's branch"),
        ("event_name", "Outsiders"),
        ("pipeline_source", "Outsiders"),
        ("repository_id", "another owner"),
        ("project_id", "another owner"),
        ("email_verified", "Verify the user's email"),
        ("amr", "second factor"),
        ("tid", "organization"),
        ("teams", "Add the user"),
        ("other", "a caller that the role is meant for"),
    ],
)
async def test_remedy_for_a_bound_claim_keeps_its_protection(node, provider, claim, remedy):
    await set_up_ci(node, provider)
    await node.request(
        "update", "auth/ci/role/shop", role_type="jwt", groups_claim="teams", bound_claims={claim: "true"}
    )
    for claims, expected in (({claim.lstrip("/"): "false"}, remedy), ({}, "The role requires it")):
        await check_mistake(node, "auth/ci/login", {"role": "shop", "jwt": provider.sign(**claims)}, claim, expected)


async def test_claims_that_hold_tokens_are_not_reported(node, provider):
    await set_up_ci(node, provider)
    jwt = provider.sign(_claim_sources={"src1": {"access_token": "hidden"}})
    data = await run_test(node, "auth/ci/login", data={"role": "shop", "jwt": jwt})
    assert data["claims"]["sub"] == "ann"
    assert "hidden" not in str(data)


async def test_an_address_outside_the_bound_cidrs_is_named(node, provider):
    login = await set_up_ci(node, provider)
    await node.request("update", "auth/ci/role/shop", role_type="jwt", token_bound_cidrs="192.0.2.0/24")
    await check_mistake(node, "auth/ci/login", login, "127.0.0.1", "allowed address")


@pytest.mark.parametrize(
    ("changes", "name", "reason", "remedy"),
    [
        ({"starttls": True}, "ann", "not trusted", "(certificate)"),
        ({"bindpass": "other"}, "ann", "bind as the search account", "bindpass"),
        ({"userdn": f"ou=none,{BASE}"}, "ann", "search for users: LDAP result code 32", "userdn"),
        ({"userattr": "uid"}, "ann", "no user with this name", "uid holds the login name"),
        ({"userdn": BASE}, "twin", "several users", "userdn"),
        ({"groupdn": f"ou=none,{BASE}"}, "ann", "search for groups", "groupdn"),
        ({}, "bob", "bind as the user", "password"),
    ],
)
async def test_ldap_mistakes_say_what_to_change(node, slapd, changes, name, reason, remedy):
    await set_up_ldap(node, slapd, **changes)
    await check_mistake(node, f"auth/ldap/login/{name}", {"password": "ann-pw"}, reason, remedy)


@pytest.mark.parametrize(
    ("token", "reviewer", "reason", "remedy"),
    [
        ({"aud": ["other"]}, REVIEWER, "audience", "projected token"),
        ({"name": "default"}, REVIEWER, 'service account "default"', "serviceAccountName"),
        ({"namespace": "dev"}, REVIEWER, 'namespace "dev"', "bound_service_account_namespaces"),
        ({"key": "other"}, REVIEWER, "another cluster", "kubernetes_host"),
        ({}, "stale", "rejected token_reviewer_jwt", "reviewer token"),
    ],
)
async def test_kubernetes_mistakes_say_what_to_change(node, token, reviewer, reason, remedy):
    with running_cluster_api() as cluster:
        await node.request("update", "sys/auth/k8s", type="kubernetes")
        await node.request("update", "auth/k8s/config", kubernetes_host=cluster.address, token_reviewer_jwt=reviewer)
        role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
        await node.request("update", "auth/k8s/role/web", "root", role, audience="strongroom")
        login = {"role": "web", "jwt": cluster.token(**{"aud": ["strongroom"], **token})}
        await check_mistake(node, "auth/k8s/login", login, reason, remedy)


async def set_up_oidc(node, provider, **changes):
    config = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
    client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET, "jwt_supported_algs": "ES256"}
    await node.request("update", "sys/auth/oidc", type="oidc")
    await node.request("update", "auth/oidc/config", "root", config | client | changes)
    await node.request("update", "auth/oidc/role/people", user_claim="email", allowed_redirect_uris=CALLBACK)


async def authorize(node, provider):
    response = await node.request("update", "auth/oidc/oidc/auth_url", "", role="people", redirect_uri=CALLBACK)
    return provider.browse(response.data["auth_url"])


async def test_an_oidc_test_consumes_the_state_so_that_it_yields_no_token_later(node, provider, monkeypatch):
    monkeypatch.setattr(provider, "takes_codes_twice", True)
    await set_up_oidc(node, provider)
    callback = await authorize(node, provider)
    data = await run_test(node, "auth/oidc/oidc/callback", operation="read", data=callback)
    assert (data["alias"], data["claims"]["department"]) == ("ann@example.org", "vaults")
    assert "Expired or missing" in str(await node.expect_error("read", "auth/oidc/oidc/callback", "", callback))


async def test_a_step_that_completes_no_login_is_rejected(node, provider):
    await set_up_oidc(node, provider)
    with pytest.raises(BadRequest, match="does not complete a login"):
        await run_test(node, "auth/oidc/oidc/auth_url", data={"role": "people", "redirect_uri": CALLBACK})


async def test_a_wrong_client_secret_says_what_to_change(node, provider):
    await set_up_oidc(node, provider, oidc_client_secret="mistyped")
    data = await run_test(node, "auth/oidc/oidc/callback", operation="read", data=await authorize(node, provider))
    assert "oidc_client_secret" in data["remedy"]
    assert "mistyped" not in str(data)


@pytest.mark.parametrize(
    ("suffix", "has_ca", "document", "expected"),
    [
        ("/realm", True, {}, "status 404. Enter the issuer URL"),
        ("", False, {}, "(oidc_discovery_ca_pem)"),
        ("", True, {"issuer": "https://echoed.example"}, 'the value of "issuer"'),
    ],
)
async def test_a_rejected_issuer_says_what_to_change(node, provider, monkeypatch, suffix, has_ca, document, expected):
    monkeypatch.setattr(provider, "document", document)
    ca_pem = provider.certificate if has_ca else ""
    with pytest.raises(BadRequest) as raised:
        await set_up_oidc(node, provider, oidc_discovery_url=provider.address + suffix, oidc_discovery_ca_pem=ca_pem)
    assert raised.value.messages == ("error checking oidc discovery URL",)
    explanation = raised.value.data["reason"]
    assert expected in explanation
    assert "echoed" not in explanation


@pytest.mark.parametrize(("offered", "scopes"), [(["openid", "groups", "a b", 7], ["openid", "groups"]), ("x", [])])
async def test_the_provider_reports_only_well_formed_scopes(node, provider, monkeypatch, offered, scopes):
    monkeypatch.setattr(provider, "document", {"scopes_supported": offered})
    await set_up_oidc(node, provider)
    assert (await node.request("read", "auth/oidc/config/provider")).data["scopes"] == scopes


async def test_a_namespace_cannot_be_entered_through_the_path_of_the_login(node, provider):
    await create_namespaces(node, "team")
    body = {"path": "team/auth/ci/login", "data": await set_up_ci(node, provider, "team/")}
    assert isinstance(await node.expect_error("update", "sys/test-login", "root", body), PermissionDenied)


async def test_a_quota_on_the_login_limits_its_tests(node, provider):
    login = await set_up_ci(node, provider)
    await node.request("update", "sys/quotas/rate-limit/ci", "root", {"path": "auth/ci/", "rate": 1, "interval": "1h"})
    results = [await run_test(node, "auth/ci/login", data=login) for _ in range(2)]
    assert [result["succeeded"] for result in results] == [True, False]
    assert "rate limit" in results[1]["reason"]
