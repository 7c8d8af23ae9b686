"""Two spellings of a path that reach the same resource get the same authorization."""

import pytest
from support.suites.spellings import SpellingChecker, running_checker

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, PolicyDenied, TooManyRequests

pytestmark = pytest.mark.integration


@pytest.fixture
async def node():
    async with running_checker() as started:
        yield started


async def test_equivalent_spellings_of_a_path_cannot_bypass_a_policy(node):
    """`make fuzz` tries a hundred thousand."""
    SpellingChecker(node.core).check_all(range(2000))


GRANT = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] } '
BOUND = {"bound_service_account_names": "a", "bound_service_account_namespaces": "b"}
CASELESS = {
    "sys/policies/acl/{}": {"policy": 'path "a" { capabilities = ["read"] }'},
    "sys/policy/{}": {"policy": 'path "a" { capabilities = ["read"] }'},
    "sys/config/ui/headers/{}": {"values": "v"},
    "sys/config/auditing/request-headers/{}": {},
    "auth/approle/role/{}": {},
    "auth/userpass/users/{}": {"password": "p"},
    "auth/ldap/users/{}": {"policies": "p"},
    "auth/ldap/groups/{}": {"policies": "p"},
    "auth/okta/groups/{}": {"policies": "p"},
    "auth/radius/users/{}": {"policies": "p"},
    "auth/jwt/role/{}": {"role_type": "jwt", "user_claim": "sub", "bound_subject": "x"},
    "auth/kubernetes/role/{}": BOUND,
    "auth/github/map/teams/{}": {"value": "p"},
    "auth/github/map/users/{}": {"value": "p"},
    "auth/aws/role/{}": {"auth_type": "ec2", "bound_account_id": "123456789012"},
    "auth/azure/role/{}": {"bound_group_ids": "g"},
    "identity/entity/name/{}": {},
    "identity/group/name/{}": {},
}


@pytest.mark.guarantee(label="G40")
async def test_deny_rule_applies_to_every_case_of_a_case_insensitive_name(node):
    rules = "".join(f'path "{path.format("Boss")}" {{ capabilities = ["deny"] }} ' for path in CASELESS)
    await node.policy("all", GRANT)
    await node.policy("not-boss", GRANT + rules)
    admin_token, restricted_token = await node.token("all"), await node.token("not-boss")
    for path, body in CASELESS.items():
        await node.request("update", path.format("boss"), admin_token, **body)
        for name in ("boss", "Boss", "BOSS"):
            assert await node.request("read", path.format(name), admin_token), f"{path} means one thing in any letters"
            for operation in ("read", "update", "delete"):
                assert isinstance(
                    await node.expect_error(operation, path.format(name), restricted_token, **body), PolicyDenied
                )
            response = await node.request("update", "sys/capabilities-self", restricted_token, path=path.format(name))
            assert response.data["capabilities"] == ["deny"]
        await node.request("update", path.format("worker"), restricted_token, **body)


async def test_grant_for_a_mixed_case_role_name_is_case_insensitive(node):
    await node.policy("p", 'path "auth/approle/role/MyApp/secret-id" { capabilities = ["update"] }')
    token = await node.token("p")
    await node.request("update", "auth/approle/role/MyApp")
    for name in ("MyApp", "myapp", "MYAPP"):
        assert (await node.request("update", f"auth/approle/role/{name}/secret-id", token)).data["secret_id"]
    for path in (
        "auth/approle/role/myapp/SECRET-ID",
        "auth/AppRole/role/myapp/secret-id",
        "auth/approle/role/myapps/secret-id",
    ):
        assert isinstance(await node.expect_error("update", path, token), PolicyDenied)


@pytest.mark.parametrize("prefix", ["sys/mounts", "sys/auth"])
@pytest.mark.parametrize("denied", ["prod", "prod/", "prod/*"])
async def test_trailing_slash_does_not_bypass_a_deny_rule(node, prefix, denied):
    kind = "kv" if prefix == "sys/mounts" else "userpass"
    await node.request("update", f"{prefix}/prod", type=kind)
    await node.request("update", f"{prefix}/old", type=kind)
    await node.policy("p", GRANT + f'path "{prefix}/{denied}" {{ capabilities = ["deny"] }}')
    token = await node.token("p")
    for path in ("prod", "prod/"):
        assert isinstance(await node.expect_error("delete", f"{prefix}/{path}", token), PolicyDenied)
        assert isinstance(await node.expect_error("read", f"{prefix}/{path}", token), PolicyDenied)
        assert await node.request("read", f"{prefix}/{path}")
    assert await node.request("read", f"{prefix}/old/", token)
    await node.request("delete", f"{prefix}/old/", token)
    assert isinstance(await node.expect_error("read", f"{prefix}/old"), BadRequest)


async def test_trailing_slash_does_not_address_the_same_secret(node):
    await node.request("update", "sys/mounts/one", type="kv")
    for path in ("one/a", "secret/data/a"):
        await node.request("update", path, data={"x": 1})
        assert isinstance(await node.expect_error("read", path + "/"), NotFound)
        await node.request("delete", path + "/")
        assert await node.request("read", path)


async def test_policy_path_matches_only_the_exact_case_if_case_sensitive_names_is_set(node):
    await node.policy("p", 'path "auth/ldap/users/Ann" { capabilities = ["update"] }')
    token = await node.token("p")
    await node.request("update", "auth/ldap/users/ann", token)
    await node.request("update", "auth/ldap/config", url="ldap://127.0.0.1", case_sensitive_names=True)
    await node.request("update", "auth/ldap/users/Ann", token)
    assert isinstance(await node.expect_error("update", "auth/ldap/users/ann", token), PolicyDenied)


async def test_entity_name_keeps_its_case_and_policy_name_is_lowercased(node):
    await node.request("update", "identity/entity/name/Ann-Lee")
    assert (await node.request("read", "identity/entity/name/ANN-LEE")).data["name"] == "Ann-Lee"
    response = await node.request("update", "sys/policies/acl/Dev", policy=GRANT)
    assert response.warnings == ["policy name was converted to dev"]


async def test_token_of_an_uppercase_login_is_revoked_by_the_lowercase_prefix(node):
    await node.request("update", "auth/userpass/users/ann", password="p")
    token = (await node.request("update", "auth/userpass/login/ANN", "", password="p")).auth.client_token
    await node.request("update", "sys/leases/revoke-prefix/auth/userpass/login/ann")
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)


async def test_user_unlock_is_case_insensitive(node):
    await node.request("update", "auth/userpass/users/testUser", password="p")
    accessor = (await node.request("read", "sys/auth/userpass")).data["accessor"]
    for _ in range(6):
        await node.expect_error("update", "auth/userpass/login/testUser", "", password="wrong")
    assert isinstance(
        await node.expect_error("update", "auth/userpass/login/testuser", "", password="p"), PermissionDenied
    )
    await node.request("update", f"sys/locked-users/{accessor}/unlock/testUser")
    assert (await node.request("update", "auth/userpass/login/testUser", "", password="p")).auth


async def test_rate_limit_on_a_login_path_ignores_the_case_of_the_username(node):
    limit = {"rate": 1, "interval": "1h", "path": "auth/userpass/login/Ann"}
    await node.request("update", "sys/quotas/rate-limit/q", **limit)
    assert isinstance(await node.expect_error("update", "auth/userpass/login/Ann", "", password="p"), BadRequest)
    for name in ("ann", "Ann", "ANN"):
        error = await node.expect_error("update", f"auth/userpass/login/{name}", "", password="p")
        assert isinstance(error, TooManyRequests)
