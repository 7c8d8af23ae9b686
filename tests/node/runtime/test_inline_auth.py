"""Requests that log in with their own headers."""

import json

import msgspec
import pytest
from multidict import CIMultiDict
from support.fakes.authenticator import Authenticator
from support.fakes.kubernetes import REVIEWER, running_cluster_api
from support.fakes.scripted_auth import mount_scripted
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.inline_auth import JWT_CONFIG, JWT_ROLE, build_inline_headers, encode_parameter, sign_jwt
from support.harness.namespaces import EVERYTHING, Accounts, create_namespaces
from support.harness.node import START, running_node
from support.samples.certificates import SampleCA

from strongroom_node.http.error_response import build_exception_response
from strongroom_node.runtime.inline_auth import InlineAuthenticator
from strongroom_node.sdk.errors import BadRequest, InvalidToken, PermissionDenied, TooManyRequests
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import NotActive

JWT = sign_jwt(now=START)
HEADERS = build_inline_headers("auth/jwt/login", jwt=JWT)
SECRET = "secret/data/a"


async def mount_jwt(node, prefix=""):
    await node.request("update", f"{prefix}sys/auth/jwt", type="jwt")
    await node.request("update", f"{prefix}auth/jwt/config", **JWT_CONFIG)
    await node.request("update", f"{prefix}auth/jwt/role/ci", **JWT_ROLE)
    await node.request("update", f"{prefix}sys/policies/acl/ci", policy=EVERYTHING)


@pytest.fixture
async def node():
    async with running_node() as node:
        await mount_jwt(node)
        await node.request("update", SECRET, data={"key": "value"})
        yield node


def build_request(headers, operation="read", path=SECRET, **options):
    headers = CIMultiDict(headers)
    namespace = "/".join(filter(None, map(headers.get, ("X-Strongroom-Chroot-Namespace", "X-Vault-Namespace"))))
    return Request(
        Operation(operation), path, id="r", remote_address="127.0.0.1", headers=headers, namespace=namespace, **options
    )


async def send(node, *arguments, **options):
    return await node.core.dispatcher.handle(build_request(*arguments, **options))


def act_as_standby(node, monkeypatch):
    async def reject():
        raise NotActive("standby")

    monkeypatch.setattr(node.core.components.node, "require_active", reject)


async def assert_read_needs_no_write(node, monkeypatch, headers, **options):
    await send(node, headers, **options)  # creates the entity
    act_as_standby(node, monkeypatch)
    epoch = node.core.store.barrier.backend.epoch
    assert msgspec.json.encode((await send(node, headers, **options)).data["data"]) == b'{"key":"value"}'
    assert node.core.store.barrier.backend.epoch == epoch


async def test_read_with_inline_jwt_auth_writes_nothing_if_the_entity_exists(node, monkeypatch):
    await node.request("update", "sys/auth/jwt/tune", token_type="service")
    await assert_read_needs_no_write(node, monkeypatch, HEADERS)


async def test_read_with_inline_cert_auth_writes_nothing_if_the_entity_exists(node, monkeypatch):
    ca = SampleCA()
    await node.request("update", "sys/auth/cert", type="cert")
    await node.request("update", "auth/cert/certs/web", certificate=ca.pem, token_policies="ci")
    leaf, *chain = ca.issue("web").chain
    headers = build_inline_headers("auth/cert/login")
    await assert_read_needs_no_write(node, monkeypatch, headers, client_certificate=leaf, client_chain=tuple(chain))


@pytest.mark.integration
async def test_read_with_inline_kubernetes_auth_writes_nothing_if_the_entity_exists(node, monkeypatch):
    with running_cluster_api() as api:
        await node.request("update", "sys/auth/k8s", type="kubernetes")
        await node.request("update", "auth/k8s/config", kubernetes_host=api.address, token_reviewer_jwt=REVIEWER)
        bound = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
        await node.request("update", "auth/k8s/role/web", token_policies="ci", **bound)
        headers = build_inline_headers("auth/k8s/login", role="web", jwt=api.token())
        await assert_read_needs_no_write(node, monkeypatch, headers)


async def test_inline_auth_token_is_invalid_once_the_request_is_handled(node):
    token = (await send(node, HEADERS, path="auth/token/lookup-self")).data["id"]
    assert isinstance(await node.expect_error("read", SECRET, token), InvalidToken)


async def test_policies_apply_and_only_a_failed_login_sets_the_failure_header(node):
    await node.policy("ci", 'path "other/*" { capabilities = ["read"] }')
    with pytest.raises(PermissionDenied) as denied:
        await send(node, HEADERS)
    assert not build_exception_response(denied.value).headers
    with pytest.raises(BadRequest) as failed:
        await send(node, build_inline_headers("auth/jwt/login", jwt=JWT[:-4] + "AAAA"))
    assert build_exception_response(failed.value).headers == {"X-Vault-Inline-Auth-Failed": "true"}


async def test_inline_auth_request_for_a_lease_is_rejected_before_the_dynamic_secret_is_created(node):
    accounts = Accounts().install(node)
    await node.request("update", "sys/mounts/accounts", type="accounts")
    with pytest.raises(BadRequest, match="cannot generate leases"):
        await send(node, HEADERS, path="accounts/creds")
    assert not accounts.existing


@pytest.mark.parametrize(
    "path", ["auth/token/create", "auth/token/create-orphan", "auth/jwt/login", "sys/mfa/validate"]
)
async def test_request_that_would_create_a_token_is_rejected(node, path):
    with pytest.raises(BadRequest, match=r"cannot (generate|create more) tokens"):
        await send(node, HEADERS, "update", path)


@pytest.mark.parametrize(("operation", "path"), [("update", "sys/watch"), ("read", "sys/events/subscribe/*")])
async def test_stream_that_would_outlive_the_token_is_rejected(node, operation, path):
    with pytest.raises(BadRequest, match="inline authentication cannot"):
        await send(node, HEADERS, operation, path)
    assert not (await node.request("read", "sys/events/recording")).data["enabled"]


async def test_bound_cidrs_of_the_role_apply(node):
    await node.request("update", "auth/jwt/role/ci", **JWT_ROLE, token_bound_cidrs="127.0.0.2/32")
    with pytest.raises(PermissionDenied):
        await send(node, HEADERS)


async def test_cubbyhole_write_with_inline_auth_is_rejected(node):
    with pytest.raises(BadRequest):
        await send(node, HEADERS, "update", "cubbyhole/a", data={"a": "b"})


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        *(("Operation", operation, "valid login operation") for operation in ("renew", "revoke", "rollback", "help")),
        *(
            ("Path", path, "must be the login path")
            for path in ("auth/jwt/config", "auth/jwt/oidc/auth_url", "sys/wrapping/lookup", "auth/none/login", SECRET)
        ),
        *(("Path", path, "not a valid path") for path in ("", "auth/x/../jwt/login", "auth/\udcff/login", "a" * 1025)),
        ("Parameter-role", "\udcff!", "in base64url"),
        ("Parameter-role", encode_parameter({"key": "role"}), "in base64url"),
        ("Parameter-role", encode_parameter({"key": "role", "value": "ci", "more": 1}), "in base64url"),
        ("Parameter-role", encode_parameter({"key": "jwt", "value": "x"}), "same key"),
        ("Parameter-role", encode_parameter({"key": "a", "value": json.loads("[" * 64 + "]" * 64)}), "more than 64"),
    ],
    ids=lambda value: ascii(value)[:20],
)
async def test_invalid_header_is_rejected(node, name, value, message):
    with pytest.raises(BadRequest, match=message):
        await send(node, {**HEADERS, f"X-Vault-Inline-Auth-{name}": value})


async def test_repeated_header_or_additional_token_is_rejected(node):
    with pytest.raises(BadRequest, match="exactly one value"):
        await send(node, [*HEADERS.items(), ("x-vault-inline-auth-path", "auth/other/login")])
    with pytest.raises(BadRequest, match="cannot layer"):
        await send(node, HEADERS, token="root")


async def test_failures_lock_a_user_out_and_are_counted_on_the_active_node(node, monkeypatch):
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "sys/auth/userpass/tune", user_lockout_config={"lockout_threshold": "1"})
    await node.request("update", "auth/userpass/users/ann", password="right", token_policies="ci")
    right, wrong = (build_inline_headers("auth/userpass/login/ann", password=text) for text in ("right", "wrong"))
    with pytest.raises(BadRequest, match="invalid username or password"):
        await send(node, wrong)
    with pytest.raises(PermissionDenied):
        await send(node, right)
    act_as_standby(node, monkeypatch)
    with pytest.raises(NotActive):
        await send(node, wrong)


async def test_quota_of_the_login_role_applies(node):
    await node.request("update", "sys/quotas/rate-limit/ci", path="auth/jwt/", role="ci", rate=1, interval="1h")
    await send(node, HEADERS)
    with pytest.raises(TooManyRequests):
        await send(node, HEADERS)


async def enroll_in_totp(node):
    """Create the TOTP method `phone` for the JWT's entity, and return its ID and the entity's authenticator."""
    entity = (await send(node, HEADERS, path="auth/token/lookup-self")).data["entity_id"]
    method = (await node.request("update", "identity/mfa/method/totp", issuer="Strongroom", method_name="phone")).data[
        "method_id"
    ]
    key = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)
    return method, Authenticator(key.data["url"], node.now)


async def test_policy_with_mfa_methods_requires_a_passcode(node):
    _, authenticator = await enroll_in_totp(node)
    await node.policy("ci", 'path "secret/*" { capabilities = ["read"]\n mfa_methods = ["phone"] }')
    for headers in (HEADERS, {**HEADERS, "X-Vault-MFA": "phone:000000"}):
        with pytest.raises(PermissionDenied):
            await send(node, headers)
    assert (await send(node, {**HEADERS, "X-Vault-MFA": f"phone:{authenticator.passcode()}"})).data["data"]


async def test_inline_auth_is_rejected_if_the_policy_has_a_control_group(node):
    group = 'control_group = { factor "ops" { identity { group_names = ["ops"]\n approvals = 1 } } }'
    await node.policy("ci", f'path "secret/*" {{ capabilities = ["read"]\n {group} }}')
    with pytest.raises(BadRequest, match="inline authentication"):
        await send(node, HEADERS)
    assert not node.core.components.approvals.store.list_keys()


async def test_login_mfa_requires_the_mfa_header_and_the_active_node(node, monkeypatch):
    method, authenticator = await enroll_in_totp(node)
    await node.request("update", "identity/mfa/login-enforcement/a", mfa_method_ids=method, auth_method_types="jwt")
    with pytest.raises(PermissionDenied, match="use the X-Vault-MFA header"):
        await send(node, HEADERS)
    headers = {**HEADERS, "X-Vault-MFA": f"{method}:{authenticator.passcode()}"}
    assert (await send(node, headers)).data["data"]
    with pytest.raises(PermissionDenied):  # the passcode is spent
        await send(node, headers)
    act_as_standby(node, monkeypatch)
    with pytest.raises(NotActive):
        await send(node, headers)


async def test_login_and_request_are_audited_without_the_headers(tmp_path):
    async with run_audited_node(tmp_path) as node:
        await mount_jwt(node)
        parameter = "X-Vault-Inline-Auth-Parameter-jwt"
        await node.request("update", f"sys/config/auditing/request-headers/{parameter}", hmac=False)
        await send(node, HEADERS, path="sys/mounts")
        await node.request("read", "sys/auth", headers={parameter: HEADERS[parameter]})
        await wait_for_entries(node, tmp_path)
        (file,) = tmp_path.glob("*.log")
        responses = {
            entry["request"]["path"]: entry for entry in read_audit_entries(file) if entry["type"] == "response"
        }
    assert responses["auth/jwt/login"]["auth"]["client_token"] == responses["sys/mounts"]["auth"]["client_token"]
    assert "headers" not in responses["sys/mounts"]["request"]
    assert JWT not in file.read_text()
    assert HEADERS[parameter] not in file.read_text()


async def test_inline_login_is_valid_only_in_its_namespace_and_descendants(node):
    await create_namespaces(node, "a", "a/c", "b")
    await mount_jwt(node, "a/")
    in_a = {**HEADERS, "X-Vault-Namespace": "a"}
    assert "jwt/" in (await send(node, in_a, path="sys/auth")).data
    assert "jwt/" not in (await send(node, in_a, path="c/sys/auth")).data
    assert (await send(node, {**HEADERS, "X-Vault-Inline-Auth-Path": "a/auth/jwt/login"}, path="a/sys/auth")).data
    for namespace in ("", "b"):
        with pytest.raises(PermissionDenied):
            await send(
                node, {**HEADERS, "X-Vault-Namespace": namespace, "X-Vault-Inline-Auth-Namespace": "a"}, path="sys/auth"
            )


async def test_inline_login_cannot_escape_the_chroot_namespace_of_a_listener(node):
    await create_namespaces(node, "a")
    headers = {**HEADERS, "X-Strongroom-Chroot-Namespace": "a", "X-Vault-Inline-Auth-Namespace": "root"}
    with pytest.raises(BadRequest, match="must be the login path"):
        await send(node, headers, path="sys/auth")


async def test_request_with_a_namespace_prefix_can_be_dispatched_twice(node):
    await create_namespaces(node, "a")
    request = build_request(HEADERS, path="a/sys/auth")
    for _ in range(2):
        assert (await node.core.dispatcher.handle(request)).data


async def test_node_local_request_is_not_forwarded_when_its_login_needs_the_active_node(node, monkeypatch):
    await mount_scripted(node)
    act_as_standby(node, monkeypatch)
    request = build_request(build_inline_headers("auth/scripted/login"), "update", "sys/seal")
    with pytest.raises(NotActive):
        await node.core.dispatcher.handle(request)
    assert request.declaration.where.value == "own"


async def test_inline_auth_request_is_never_replayed(node):
    inline = InlineAuthenticator(node.core.namespaces)
    assert inline.is_replayable(build_request({}, "update"))
    assert not inline.is_replayable(build_request(HEADERS, "update"))


@pytest.mark.parametrize("path", ["secret//data/a", "secret/data//a", "missing//a"])
async def test_doubled_slash_is_rejected_for_the_redirect_without_using_up_the_credentials(node, path):
    role = "auth/approle/role/job"
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request("update", role, token_policies="ci", secret_id_num_uses=1)
    role_id = (await node.request("read", f"{role}/role-id")).data["role_id"]
    secret_id = (await node.request("update", f"{role}/secret-id")).data["secret_id"]
    headers = build_inline_headers("auth/approle/login", role_id=role_id, secret_id=secret_id)
    with pytest.raises(BadRequest, match=r"^path must not contain empty segments$"):
        await send(node, headers, path=path)
    assert await send(node, headers)
