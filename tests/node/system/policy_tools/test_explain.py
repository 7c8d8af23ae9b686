"""`sys/explain` predicts the pipeline's decision, and shows other callers' policies only with sudo."""

import pytest

from strongroom_node.sdk.errors import BadRequest, PolicyDenied, RequestError

READ_TEAM = 'path "secret/data/team/*" { capabilities = ["read", "update"] }'


async def explain(node, token, operation, path, /, **more):
    return (await node.request("update", "sys/explain", token, operation=operation, path=path, **more)).data


@pytest.fixture
async def app(node):
    await node.policy("app", READ_TEAM)
    return await node.token("app")


@pytest.mark.parametrize("operation", ["read", "write", "create", "update", "delete", "list"])
async def test_response_does_not_depend_on_whether_the_secret_exists(node, app, operation):
    paths = ["secret/data/team/db", "secret/data/hidden/db", "secret/metadata/hidden"]
    before = [await explain(node, app, operation, path) for path in paths]
    for path in paths[:2]:
        await node.request("update", path, data={"k": "v"})
    assert [await explain(node, app, operation, path) for path in paths] == before


async def test_response_does_not_reveal_a_hidden_mount(node, app):
    paths = ["pki/root/sign-self-issued", "kv/x", "auth/up/users/Ann"]
    before = [await explain(node, app, "write", path) for path in paths]
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "sys/mounts/kv", type="kv-v2")
    await node.request("update", "sys/auth/up", type="userpass")
    assert [await explain(node, app, "write", path) for path in paths] == before


async def test_explain_of_a_write_evaluates_both_create_and_update(node, app):
    result = await explain(node, app, "write", "secret/data/team/db")
    assert (result["allowed"], result["operations"]) == (False, {"create": False, "update": True})
    assert result["missing_capabilities"] == ["create"]


@pytest.mark.parametrize(
    ("operation", "path"),
    [
        ("read", "sys/audit"),
        ("list", "sys/policies/acl"),
        ("write", "sys/tools/hash"),
        ("write", "secret/data/team/new"),
        ("read", "sys/policies/acl/APP"),
        ("delete", "secret/metadata/team/db"),
    ],
)
async def test_denied_request_is_allowed_after_the_suggested_rule_is_added_to_the_policy(node, app, operation, path):
    real_operation = "update" if operation == "write" else operation
    assert isinstance(await node.expect_error(real_operation, path, app), PolicyDenied)
    result = await explain(node, app, operation, path)
    assert not result["allowed"]
    await node.policy("app", f"{READ_TEAM}\n{result['suggested_rule']}")
    assert (await explain(node, app, operation, path))["allowed"]
    try:
        await node.request(real_operation, path, app)
    except RequestError as error:
        assert not isinstance(error, PolicyDenied)  # noqa: PT017 -- any other result is fine


@pytest.mark.parametrize(
    "field", [{"token": "root"}, {"accessor": "x"}, {"policies": ["default"]}, {"proposed_policies": {"app": ""}}]
)
async def test_explaining_another_caller_or_a_proposed_policy_needs_sudo(node, field):
    await node.policy("plain", 'path "sys/explain" { capabilities = ["update"] }')
    error = await node.expect_error("update", "sys/explain", await node.token("plain"), path="a", **field)
    assert isinstance(error, PolicyDenied)


async def test_explain_and_search_reject_use_limited_tokens_and_callers_with_an_explicit_deny(node):
    await node.policy("no", 'path "sys/*" { capabilities = ["deny"] }')
    for path in ("sys/explain", "sys/search"):
        assert isinstance(await node.expect_error("update", path, await node.token("no"), path="a"), PolicyDenied)
        assert isinstance(
            await node.expect_error("update", path, await node.token("x", num_uses=2), path="a"), BadRequest
        )


async def test_path_that_needs_no_policy_is_explained_as_allowed_unless_explicitly_denied(node, app):
    await node.policy("no", 'path "sys/search" { capabilities = ["deny"] }')
    assert (await explain(node, app, "write", "sys/search"))["reason"] == "no_policy_needed"
    assert (await explain(node, await node.token("no"), "write", "sys/search"))["reason"] == "explicit_deny"


async def test_caller_with_sudo_can_explain_other_tokens_entities_and_policies(node, app):
    await node.policy("help", 'path "sys/explain" { capabilities = ["update", "sudo"] }')
    operator, path = await node.token("help"), "secret/data/team/db"
    accessor = (await node.request("update", "auth/token/lookup", token=app)).data["accessor"]
    entity = (await node.request("update", "identity/entity", name="ann", policies=["app", "typo"])).data["id"]
    for subject in ({"token": app}, {"accessor": accessor}, {"policies": ["App"]}, {"entity_id": entity}):
        result = await explain(node, operator, "read", path, **subject)
        assert result["summary"] == 'Allowed by policy "app", line 1.'
    assert result["hints"] == ['The policy "typo" does not exist, and grants nothing.']
    await node.request("update", f"identity/entity/id/{entity}", disabled=True)
    assert (await explain(node, operator, "read", path, entity_id=entity))["reason"] == "entity_disabled"
    assert (await explain(node, operator, "read", path, token="expired"))["reason"] == "invalid_token"
    await node.request("update", "auth/token/roles/near", token_bound_cidrs=["10.0.0.0/8"])
    near = (await node.request("update", "auth/token/create/near", policies=["app"])).auth.client_token
    result = await explain(node, operator, "read", path, token=near, remote_address="192.0.2.1")
    assert result["reason"] == "address_not_allowed"


@pytest.mark.parametrize("padding", [0, 20_000])
async def test_explain_evaluates_a_proposed_policy_without_storing_it(node, app, padding):
    proposed = {"app": " " * padding + 'path "secret/data/x" { capabilities = ["read"] }'}
    assert (await explain(node, "root", "read", "secret/data/x", token=app, proposed_policies=proposed))["allowed"]
    assert not (await explain(node, app, "read", "secret/data/x"))["allowed"]


async def test_explanation_has_hints_for_common_kv_path_mistakes(node):
    await node.policy("v1", 'path "secret/team/*" { capabilities = ["read"] }')
    token = await node.token("v1")
    assert 'need "data/"' in (await explain(node, token, "read", "secret/data/team/db"))["hints"][0]
    assert "secret/data/team/db" in (await explain(node, token, "read", "secret/team/db"))["hints"][0]
    assert "No mount" in (await explain(node, "root", "read", "gone/x"))["hints"][0]
    assert not (await explain(node, token, "read", "secret/other"))["suggested_rule"]
    assert (await explain(node, token, "read", "secret/data/other"))["suggested_rule"]


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"path": "a//b"},
        {"path": "a\0"},
        {"path": "a", "operation": "help"},
        {"path": "a", "token": "x", "accessor": "y"},
        {"path": "a", "entity_id": "nobody"},
        {"path": "a", "remote_address": "near"},
        {"path": "a", "proposed_policies": {"p": "path {"}},
        {"path": "a", "proposed_policies": {"root": ""}},
    ],
)
async def test_invalid_requests_are_rejected(node, body):
    assert isinstance(await node.expect_error("update", "sys/explain", **body), BadRequest)


async def test_a_path_with_the_api_prefix_gets_a_hint_and_no_suggested_rule(node):
    data = (await node.request("update", "sys/explain", await node.token("none"), path="/v1/secret/data/db")).data
    assert (data["suggested_rule"], 'starts with "v1/"' in data["hints"][0]) == ("", True)
    assert 'starts with "v1/"' in repr((await node.request("update", "sys/who", path="/v1/secret/data/db")).warnings)


async def test_expiry_of_a_policy_is_shown_if_it_has_a_deciding_rule(node, app):
    await node.request("update", "sys/policies/acl/app", policy=READ_TEAM, expiration="2100-01-01T00:00:00Z")
    [hint] = (await explain(node, app, "read", "secret/data/team/db"))["hints"]
    assert hint.startswith("The policy app expires at 2100-01-01T00:00:00")
    assert (await explain(node, app, "read", "secret/data/other"))["hints"] == []
