"""The order of the steps, and what each refuses."""

import asyncio
import contextlib
from types import SimpleNamespace

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.faults.pauses import pauses

from strongroom_node.sdk import errors
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response, Secret
from strongroom_storage.errors import NotActive


async def test_no_token_comes_before_no_route(node):
    assert isinstance(await node.expect_error("read", "nosuch/x", ""), errors.PermissionDenied)
    refused = await node.expect_error("read", "nosuch/x")
    assert isinstance(refused, errors.NotFound)
    assert refused.messages == ('no handler for route "nosuch/x". route entry not found.',)


async def test_a_known_token_without_rights_is_told_so_in_its_own_words(node):
    await node.policy("p", 'path "secret/data/mine" { capabilities = ["read"] }')
    token = await node.token("p")
    assert isinstance(await node.expect_error("read", "secret/data/other", token), errors.PolicyDenied)
    assert not isinstance(await node.expect_error("read", "secret/data/x", "hvs.wrong"), errors.PolicyDenied)
    assert isinstance(await node.expect_error("read", "nosuch/x", token), errors.PolicyDenied)


async def test_unsupported_path_and_operation(node):
    assert isinstance(await node.expect_error("read", "sys/nosuch"), errors.UnsupportedPath)
    assert isinstance(await node.expect_error("delete", "auth/token/lookup-self"), errors.UnsupportedOperation)


async def test_create_and_update_are_told_apart_by_what_exists(node):
    await node.request("update", "sys/mounts/one", type="kv")
    await node.policy("c", 'path "one/*" { capabilities = ["create"] }')
    token = await node.token("c")
    await node.request("update", "one/k", token, v="1")
    assert isinstance(await node.expect_error("update", "one/k", token, v="2"), errors.PolicyDenied)


async def test_sudo_is_needed_beside_the_capability(node):
    await node.policy("n", 'path "sys/rotate" { capabilities = ["update"] }')
    await node.policy("s", 'path "sys/rotate" { capabilities = ["update", "sudo"] }')
    assert isinstance(await node.expect_error("update", "sys/rotate", await node.token("n")), errors.PolicyDenied)
    await node.request("update", "sys/rotate", await node.token("s"))


async def test_refused_requests_use_up_a_limited_token(node):
    await node.policy("p", 'path "auth/token/lookup-self" { capabilities = ["read"] }')
    token = await node.token("p", num_uses=2)
    await node.expect_error("read", "secret/data/x", token)
    await node.request("read", "auth/token/lookup-self", token)
    refused = await node.expect_error("read", "auth/token/lookup-self", token)
    assert "invalid token" in refused.messages[0]


async def test_some_paths_want_a_valid_token_and_neither_a_policy_nor_a_use_of_it(node):
    await node.policy("p", 'path "secret/data/mine" { capabilities = ["read"] }')
    token, path = await node.token("p", num_uses=1), "sys/internal/ui/mounts/secret/data/mine"
    for _ in range(2):
        assert (await node.request("read", path, token)).data["path"] == "secret/"
    for wrong in ("", "hvs.wrong"):
        assert isinstance(await node.expect_error("read", path, wrong), errors.PermissionDenied)
    assert b"Any valid token is accepted" in (await node.request("help", path)).raw.body


async def test_a_changed_policy_holds_for_the_next_request(node):
    await node.policy("p", 'path "secret/data/x" { capabilities = ["read"] }')
    await node.request("update", "secret/data/x", data={"a": 1})
    token = await node.token("p")
    await node.request("read", "secret/data/x", token)
    await node.policy("p", 'path "secret/data/x" { capabilities = ["deny"] }')
    assert isinstance(await node.expect_error("read", "secret/data/x", token), errors.PolicyDenied)


@pytest.mark.integration
async def test_a_token_bound_to_a_network_is_refused_elsewhere(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p", token_bound_cidrs=["10.0.0.0/8"])
    answer = await node.request("update", "auth/up/login/ann", "", password="p", address="10.1.1.1")
    token = answer.auth.client_token
    await node.request("read", "auth/token/lookup-self", token, address="10.2.2.2")
    refused = await node.expect_error("read", "auth/token/lookup-self", token, address="192.168.0.1")
    assert isinstance(refused, errors.PermissionDenied)


async def test_ignored_and_replaced_parameters_are_told(node):
    answer = await node.request("update", "secret/data/w", data={"a": 1}, nope=1, path="x")
    assert answer.warnings == [
        "Endpoint ignored these unrecognized parameters: [nope]",
        "Endpoint replaced the value of these parameters with the values captured from the endpoint's path: [path]",
    ]


@pytest.mark.integration
async def test_a_misspelt_setting_is_told_where_the_answer_has_no_body(node):
    await node.request("update", "sys/auth/up", type="userpass")
    answer = await node.request("update", "auth/up/users/ann", password="p", polices=["team"], **{"n\r\nx": 1})
    assert answer.raw.status == 204
    assert answer.headers == {
        "X-Strongroom-Warning": "Endpoint ignored these unrecognized parameters: [n\\r\\nx polices]; "
        "did you mean policies?"
    }
    assert await node.request("update", "auth/up/users/ann", password="p", policies=["team"]) is None
    assert await node.request("update", "auth/up/users/ann", password="p", **{"x" * 100_000: 1}) is None
    assert await node.request("update", "cubbyhole/a", anything=1) is None


async def test_an_empty_list_and_a_missing_value_are_not_found(node):
    for operation in ("list", "read"):
        refused = await node.expect_error(operation, "cubbyhole/none")
        assert isinstance(refused, errors.NotFound)
        assert refused.messages == ()


async def test_a_field_of_a_wrong_type_is_refused_after_the_policy(node):
    refused = await node.expect_error("update", "sys/tools/random", bytes={"a": 1})
    assert isinstance(refused, errors.BadRequest)
    assert isinstance(
        await node.expect_error("update", "sys/tools/random", "", bytes={"a": 1}), errors.PermissionDenied
    )


@pytest.mark.integration
async def test_a_disabled_entity_shuts_out_its_tokens(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p")
    answer = await node.request("update", "auth/up/login/ann", "", password="p")
    await node.request("read", "auth/token/lookup-self", answer.auth.client_token)
    await node.request("update", f"identity/entity/id/{answer.auth.entity_id}", disabled=True)
    refused = await node.expect_error("read", "auth/token/lookup-self", answer.auth.client_token)
    assert isinstance(refused, errors.PermissionDenied)


@pytest.mark.integration
async def test_the_guides_templated_policy(node):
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


async def test_a_rate_limit_refuses_with_the_path(node):
    await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1m", path="secret")
    await node.expect_error("read", "secret/data/none")
    refused = await node.expect_error("read", "secret/data/none")
    assert isinstance(refused, errors.TooManyRequests)
    assert refused.headers["Retry-After"] == "60"


@pytest.mark.parametrize(
    ("denied", "values"),
    [
        ('policies = ["boss"]', [{"policies": value} for value in ("boss", "BOSS", ["boss"], ["default", "Boss"])]),
        ("renewable = [false]", [{"renewable": value} for value in (False, "false", 0, "0")]),
        ('ttl = ["1h"]', [{"ttl": value} for value in ("1h", "60m", 3600, "3600")]),
        ("num_uses = [0]", [{"num_uses": value} for value in (0, "0", "0x0")]),
    ],
)
async def test_a_denied_value_is_denied_in_every_spelling(node, denied, values):
    await node.policy("boss", 'path "*" { capabilities = ["sudo"] }')
    rule = f'capabilities = ["update", "sudo"] denied_parameters = {{ {denied} }}'
    await node.policy("p", f'path "auth/token/create" {{ {rule} }}')
    token = await node.token("p", "boss")
    await node.request("update", "auth/token/create", token, policies=["p"], ttl="2h", renewable=True)
    for value in values:
        assert isinstance(await node.expect_error("update", "auth/token/create", token, **value), errors.PolicyDenied)


async def test_an_allowed_number_is_allowed(node):
    rule = 'capabilities = ["update"] allowed_parameters = { num_uses = [1], "*" = [] }'
    await node.policy("p", f'path "auth/token/create" {{ {rule} }}')
    token = await node.token("p")
    for number in (1, "1"):
        await node.request("update", "auth/token/create", token, num_uses=number)
    assert isinstance(await node.expect_error("update", "auth/token/create", token, num_uses=2), errors.PolicyDenied)


async def test_a_policy_cuts_lists_that_nobody_asked_to_be_cut(node):
    await node.request("update", "sys/auth/kubernetes", type="kubernetes")
    for name in ("a", "b", "c"):
        await node.request("update", f"secret/data/{name}", data={"x": 1})
        await node.request("update", f"identity/entity/name/{name}")
        bound = {"bound_service_account_names": "*", "bound_service_account_namespaces": "x"}
        await node.request("update", f"auth/kubernetes/role/{name}", **bound)
    await node.policy("p", 'path "*" { capabilities = ["list"] pagination_limit = 2 }')
    token = await node.token("p")
    for path in ("secret/metadata", "auth/kubernetes/role"):  # the second takes no limit itself
        assert (await node.request("list", path, token)).data["keys"] == ["a", "b"]
    assert (await node.request("list", "secret/metadata", token, limit="max")).data["keys"] == ["a", "b"]
    assert (await node.request("list", "secret/metadata", token, limit=1, after="a")).data["keys"] == ["b"]
    assert isinstance(await node.expect_error("list", "secret/metadata", token, limit=3), errors.PolicyDenied)
    found = (await node.request("list", "identity/entity/id", token)).data
    assert len(found["keys"]) == 2
    assert sorted(found["key_info"]) == sorted(found["keys"])


@pytest.fixture
async def roles(node):
    """An approle mount with two roles, and a way to log in."""
    await node.request("update", "sys/auth/approle", type="approle")
    ids = {}
    for name in ("one", "two"):
        await node.request("update", f"auth/approle/role/{name}", bind_secret_id=False, token_bound_cidrs="10.0.0.0/8")
        ids[name] = (await node.request("read", f"auth/approle/role/{name}/role-id")).data["role_id"]

    async def passes(name):
        try:
            await node.request("update", "auth/approle/login", "", address="10.0.0.1", role_id=ids[name])
        except errors.TooManyRequests:
            return False
        return True

    return passes


async def test_a_rate_limit_for_a_role_counts_its_logins_only(node, roles):
    limit = {"interval": "1h", "path": "auth/approle"}
    await node.request("update", "sys/quotas/rate-limit/mount", rate=3, **limit)
    await node.request("update", "sys/quotas/rate-limit/role", rate=1, role="One", **limit)
    assert [await roles("one") for _ in range(3)] == [True, False, False]
    assert [await roles("two") for _ in range(4)] == [True, True, True, False]


async def test_a_login_that_cannot_be_read_counts_too(node, roles):
    limit = {"interval": "1h", "path": "auth/approle"}
    await node.request("update", "sys/quotas/rate-limit/mount", rate=1, **limit)
    await node.request("update", "sys/quotas/rate-limit/role", rate=1, role="one", **limit)
    refusals = [await node.expect_error("update", "auth/approle/login", "", role_id={}) for _ in range(2)]
    assert [type(refusal) for refusal in refusals] == [errors.BadRequest, errors.TooManyRequests]


async def test_a_login_counts_for_its_role_whatever_its_form(node):
    key = ed25519.Ed25519PrivateKey.generate().public_key()
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await node.request("update", "sys/auth/jwt", type="jwt")
    await node.request("update", "auth/jwt/config", jwt_validation_pubkeys=pem, default_role="dev")
    await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1h", path="auth/jwt/", role="dev")
    assert isinstance(await node.expect_error("update", "auth/jwt/login", "", jwt="x", role="dev"), errors.BadRequest)
    for asked in ({"role": "dev"}, {"role": "DEV"}, {"role": ""}, {"role": None}, {}):
        assert isinstance(
            await node.expect_error("update", "auth/jwt/login", "", jwt="x", **asked), errors.TooManyRequests
        )
    assert isinstance(await node.expect_error("update", "auth/jwt/login", "", jwt="x", role="ops"), errors.BadRequest)


async def test_only_methods_with_roles_take_a_rate_limit_for_one(node):
    await node.request("update", "sys/auth/up", type="userpass")
    for path in ("auth/up", "secret", ""):
        refused = await node.expect_error("update", "sys/quotas/rate-limit/q", rate=1, path=path, role="x")
        assert "'role' needs" in refused.messages[0]


async def test_namespaces_are_refused_by_name(node):
    from strongroom_node.sdk.request import Operation, Request

    with pytest.raises(errors.NotFound, match="namespace not found"):
        await node.core.dispatcher.handle(Request(Operation.READ, "sys/mounts", token="root", namespace="ns1/"))


async def test_a_sealed_node_answers_nothing(node):
    await node.request("update", "sys/seal")
    assert isinstance(await node.expect_error("read", "sys/mounts"), errors.Sealed)


async def test_wrapping_replaces_the_answer(node):
    await node.request("update", "secret/data/x", data={"a": 1})
    answer = await node.request("read", "secret/data/x", wrap=60.0)
    assert answer.data is None
    assert answer.wrap_info.ttl == 60
    assert answer.wrap_info.creation_path == "secret/data/x"


async def test_help_is_there_for_every_declared_path(node):
    answer = await node.request("help", "secret/data/x")
    text = msgspec.json.decode(answer.raw.body)["help"]
    assert "data/{path" in text
    assert "    data (map, secret)\n" in text.partition("## ANSWER")[2]
    assert b"PATHS" in (await node.request("help", "sys/")).raw.body


def leasing(log):
    """An engine whose secrets are leased, and that notes what it gives and takes back."""

    async def give(engine, request):
        intent = engine.system.intend(request, Secret(kind="creds", internal={"user": "u"}))
        await intent.begin()
        await intent.check()
        await log["before_given"]()
        log["given"].append(request.path)
        return await intent.settle({"password": "p"})

    async def take(engine, request):
        log["taken"].append(request.secret_data["user"])

    paths = (Path("creds/{name}", read=give),)
    return EngineType(name="leasing", summary="", create=Engine, paths=paths, secrets=(SecretType("creds", take),))


async def test_a_mount_sees_and_sends_the_headers_that_it_may(node):
    async def echo(engine, request):
        seen = {name: request.header(name) for name in ("If-Match", "X-Other", "Authorization")}
        return Response(data=seen, headers={"Location": "/x", "Link": "y"})

    async def file(engine, request):
        return Response(raw=EncodedResponse(200, b"x", headers={"Location": "/x", "Link": "y"}))

    paths = (Path("echo", read=echo), Path("file", read=file))
    node.core.components.plugins.register(EngineType(name="echo", summary="", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/e", type="echo")
    sent = {"If-Match": "1", "X-Other": "2", "Authorization": "Bearer root"}
    answer = await node.request("read", "e/echo", headers=sent)
    assert (answer.data, answer.headers) == ({"If-Match": "", "X-Other": "", "Authorization": ""}, {})
    assert (await node.request("read", "e/file")).headers == {}
    tuned = {
        "passthrough_request_headers": ["if-match", "Authorization"],
        "allowed_response_headers": ["location"],
    }
    await node.request("update", "sys/mounts/e/tune", **tuned)
    answer = await node.request("read", "e/echo", headers=sent)
    assert answer.data == {"If-Match": "1", "X-Other": "", "Authorization": ""}  # the last one has the caller's token
    assert answer.headers == {"Location": "/x"}
    answer = await node.request("read", "e/file")
    assert (answer.headers, answer.raw) == ({"Location": "/x"}, EncodedResponse(200, b"x"))


@pytest.fixture
async def leased(node):
    async def nothing():
        pass

    log = {"given": [], "taken": [], "before_given": nothing}
    node.core.components.plugins.register(leasing(log))
    await node.request("update", "sys/mounts/db", type="leasing")
    return log


async def test_a_secret_whose_token_goes_meanwhile_is_taken_back(node, leased):
    await node.policy("d", 'path "db/*" { capabilities = ["read"] }')
    token = await node.token("d")

    async def revoke():
        await node.request("update", "auth/token/revoke", token=token)

    leased["before_given"] = revoke
    assert isinstance(await node.expect_error("read", "db/creds/x", token), errors.PermissionDenied)
    assert leased["given"] == ["db/creds/x"]
    async with asyncio.timeout(60):
        while leased["taken"] != ["u"]:
            await asyncio.sleep(0.01)


async def test_a_secret_of_a_mount_that_goes_meanwhile_is_taken_back(node, leased):
    async def disable():
        await node.request("delete", "sys/mounts/db")

    leased["before_given"] = disable
    assert isinstance(await node.expect_error("read", "db/creds/x"), errors.NotFound)
    assert leased["given"] == ["db/creds/x"]
    assert leased["taken"] == ["u"]
    assert node.core.components.leases.list_page() == ["auth/"]


async def test_a_lease_outlives_the_move_of_its_mount_no_longer_than_the_move(node, leased):
    await node.request("read", "db/creds/x")
    await node.request("update", "sys/remount", **{"from": "db", "to": "other"})
    assert leased["taken"] == ["u"]


@pytest.mark.parametrize(
    "path", ["sys//policies/acl/p", "sys/policies/acl//p", "/sys/policies/acl/p", "sys/mounts//secret"]
)
async def test_a_path_has_one_spelling_so_that_no_denial_is_spelled_around(node, path):
    refused = await node.expect_error("delete", path)
    assert isinstance(refused, errors.BadRequest)


async def test_who_has_no_token_cannot_fill_the_store_with_wrapped_answers(node):
    before = len(node.core.components.barrier.view("token/id/").walk())
    assert isinstance(await node.expect_error("read", "sys/internal/ui/mounts", "", wrap=1e9), errors.PermissionDenied)
    assert len(node.core.components.barrier.view("token/id/").walk()) == before


@pytest.mark.integration
async def test_a_login_may_bind_the_token_to_its_address(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p", token_strictly_bind_ip=True)
    answer = await node.request("update", "auth/up/login/ann", "", password="p", address="10.1.1.1")
    token = answer.auth.client_token
    await node.request("read", "auth/token/lookup-self", token, address="10.1.1.1")
    refused = await node.expect_error("read", "auth/token/lookup-self", token, address="10.1.1.2")
    assert isinstance(refused, errors.PermissionDenied)


async def test_a_login_that_was_under_way_when_its_method_went_gives_no_token(node):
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
async def test_the_open_document_is_made_once_and_follows_the_mounts(node):
    first = (await node.request("read", "sys/internal/specs/openapi", "")).raw.body
    assert (await node.request("read", "sys/internal/specs/openapi", "")).raw.body is first
    assert b"/one/" not in first
    assert b"/secret/data/" in (await node.request("read", "sys/internal/specs/openapi")).raw.body
    await node.request("update", "sys/mounts/one", type="kv", config={"listing_visibility": "unauth"})
    assert b"/one/" in (await node.request("read", "sys/internal/specs/openapi", "")).raw.body
    await node.policy("p", 'path "secret/*" { capabilities = ["read"] }')
    one, other = await node.token("p"), await node.token("p")
    seen = (await node.request("read", "sys/internal/specs/openapi", one)).raw.body
    assert b"/secret/data/" in seen
    assert (await node.request("read", "sys/internal/specs/openapi", other)).raw.body is seen
    budget = node.core.components.router.find("sys/x").engine.documents.budget
    budget.bytes_max = 3 * len(seen)
    for n in range(5):
        await node.request("update", f"sys/mounts/m{n}", type="kv")
        await node.policy(f"m{n}", f'path "m{n}/*" {{ capabilities = ["read"] }}')
        assert (
            f"/m{n}/".encode()
            in (await node.request("read", "sys/internal/specs/openapi", await node.token(f"m{n}"))).raw.body
        )
    assert 2 * len(seen) < budget.size_bytes <= budget.bytes_max


async def test_for_the_last_use_of_a_token_no_secret_is_made_that_would_end_with_it(node, leased):
    await node.policy("d", 'path "db/*" { capabilities = ["read"] }')
    refused = await node.expect_error("read", "db/creds/x", await node.token("d", num_uses=1))
    assert "token had one use left" in refused.messages[0]
    assert (leased["given"], leased["taken"]) == ([], [])


async def test_what_only_the_active_node_does_is_not_begun_by_one_that_was_replaced(node, monkeypatch):
    """It may be no write, and then nothing else would refuse it: another node would do it once more."""
    done = []

    async def depose():
        monkeypatch.setattr(type(node.core.store.log), "is_active", False)

    async def step_down():
        done.append(1)

    monkeypatch.setattr(
        node.core, "cluster", SimpleNamespace(gateway=SimpleNamespace(obtain_read_index=depose), step_down=step_down)
    )
    with pytest.raises(NotActive):
        await node.request("update", "sys/step-down")
    assert not done


class Body:
    """Tells as whose it is read, if it is read at all."""

    def __init__(self, data):
        self.data, self.read_as = data, []

    async def read(self, *, is_known):
        self.read_as.append(is_known)
        return self.data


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
async def test_a_body_is_decoded_when_it_is_known_whose_it_is(node, path, token, read_as):
    await node.request("update", "sys/auth/userpass", type="userpass")
    body = Body({"data": {"a": 1}})
    request = Request(Operation.UPDATE, path, id="r", token=token, remote_address="127.0.0.1", headers={}, query={})
    request.unread = body
    with contextlib.suppress(errors.RequestError):
        await node.core.dispatcher.handle(request)
    assert body.read_as == read_as


async def test_a_write_waits_for_no_other_mount(node):
    """It would stand where a versioned store does not look, or in what is left of a store that is gone."""
    await node.request("update", "sys/mounts/kv", type="kv")
    view = node.core.components.barrier.view(node.core.components.mounts.get("kv/").storage_prefix)

    async def written_during(operation, path, **change):
        class Slow(Body):
            async def read(self, *, is_known):
                await node.request(operation, path, **change)
                return self.data

        request = Request(Operation.UPDATE, "kv/data/a", id="r", token="root", headers={}, query={})
        request.unread = Slow({"data": {"v": 1}})
        await node.core.dispatcher.handle(request)

    await written_during("update", "sys/mounts/kv/tune", description="the same store")
    assert view.walk() == ["unversioned/data/a"]
    with pytest.raises(errors.BadRequest, match="kv/ was modified concurrently"):
        await written_during("update", "sys/mounts/kv/tune", options={"version": "2"})
    with pytest.raises(errors.NotFound, match="no handler for route"):
        await written_during("delete", "sys/mounts/kv")
    assert view.walk() == []


@pytest.mark.integration
async def test_a_long_policy_is_read_before_it_is_needed(node):
    await node.policy("long", "".join(f'path "a/{n}" {{ capabilities = ["read"] }}\n' for n in range(15_000)))
    token = await node.token("long")
    with pauses() as found:
        assert isinstance(await node.expect_error("read", "secret/data/x", token), errors.PolicyDenied)
    assert found.longest < 0.1  # all at once take 0.3 s


async def test_unauthenticated_path_ignores_a_token_outside_its_cidrs_or_of_a_disabled_entity(node):
    await node.request("update", "auth/token/roles/r", token_bound_cidrs="10.0.0.0/8", allowed_entity_aliases="ann")
    auth = (await node.request("update", "auth/token/create/r", policies=["default"], entity_alias="ann")).auth
    request = ("read", "sys/wrapping/pubkey", auth.client_token)  # only an authenticated caller may wrap a response
    assert (await node.request(*request, wrap=60.0, address="10.0.0.1")).wrap_info
    assert isinstance(await node.expect_error(*request, wrap=60.0, address="11.0.0.1"), errors.PermissionDenied)
    await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
    assert isinstance(await node.expect_error(*request, wrap=60.0, address="10.0.0.1"), errors.PermissionDenied)
