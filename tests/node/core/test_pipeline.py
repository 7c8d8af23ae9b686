"""The order of the pipeline's steps, and the requests that each one rejects."""

import asyncio
import contextlib
from types import SimpleNamespace

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.faults.pauses import BLOCKING_CALLS_MAX, counted_calls

from strongroom_node.sdk import errors
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response, Secret
from strongroom_storage.errors import NotActive


async def test_missing_token_is_reported_before_a_missing_route(node):
    assert isinstance(await node.expect_error("read", "nosuch/x", ""), errors.PermissionDenied)
    error = await node.expect_error("read", "nosuch/x")
    assert isinstance(error, errors.NotFound)
    assert error.messages == ('no handler for route "nosuch/x". route entry not found.',)


@pytest.mark.guarantee(label="G10")
async def test_valid_token_without_permission_gets_policy_denied(node):
    await node.policy("p", 'path "secret/data/mine" { capabilities = ["read"] }')
    token = await node.token("p")
    assert isinstance(await node.expect_error("read", "secret/data/other", token), errors.PolicyDenied)
    assert not isinstance(await node.expect_error("read", "secret/data/x", "hvs.wrong"), errors.PolicyDenied)
    assert isinstance(await node.expect_error("read", "nosuch/x", token), errors.PolicyDenied)


async def test_unsupported_path_and_operation_are_distinct_errors(node):
    assert isinstance(await node.expect_error("read", "sys/nosuch"), errors.UnsupportedPath)
    assert isinstance(await node.expect_error("delete", "auth/token/lookup-self"), errors.UnsupportedOperation)


async def test_create_capability_allows_writing_a_new_secret_but_not_overwriting_it(node):
    await node.request("update", "sys/mounts/one", type="kv")
    await node.policy("c", 'path "one/*" { capabilities = ["create"] }')
    token = await node.token("c")
    await node.request("update", "one/k", token, v="1")
    assert isinstance(await node.expect_error("update", "one/k", token, v="2"), errors.PolicyDenied)


async def test_sudo_is_required_in_addition_to_the_capability(node):
    await node.policy("n", 'path "sys/rotate" { capabilities = ["update"] }')
    await node.policy("s", 'path "sys/rotate" { capabilities = ["update", "sudo"] }')
    assert isinstance(await node.expect_error("update", "sys/rotate", await node.token("n")), errors.PolicyDenied)
    await node.request("update", "sys/rotate", await node.token("s"))
    await node.policy("s", 'path "sys/rotate" { capabilities = ["read", "sudo"] }')
    assert isinstance(await node.expect_error("update", "sys/rotate", await node.token("s")), errors.PolicyDenied)


@pytest.mark.guarantee(label="G10")
async def test_denied_request_consumes_a_use_of_a_use_limited_token(node):
    await node.policy("p", 'path "auth/token/lookup-self" { capabilities = ["read"] }')
    token = await node.token("p", num_uses=2)
    await node.expect_error("read", "secret/data/x", token)
    await node.request("read", "auth/token/lookup-self", token)
    error = await node.expect_error("read", "auth/token/lookup-self", token)
    assert "invalid token" in error.messages[0]


async def test_path_that_is_open_to_any_token_needs_no_policy_and_does_not_decrement_num_uses(node):
    await node.policy("p", 'path "secret/data/mine" { capabilities = ["read"] }')
    token, path = await node.token("p", num_uses=1), "sys/internal/ui/mounts/secret/data/mine"
    for _ in range(2):
        assert (await node.request("read", path, token)).data["path"] == "secret/"
    for invalid_token in ("", "hvs.wrong"):
        assert isinstance(await node.expect_error("read", path, invalid_token), errors.PermissionDenied)
    assert b"Any valid token is accepted" in (await node.request("help", path)).raw.body


async def test_policy_change_applies_to_the_next_request(node):
    await node.policy("p", 'path "secret/data/x" { capabilities = ["read"] }')
    await node.request("update", "secret/data/x", data={"a": 1})
    token = await node.token("p")
    await node.request("read", "secret/data/x", token)
    await node.policy("p", 'path "secret/data/x" { capabilities = ["deny"] }')
    assert isinstance(await node.expect_error("read", "secret/data/x", token), errors.PolicyDenied)


@pytest.mark.guarantee(label="G10")
@pytest.mark.integration
async def test_cidr_bound_token_is_rejected_from_another_address(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p", token_bound_cidrs=["10.0.0.0/8"])
    response = await node.request("update", "auth/up/login/ann", "", password="p", address="10.1.1.1")
    token = response.auth.client_token
    await node.request("read", "auth/token/lookup-self", token, address="10.2.2.2")
    error = await node.expect_error("read", "auth/token/lookup-self", token, address="192.168.0.1")
    assert isinstance(error, errors.PermissionDenied)


async def test_ignored_and_replaced_parameters_get_warnings(node):
    response = await node.request("update", "secret/data/w", data={"a": 1}, nope=1, path="x")
    assert response.warnings == [
        "Endpoint ignored these unrecognized parameters: [nope]",
        "Endpoint replaced the value of these parameters with the values captured from the endpoint's path: [path]",
    ]


@pytest.mark.integration
async def test_unrecognized_parameter_is_reported_in_a_header_of_a_204_response(node):
    await node.request("update", "sys/auth/up", type="userpass")
    response = await node.request("update", "auth/up/users/ann", password="p", pass_word="q", **{"n\r\nx": 1})
    assert response.raw.status == 204
    assert response.headers == {
        "X-Strongroom-Warning": "Endpoint ignored these unrecognized parameters: [n\\r\\nx pass_word]; "
        "did you mean password?"
    }
    assert await node.request("update", "auth/up/users/ann", password="p", policies=["team"]) is None
    assert await node.request("update", "auth/up/users/ann", password="p", **{"x" * 100_000: 1}) is None
    assert await node.request("update", "cubbyhole/a", anything=1) is None


async def test_an_empty_list_and_a_missing_value_are_not_found(node):
    for operation in ("list", "read"):
        error = await node.expect_error(operation, "cubbyhole/none")
        assert isinstance(error, errors.NotFound)
        assert error.messages == ()


async def test_field_types_are_validated_after_authorization(node):
    error = await node.expect_error("update", "sys/tools/random", bytes={"a": 1})
    assert isinstance(error, errors.BadRequest)
    assert isinstance(
        await node.expect_error("update", "sys/tools/random", "", bytes={"a": 1}), errors.PermissionDenied
    )


@pytest.mark.integration
async def test_tokens_of_a_disabled_entity_are_rejected(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p")
    response = await node.request("update", "auth/up/login/ann", "", password="p")
    await node.request("read", "auth/token/lookup-self", response.auth.client_token)
    await node.request("update", f"identity/entity/id/{response.auth.entity_id}", disabled=True)
    error = await node.expect_error("read", "auth/token/lookup-self", response.auth.client_token)
    assert isinstance(error, errors.PermissionDenied)


@pytest.mark.integration
async def test_templated_policy_grants_access_by_entity_name(node):
    await node.policy(
        "developer", 'path "secret/data/{{identity.entity.name}}/*" { capabilities = ["create", "update", "read"] }'
    )
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p", token_policies="developer")
    first = await node.request("update", "auth/up/login/ann", "", password="p")
    await node.request("update", f"identity/entity/id/{first.auth.entity_id}", name="ann")
    token = first.auth.client_token
    await node.request("update", "secret/data/ann/x", token, data={"a": 1})
    assert isinstance(await node.expect_error("update", "secret/data/bob/x", token, data={}), errors.PolicyDenied)


async def test_rate_limit_on_a_mount_rejects_with_retry_after(node):
    await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1m", path="secret")
    await node.expect_error("read", "secret/data/none")
    error = await node.expect_error("read", "secret/data/none")
    assert isinstance(error, errors.TooManyRequests)
    assert error.headers["Retry-After"] == "60"


@pytest.mark.parametrize(
    ("denied", "values"),
    [
        ('policies = ["boss"]', [{"policies": value} for value in ("boss", "BOSS", ["boss"], ["default", "Boss"])]),
        ("renewable = [false]", [{"renewable": value} for value in (False, "false", 0, "0")]),
        ('ttl = ["1h"]', [{"ttl": value} for value in ("1h", "60m", 3600, "3600")]),
        ("num_uses = [0]", [{"num_uses": value} for value in (0, "0", "0x0")]),
    ],
)
async def test_denied_parameter_value_is_denied_in_every_equivalent_form(node, denied, values):
    await node.policy("boss", 'path "*" { capabilities = ["sudo"] }')
    rule = f'capabilities = ["update", "sudo"] denied_parameters = {{ {denied} }}'
    await node.policy("p", f'path "auth/token/create" {{ {rule} }}')
    token = await node.token("p", "boss")
    await node.request("update", "auth/token/create", token, policies=["p"], ttl="2h", renewable=True)
    for value in values:
        assert isinstance(await node.expect_error("update", "auth/token/create", token, **value), errors.PolicyDenied)


async def test_allowed_parameters_match_a_number_sent_as_an_integer_or_a_string(node):
    rule = 'capabilities = ["update"] allowed_parameters = { num_uses = [1], "*" = [] }'
    await node.policy("p", f'path "auth/token/create" {{ {rule} }}')
    token = await node.token("p")
    for number in (1, "1"):
        await node.request("update", "auth/token/create", token, num_uses=number)
    assert isinstance(await node.expect_error("update", "auth/token/create", token, num_uses=2), errors.PolicyDenied)


async def test_pagination_limit_of_a_policy_truncates_lists_without_a_limit(node):
    await node.request("update", "sys/auth/kubernetes", type="kubernetes")
    for name in ("a", "b", "c"):
        await node.request("update", f"secret/data/{name}", data={"x": 1})
        await node.request("update", f"identity/entity/name/{name}")
        bound = {"bound_service_account_names": "*", "bound_service_account_namespaces": "x"}
        await node.request("update", f"auth/kubernetes/role/{name}", **bound)
    await node.policy("p", 'path "*" { capabilities = ["list"] pagination_limit = 2 }')
    token = await node.token("p")
    for path in ("secret/metadata", "auth/kubernetes/role"):  # the second path has no `limit` parameter
        assert (await node.request("list", path, token)).data["keys"] == ["a", "b"]
    assert (await node.request("list", "secret/metadata", token, limit="max")).data["keys"] == ["a", "b"]
    assert (await node.request("list", "secret/metadata", token, limit=1, after="a")).data["keys"] == ["b"]
    assert isinstance(await node.expect_error("list", "secret/metadata", token, limit=3), errors.PolicyDenied)
    page = (await node.request("list", "identity/entity/id", token)).data
    assert len(page["keys"]) == 2
    assert sorted(page["key_info"]) == sorted(page["keys"])


@pytest.fixture
async def log_in_as_role(node):
    """Mount approle with two roles, and return a function that reports whether a login passes the rate limit."""
    await node.request("update", "sys/auth/approle", type="approle")
    ids = {}
    for name in ("one", "two"):
        await node.request("update", f"auth/approle/role/{name}", bind_secret_id=False, token_bound_cidrs="10.0.0.0/8")
        ids[name] = (await node.request("read", f"auth/approle/role/{name}/role-id")).data["role_id"]

    async def is_admitted(name):
        try:
            await node.request("update", "auth/approle/login", "", address="10.0.0.1", role_id=ids[name])
        except errors.TooManyRequests:
            return False
        return True

    return is_admitted


async def test_a_rate_limit_for_a_role_counts_its_logins_only(node, log_in_as_role):
    limit = {"interval": "1h", "path": "auth/approle"}
    await node.request("update", "sys/quotas/rate-limit/mount", rate=3, **limit)
    await node.request("update", "sys/quotas/rate-limit/role", rate=1, role="One", **limit)
    assert [await log_in_as_role("one") for _ in range(3)] == [True, False, False]
    assert [await log_in_as_role("two") for _ in range(4)] == [True, True, True, False]


async def test_malformed_login_counts_toward_the_mounts_rate_limit(node, log_in_as_role):
    limit = {"interval": "1h", "path": "auth/approle"}
    await node.request("update", "sys/quotas/rate-limit/mount", rate=1, **limit)
    await node.request("update", "sys/quotas/rate-limit/role", rate=1, role="one", **limit)
    raised_errors = [await node.expect_error("update", "auth/approle/login", "", role_id={}) for _ in range(2)]
    assert [type(error) for error in raised_errors] == [errors.BadRequest, errors.TooManyRequests]


async def test_role_rate_limit_counts_logins_that_use_another_letter_case_or_the_default_role(node):
    key = ed25519.Ed25519PrivateKey.generate().public_key()
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await node.request("update", "sys/auth/jwt", type="jwt")
    await node.request("update", "auth/jwt/config", jwt_validation_pubkeys=pem, default_role="dev")
    await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1h", path="auth/jwt/", role="dev")
    assert isinstance(await node.expect_error("update", "auth/jwt/login", "", jwt="x", role="dev"), errors.BadRequest)
    for body in ({"role": "dev"}, {"role": "DEV"}, {"role": ""}, {"role": None}, {}):
        assert isinstance(
            await node.expect_error("update", "auth/jwt/login", "", jwt="x", **body), errors.TooManyRequests
        )
    assert isinstance(await node.expect_error("update", "auth/jwt/login", "", jwt="x", role="ops"), errors.BadRequest)


async def test_role_rate_limit_requires_an_auth_method_with_roles(node):
    await node.request("update", "sys/auth/up", type="userpass")
    for path in ("auth/up", "secret", ""):
        error = await node.expect_error("update", "sys/quotas/rate-limit/q", rate=1, path=path, role="x")
        assert "'role' requires" in error.messages[0]


async def test_unknown_namespace_is_not_found(node):
    from strongroom_node.sdk.request import Operation, Request

    with pytest.raises(errors.NotFound, match="namespace not found"):
        await node.core.dispatcher.handle(Request(Operation.READ, "sys/mounts", token="root", namespace="ns1/"))


async def test_sealed_node_rejects_requests(node):
    await node.request("update", "sys/seal")
    assert isinstance(await node.expect_error("read", "sys/mounts"), errors.Sealed)


async def test_wrapping_replaces_the_response_data(node):
    await node.request("update", "secret/data/x", data={"a": 1})
    response = await node.request("read", "secret/data/x", wrap=60.0)
    assert response.data is None
    assert response.wrap_info.ttl == 60
    assert response.wrap_info.creation_path == "secret/data/x"


async def test_help_describes_a_path_and_a_mount(node):
    response = await node.request("help", "secret/data/x")
    text = msgspec.json.decode(response.raw.body)["help"]
    assert "data/{path" in text
    assert "    data (map, secret)\n" in text.partition("## RESPONSE")[2]
    assert b"PATHS" in (await node.request("help", "sys/")).raw.body


def create_leasing_engine(log):
    """Create an engine of leased secrets that logs what it issues and revokes."""

    async def issue(engine, request):
        intent = engine.system.prepare_intent(request, Secret(kind="creds", internal={"user": "u"}))
        await intent.begin()
        await intent.check()
        await log["before_issue"]()
        log["issued"].append(request.path)
        return await intent.issue_lease({"password": "p"})

    async def revoke(engine, request):
        log["revoked"].append(request.secret_data["user"])

    paths = (Path("creds/{name}", read=issue),)
    return EngineType(name="leasing", summary="", create=Engine, paths=paths, secrets=(SecretType("creds", revoke),))


async def test_only_configured_request_and_response_headers_pass_through(node):
    async def echo(engine, request):
        headers = {name: request.header(name) for name in ("If-Match", "X-Other", "Authorization")}
        return Response(data=headers, headers={"Location": "/x", "Link": "y"})

    async def file(engine, request):
        return Response(raw=EncodedResponse(200, b"x", headers={"Location": "/x", "Link": "y"}))

    paths = (Path("echo", read=echo), Path("file", read=file))
    node.core.components.plugins.register(EngineType(name="echo", summary="", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/e", type="echo")
    request_headers = {"If-Match": "1", "X-Other": "2", "Authorization": "Bearer root"}
    response = await node.request("read", "e/echo", headers=request_headers)
    assert (response.data, response.headers) == ({"If-Match": "", "X-Other": "", "Authorization": ""}, {})
    assert (await node.request("read", "e/file")).headers == {}
    tuned = {
        "passthrough_request_headers": ["if-match", "Authorization"],
        "allowed_response_headers": ["location"],
    }
    await node.request("update", "sys/mounts/e/tune", **tuned)
    response = await node.request("read", "e/echo", headers=request_headers)
    # `Authorization` carries the caller's token and never passes
    assert response.data == {"If-Match": "1", "X-Other": "", "Authorization": ""}
    assert response.headers == {"Location": "/x"}
    response = await node.request("read", "e/file")
    assert (response.headers, response.raw) == ({"Location": "/x"}, EncodedResponse(200, b"x"))


@pytest.mark.parametrize(("declared", "expected"), [((), {}), (("x-frame-options",), {"X-Frame-Options": "DENY"})])
async def test_response_header_is_allowed_by_default_only_if_the_engine_type_declares_it(node, declared, expected):
    async def read_page(engine, request):
        return Response(data={}, headers={"X-Frame-Options": "DENY"})

    paths = (Path("page", read=read_page),)
    engine_type = EngineType(name="pages", summary="", create=Engine, paths=paths, response_headers=declared)
    node.core.components.plugins.register(engine_type)
    await node.request("update", "sys/mounts/p", type="pages")
    assert (await node.request("read", "p/page")).headers == expected


@pytest.fixture
async def leased(node):
    async def do_nothing():
        pass

    log = {"issued": [], "revoked": [], "before_issue": do_nothing}
    node.core.components.plugins.register(create_leasing_engine(log))
    await node.request("update", "sys/mounts/db", type="leasing")
    return log


async def test_secret_is_revoked_if_its_token_is_revoked_during_issuance(node, leased):
    await node.policy("d", 'path "db/*" { capabilities = ["read"] }')
    token = await node.token("d")

    async def revoke():
        await node.request("update", "auth/token/revoke", token=token)

    leased["before_issue"] = revoke
    assert isinstance(await node.expect_error("read", "db/creds/x", token), errors.PermissionDenied)
    assert leased["issued"] == ["db/creds/x"]
    async with asyncio.timeout(60):
        while leased["revoked"] != ["u"]:
            await asyncio.sleep(0.01)


async def test_secret_is_revoked_if_its_mount_is_disabled_during_issuance(node, leased):
    async def disable():
        await node.request("delete", "sys/mounts/db")

    leased["before_issue"] = disable
    assert isinstance(await node.expect_error("read", "db/creds/x"), errors.NotFound)
    assert leased["issued"] == ["db/creds/x"]
    assert leased["revoked"] == ["u"]
    assert node.core.components.leases.list_page() == ["auth/"]


async def test_remount_revokes_the_leases_of_the_mount(node, leased):
    await node.request("read", "db/creds/x")
    await node.request("update", "sys/remount", **{"from": "db", "to": "other"})
    assert leased["revoked"] == ["u"]


@pytest.mark.parametrize(
    "path", ["sys//policies/acl/p", "sys/policies/acl//p", "/sys/policies/acl/p", "sys/mounts//secret"]
)
async def test_path_with_extra_slashes_is_rejected_so_that_it_cannot_bypass_a_deny_rule(node, path):
    error = await node.expect_error("delete", path)
    assert isinstance(error, errors.BadRequest)


@pytest.mark.parametrize("path", ["sys/wrapping/lookup", "sys/internal/ui/mounts", "sys/internal/ui/mounts/cubbyhole"])
async def test_wrapping_token_creates_another_only_in_a_request_that_consumes_it(node, path):
    token = (await node.request("update", "sys/wrapping/wrap", a=1, wrap=60.0)).wrap_info.token
    assert (await node.request("read", path, token)).data
    assert isinstance(await node.expect_error("read", path, token, wrap=1e9), errors.PermissionDenied)
    assert (await node.request("read", "cubbyhole/response", token, wrap=60.0)).wrap_info


async def test_unauthenticated_caller_cannot_create_wrapping_tokens(node):
    before = len(node.core.components.barrier.view("token/id/").walk())
    assert isinstance(await node.expect_error("read", "sys/internal/ui/mounts", "", wrap=1e9), errors.PermissionDenied)
    assert len(node.core.components.barrier.view("token/id/").walk()) == before


@pytest.mark.integration
async def test_token_strictly_bind_ip_restricts_the_token_to_the_login_address(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p", token_strictly_bind_ip=True)
    response = await node.request("update", "auth/up/login/ann", "", password="p", address="10.1.1.1")
    token = response.auth.client_token
    await node.request("read", "auth/token/lookup-self", token, address="10.1.1.1")
    error = await node.expect_error("read", "auth/token/lookup-self", token, address="10.1.1.2")
    assert isinstance(error, errors.PermissionDenied)


async def test_login_issues_no_token_if_its_mount_is_disabled_concurrently(node):
    async def login(engine, request):
        await node.request("delete", "sys/auth/slow")
        return Response(login=Login(records=(), alias="ann"))

    paths = (Path("login", update=login, unauthenticated=True),)
    node.core.components.plugins.register(EngineType(name="slow", summary="", create=Engine, paths=paths, is_auth=True))
    await node.request("update", "sys/auth/slow", type="slow")
    before = node.core.components.barrier.view("token/id/").walk()
    assert isinstance(await node.expect_error("update", "auth/slow/login", ""), errors.NotFound)
    assert node.core.components.barrier.view("token/id/").walk() == before


@pytest.mark.integration
async def test_openapi_document_is_cached_and_rebuilt_when_the_mounts_change(node):
    first = (await node.request("read", "sys/internal/specs/openapi", "")).raw.body
    assert (await node.request("read", "sys/internal/specs/openapi", "")).raw.body is first
    assert b"/one/" not in first
    assert b"/secret/data/" in (await node.request("read", "sys/internal/specs/openapi")).raw.body
    await node.request("update", "sys/mounts/one", type="kv", config={"listing_visibility": "unauth"})
    assert b"/one/" in (await node.request("read", "sys/internal/specs/openapi", "")).raw.body
    await node.policy("p", 'path "secret/*" { capabilities = ["read"] }')
    token, other_token = await node.token("p"), await node.token("p")
    document = (await node.request("read", "sys/internal/specs/openapi", token)).raw.body
    assert b"/secret/data/" in document
    assert (await node.request("read", "sys/internal/specs/openapi", other_token)).raw.body is document
    budget = node.core.components.node.document_budget
    budget.bytes_max = 3 * len(document)
    for n in range(5):
        await node.request("update", f"sys/mounts/m{n}", type="kv")
        await node.policy(f"m{n}", f'path "m{n}/*" {{ capabilities = ["read"] }}')
        assert (
            f"/m{n}/".encode()
            in (await node.request("read", "sys/internal/specs/openapi", await node.token(f"m{n}"))).raw.body
        )
    assert 2 * len(document) < budget.size_bytes <= budget.bytes_max


async def test_no_leased_secret_is_issued_on_the_last_use_of_a_token(node, leased):
    await node.policy("d", 'path "db/*" { capabilities = ["read"] }')
    error = await node.expect_error("read", "db/creds/x", await node.token("d", num_uses=1))
    assert "token had one use left" in error.messages[0]
    assert (leased["issued"], leased["revoked"]) == ([], [])


async def test_deposed_node_does_not_run_an_active_only_operation(node, monkeypatch):
    """The operation may write nothing, so no other check would reject it, and the new active node would repeat it."""
    calls = []

    async def depose():
        monkeypatch.setattr(type(node.core.store.log), "is_active", False)

    async def step_down():
        calls.append(1)

    monkeypatch.setattr(
        node.core, "cluster", SimpleNamespace(forwarder=SimpleNamespace(obtain_read_index=depose), step_down=step_down)
    )
    with pytest.raises(NotActive):
        await node.request("update", "sys/step-down")
    assert not calls


class RecordingBody:
    """A deferred body that records, for each read, whether the caller was authenticated."""

    def __init__(self, data):
        self.data, self.read_as = data, []

    async def decode(self, *, is_authenticated):
        self.read_as.append(is_authenticated)
        return self.data


@pytest.mark.guarantee(label="G31")
@pytest.mark.parametrize(
    ("path", "token", "read_as"),
    [
        ("secret/data/x", "root", [True]),
        ("secret/data/x", "hvs.none", []),
        ("secret/data/x", "", []),
        ("nowhere/x", "hvs.none", []),
        ("auth/userpass/login/x", "root", [False]),
        ("auth/userpass/login/x", "hvs.none", [False]),
        ("sys/wrapping/unwrap", "hvs.none", [False]),
        ("sys/wrapping/rewrap", "hvs.none", [False]),
    ],
)
async def test_body_is_decoded_only_after_authentication_or_under_the_limits_for_unauthenticated_requests(
    node, path, token, read_as
):
    await node.request("update", "sys/auth/userpass", type="userpass")
    body = RecordingBody({"data": {"a": 1}})
    request = Request(Operation.UPDATE, path, id="r", token=token, remote_address="127.0.0.1", headers={}, query={})
    request.unread = body
    with contextlib.suppress(errors.RequestError):
        await node.core.dispatcher.handle(request)
    assert body.read_as == read_as


async def test_write_fails_if_its_mount_is_upgraded_or_disabled_during_the_request(node):
    """The value would be stored where KV v2 does not read it, or in the storage of a deleted mount."""
    await node.request("update", "sys/mounts/kv", type="kv")
    view = node.core.components.barrier.view(node.core.components.mounts.get("kv/").storage_prefix)

    async def write_during(operation, path, **change):
        class InterruptedBody(RecordingBody):
            async def decode(self, *, is_authenticated):
                await node.request(operation, path, **change)
                return self.data

        request = Request(Operation.UPDATE, "kv/data/a", id="r", token="root", headers={}, query={})
        request.unread = InterruptedBody({"data": {"v": 1}})
        await node.core.dispatcher.handle(request)

    await write_during("update", "sys/mounts/kv/tune", description="the same store")
    assert view.walk() == ["unversioned/data/a"]
    with pytest.raises(errors.BadRequest, match="kv/ was modified concurrently"):
        await write_during("update", "sys/mounts/kv/tune", options={"version": "2"})
    keys_before = view.walk()
    with pytest.raises(errors.NotFound, match="no handler for route"):
        await write_during("delete", "sys/mounts/kv")
    assert view.walk() == keys_before


@pytest.mark.integration
async def test_long_policy_is_compiled_without_stalling_the_event_loop(node):
    await node.policy("long", "".join(f'path "a/{n}" {{ capabilities = ["read"] }}\n' for n in range(15_000)))
    token = await node.token("long")
    with counted_calls() as calls:
        assert isinstance(await node.expect_error("read", "secret/data/x", token), errors.PolicyDenied)
    assert calls.most_per_iteration < BLOCKING_CALLS_MAX


async def test_unauthenticated_path_ignores_a_token_outside_its_cidrs_or_of_a_disabled_entity(node):
    await node.request("update", "auth/token/roles/r", token_bound_cidrs="10.0.0.0/8", allowed_entity_aliases="ann")
    auth = (await node.request("update", "auth/token/create/r", policies=["default"], entity_alias="ann")).auth
    request = ("read", "sys/wrapping/pubkey", auth.client_token)  # only an authenticated caller may wrap a response
    assert (await node.request(*request, wrap=60.0, address="10.0.0.1")).wrap_info
    assert isinstance(await node.expect_error(*request, wrap=60.0, address="11.0.0.1"), errors.PermissionDenied)
    await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
    assert isinstance(await node.expect_error(*request, wrap=60.0, address="10.0.0.1"), errors.PermissionDenied)


async def test_write_fails_if_its_mount_is_replaced_by_one_of_the_same_type_during_the_request(node):
    await node.request("update", "sys/mounts/kv", type="kv")

    class InterruptedBody(RecordingBody):
        async def decode(self, *, is_authenticated):
            await node.request("delete", "sys/mounts/kv")
            await node.request("update", "sys/mounts/kv", type="kv")
            return self.data

    request = Request(Operation.UPDATE, "kv/a", id="r", token="root", headers={}, query={})
    request.unread = InterruptedBody({"v": "1"})
    with pytest.raises(errors.NotFound, match="no handler for route"):
        await node.core.dispatcher.handle(request)
    assert isinstance(await node.expect_error("read", "kv/a"), errors.NotFound)


async def mount_responding(node, response, **declaration):
    """Mount an engine at `e/` whose path `x` returns `response`."""

    async def respond(engine, request):
        return response

    paths = (Path("x", read=respond, update=respond, **declaration),)
    node.core.components.plugins.register(EngineType(name="fixed", summary="", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/e", type="fixed")


async def test_request_fails_if_an_engine_returns_a_secret_without_a_lease(node):
    await mount_responding(node, Response(data={"password": "p"}, secret=Secret(kind="creds", internal={})))
    assert isinstance(await node.expect_error("read", "e/x"), errors.Internal)


async def test_response_is_wrapped_if_the_engine_sets_a_wrap_ttl_and_the_client_does_not(node):
    await mount_responding(node, Response(data={"password": "p"}, wrap_ttl=30.0))
    response = await node.request("read", "e/x")
    assert (response.data, response.wrap_info.ttl) == (None, 30)


async def test_body_one_byte_above_the_limit_of_its_path_is_not_decoded(node):
    await mount_responding(node, Response(data={}), body_bytes_max=8)
    fitting, large = (Request(Operation.UPDATE, "e/x", token="root", body=b" " * size) for size in (8, 9))
    body = fitting.unread = large.unread = RecordingBody({})
    await node.core.dispatcher.handle(fitting)
    with pytest.raises(errors.RequestTooLarge):
        await node.core.dispatcher.handle(large)
    assert body.read_as == [True]


async def taint_mount(node, path):
    mounts = node.core.components.mounts
    await mounts.replace(mounts.get(path), msgspec.structs.replace(mounts.get(path), tainted=True))


async def test_tainted_mount_serves_no_read_and_no_write_that_was_routed_before(node):
    await node.request("update", "sys/mounts/kv", type="kv")
    await node.request("update", "kv/a", v="1")

    class InterruptedBody(RecordingBody):
        async def decode(self, *, is_authenticated):
            await taint_mount(node, "kv/")
            return self.data

    request = Request(Operation.UPDATE, "kv/a", id="r", token="root", headers={}, query={})
    request.unread = InterruptedBody({"v": "2"})
    with pytest.raises(errors.NotFound, match="no handler for route"):
        await node.core.dispatcher.handle(request)
    assert "no handler for route" in str(await node.expect_error("read", "kv/a"))


@pytest.mark.guarantee(label="G35")
async def test_login_of_a_locked_out_user_does_not_reach_the_auth_method(node):
    """The auth method would consume the secret ID, or pass a guessed password on to a directory."""
    role = "auth/approle/role/r"
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request("update", "sys/auth/approle/tune", user_lockout_config={"lockout_threshold": "1"})
    await node.request("update", role, secret_id_num_uses=2)
    role_id = (await node.request("read", f"{role}/role-id")).data["role_id"]
    secret_id = (await node.request("update", f"{role}/custom-secret-id", secret_id="custom")).data["secret_id"]
    await node.expect_error("update", "auth/approle/login", "", role_id=role_id, secret_id="wrong")
    error = await node.expect_error("update", "auth/approle/login", "", role_id=role_id, secret_id=secret_id)
    assert isinstance(error, errors.PermissionDenied)
    response = await node.request("update", f"{role}/secret-id/lookup", secret_id=secret_id)
    assert response.data["secret_id_num_uses"] == 2
