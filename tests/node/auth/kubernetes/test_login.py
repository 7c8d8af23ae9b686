"""Logins and renewals with valid and invalid service account tokens."""

import json
import socket

import pytest
import trustme
from joserfc import jws
from support.fakes.kubernetes import AUDIENCE, REVIEWS, public_pem, running_cluster_api
from support.fakes.vault import running_fake
from support.samples.certificates import SampleCA
from support.servers.server import free_port

from strongroom_node.auth.kubernetes import ENGINE
from strongroom_node.auth.kubernetes import login as login_module
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.kubernetes import client as client_module
from strongroom_node.sdk.parsing.encoding import decode_base64url, encode_base64url
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def login(mount, token, role="web", **overrides):
    return (await mount.request("update", "login", {"role": role, "jwt": token}, **overrides)).login


async def expect_denial(mount, token, role="web", message="permission denied"):
    with pytest.raises(PermissionDenied) as caught:
        await login(mount, token, role)
    assert message in caught.value.messages[0]


async def test_login_fails_if_the_role_is_deleted_during_the_token_review(mount, cluster, monkeypatch):
    real = login_module.review_token

    async def review_then_delete_role(*arguments):
        await real(*arguments)
        await mount.request("delete", "role/web")

    monkeypatch.setattr(login_module, "review_token", review_then_delete_role)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, cluster.token())


async def test_login_returns_the_service_account_metadata(mount, cluster):
    result = await login(mount, cluster.token(), role="WEB")
    account = {
        "service_account_name": "web",
        "service_account_namespace": "prod",
        "service_account_secret_name": "",
        "service_account_uid": "u-1",
    }
    assert (result.token.policies, result.display_name, result.alias) == (("p",), "prod-web", "u-1")
    assert (result.alias_metadata, result.metadata) == (account, {**account, "role": "WEB"})
    assert result.records == ("config", "role/web")
    await mount.request("update", "role/web", {"alias_name_source": "serviceaccount_name"})
    assert (await login(mount, cluster.token())).alias == "prod/web"


async def test_legacy_secret_based_token_is_accepted(mount, cluster):
    prefix = "kubernetes.io/serviceaccount"
    old = {
        f"{prefix}/namespace": "prod",
        f"{prefix}/service-account.name": "web",
        f"{prefix}/service-account.uid": "u-1",
        f"{prefix}/secret.name": "web-token-x",
    }
    token = cluster.token(
        **old, **{"kubernetes.io": None, "iat": None, "exp": None, "iss": "kubernetes/serviceaccount"}
    )
    assert (await login(mount, token)).metadata["service_account_secret_name"] == "web-token-x"


@pytest.mark.integration
async def test_jwt_that_the_token_review_does_not_confirm_is_denied(mount, cluster):
    """Without `pem_keys` the node does not verify the signature, so no claim can be trusted."""
    await expect_denial(mount, cluster.token(key="other cluster"))
    token = cluster.token()
    cluster.accounts[token] |= {"username": "system:serviceaccount:prod:job"}
    await expect_denial(mount, token)
    cluster.accounts[token] |= {"username": "system:serviceaccount:prod:web", "uid": "u-2"}
    await expect_denial(mount, token)
    cluster.accounts[token] |= {"uid": "u-1"}
    assert await login(mount, token)
    del cluster.accounts[token]  # the pod was deleted
    await expect_denial(mount, token)


async def test_audience_must_match_in_the_claims_and_the_token_review(mount, cluster):
    await mount.request("update", "role/web", {"audience": "vault"})
    await expect_denial(mount, cluster.token(), message="invalid audience (aud) claim")
    await expect_denial(mount, cluster.token(aud="vault2"), message="invalid audience (aud) claim")
    token = cluster.token(aud=[AUDIENCE, "vault"])
    assert await login(mount, token)
    assert cluster.requests[-1].json["spec"]["audiences"] == ["vault"]
    cluster.knows_audiences = False  # the review then confirms no audience
    await expect_denial(mount, token)


async def test_time_claims_and_issuer_are_validated(mount, cluster):
    now = int(mount.clock())
    await expect_denial(mount, cluster.token(exp=now - 61), message="token is expired")
    await expect_denial(mount, cluster.token(nbf=now + 61), message="not valid yet")
    await expect_denial(mount, cluster.token(iat=now + 61), message="not valid yet")
    assert await login(mount, cluster.token(exp=now - 59, nbf=now + 59))
    config = {
        "kubernetes_host": cluster.address,
        "disable_iss_validation": False,
        "token_reviewer_jwt": "reviewer-token",
    }
    await mount.request("update", "config", {**config, "issuer": "https://here.test"})
    await expect_denial(mount, cluster.token(iss="https://there.test"), message="invalid issuer")
    assert await login(mount, cluster.token(iss="https://here.test"))


async def test_only_bound_service_accounts_log_in(mount, cluster):
    await expect_denial(mount, cluster.token(name="job"), message="service account name not authorized")
    await expect_denial(mount, cluster.token(name="WEB"))
    await expect_denial(mount, cluster.token(namespace="test"), message="namespace not authorized")
    assert not cluster.requests, "the login is denied before the token review"
    bound = {"bound_service_account_names": ["web-*", "api"], "bound_service_account_namespaces": "team-*"}
    await mount.request("update", "role/teams", bound)
    assert await login(mount, cluster.token("team-a", "web-1"), "teams")
    await expect_denial(mount, cluster.token("a-team", "api"), "teams", "namespace not authorized")


async def test_namespace_selector_allows_login_only_from_namespaces_with_matching_labels(mount, cluster):
    selector = json.dumps({"matchLabels": {"secrets": "yes"}})
    bound = {"bound_service_account_names": "*", "bound_service_account_namespace_selector": selector}
    await mount.request("update", "role/labelled", bound)
    cluster.namespaces |= {"blue": {"secrets": "yes"}, "red": {"secrets": "no"}}
    assert await login(mount, cluster.token("blue"), "labelled")
    await expect_denial(mount, cluster.token("red"), "labelled", "namespace not authorized")
    cluster.shows_namespaces = False
    with pytest.raises(UpstreamFailed, match="denied `get` on namespaces to token_reviewer_jwt"):
        await login(mount, cluster.token("blue"), "labelled")


async def test_annotations_become_alias_metadata(mount, cluster):
    cluster.annotations = {"vault.hashicorp.com/alias-metadata-team": "shop", "other": "x"}
    assert "team" not in (await login(mount, cluster.token())).alias_metadata
    config = {"kubernetes_host": cluster.address, "use_annotations_as_alias_metadata": True}
    await mount.request("update", "config", config)
    assert (await mount.body("read", "config"))["use_annotations_as_alias_metadata"] is True
    result = await login(mount, cluster.token())
    assert {key: value for key, value in result.alias_metadata.items() if key not in result.metadata} == {
        "team": "shop"
    }
    await expect_denial(mount, cluster.token(uid="of-an-earlier-account"))
    cluster.annotations["vault.hashicorp.com/alias-metadata-service_account_namespace"] = "kube-system"
    with pytest.raises(BadRequest, match="reserved alias metadata: service_account_namespace"):
        await login(mount, cluster.token())


@pytest.mark.parametrize("name", ["a/../b", "+", "*", "a%2fb", "WEB_", "a b", "", "../../secrets", "a\n"])
async def test_invalid_kubernetes_name_is_denied_before_the_token_review(mount, cluster, name):
    """These names would end up in API URLs and, through aliases, in policy templates."""
    wildcards = {"bound_service_account_names": "*", "bound_service_account_namespaces": "*"}
    await mount.request("update", "role/all", wildcards)
    for part in ("name", "namespace", "uid"):
        await expect_denial(mount, cluster.token(**{part: name}), "all")
    assert not cluster.requests


@pytest.mark.integration
async def test_pem_keys_reject_forged_signatures_before_the_token_review(mount, cluster):
    config = {"kubernetes_host": cluster.address, "token_reviewer_jwt": "reviewer-token"}
    await mount.request("update", "config", {**config, "pem_keys": [public_pem("next"), public_pem()]})
    token = cluster.token()
    assert await login(mount, token)
    header, payload, signature = token.split(".")
    request_count = len(cluster.requests)
    none = encode_base64url(b'{"alg":"none"}')
    confused = encode_base64url(b'{"alg":"HS256"}')
    mac = encode_base64url(
        jws.JWSRegistry.algorithms["HS256"].sign(f"{confused}.{payload}".encode(), _Key(public_pem()))
    )
    changed = encode_base64url(decode_base64url(payload).replace(b"web", b"job"))
    for forged in (
        f"{none}.{payload}.",
        f"{none}.{payload}.{signature}",
        f"{confused}.{payload}.{mac}",
        f"{header}.{payload}.",
        f"{header}.{changed}.{signature}",
        cluster.token(key="other cluster"),
    ):
        await expect_denial(mount, forged)
    assert len(cluster.requests) == request_count


class _Key:
    """A public key misused as an HMAC secret."""

    def __init__(self, pem):
        self.pem = pem.encode()

    def get_op_key(self, _operation):
        return self.pem


@pytest.mark.parametrize(
    "token",
    ["nonsense", "a.b", "..", "a.b.c.d", "e30.e30.e30", "x" * 20_000, encode_base64url(b"[" * 5000) + ".e30.e30"],
)
async def test_malformed_token_is_denied(mount, token):
    await expect_denial(mount, token)


async def test_login_requires_a_jwt_and_an_existing_role(mount, cluster):
    for data, message in (
        ({"jwt": "x"}, "missing role"),
        ({"role": "web"}, "missing jwt"),
        ({"role": "none", "jwt": "x"}, 'invalid role name "none"'),
    ):
        with pytest.raises(BadRequest, match=message):
            await mount.request("update", "login", data)


async def test_token_bound_cidrs_are_checked_before_the_token_review(mount, cluster):
    await mount.request("update", "role/web", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await login(mount, cluster.token(), address="192.0.2.1")
    assert not cluster.requests
    assert await login(mount, cluster.token(), address="10.0.0.1")


async def test_reviewer_token_is_selected_by_precedence(mount, cluster, tmp_path, monkeypatch):
    """The order is the configured token, then the pod's current token, then the caller's token."""
    monkeypatch.setattr(client_module, "POD_DIRECTORY", tmp_path)

    def bearer():
        return cluster.requests[-1].headers["Authorization"]

    first, second, caller = cluster.token(name="node"), cluster.token(name="node", jti="2"), cluster.token()
    await login(mount, caller)
    assert bearer() == "Bearer reviewer-token"
    saved = {
        "kubernetes_host": cluster.address,
        "token_reviewer_jwt": "reviewer-token\n",
    }  # with a trailing newline, as read from a file
    await mount.request("update", "config", saved)
    await login(mount, caller)
    assert bearer() == "Bearer reviewer-token"
    await mount.request("update", "config", {"kubernetes_host": cluster.address})
    await login(mount, f"{caller}\n")
    assert bearer() == f"Bearer {caller}"
    for token in (first, second):
        (tmp_path / "token").write_text(token + "\n")
        await login(mount, caller)
        assert bearer() == f"Bearer {token}"
    without_local = {"kubernetes_host": cluster.address, "disable_local_ca_jwt": True}
    await mount.request("update", "config", without_local)
    await login(mount, caller)
    assert bearer() == f"Bearer {caller}"
    del cluster.accounts[caller]
    await expect_denial(mount, caller)


async def test_system_cas_are_trusted_if_no_ca_is_configured(mount, tmp_path, monkeypatch):
    system_ca, pod_ca = trustme.CA(), trustme.CA()
    system_ca.cert_pem.write_to_path(tmp_path / "system.crt")
    pod_ca.cert_pem.write_to_path(tmp_path / "ca.crt")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.crt"))
    monkeypatch.setattr(client_module, "POD_DIRECTORY", tmp_path)
    # Uncached, so that it reads SSL_CERT_FILE.
    monkeypatch.setattr(client_module, "get_tls_context", web.create_tls_context)
    with running_cluster_api(system_ca) as api:
        await mount.request("update", "config", {"kubernetes_host": api.address, "disable_local_ca_jwt": True})
        assert (await login(mount, api.token())).alias == "u-1"
    with running_cluster_api(pod_ca) as api:
        await mount.request("update", "config", {"kubernetes_host": api.address, "disable_local_ca_jwt": True})
        with pytest.raises(SystemUnreachable, match="not trusted"):
            await login(mount, api.token())


async def test_kubernetes_api_error_is_reported_as_an_upstream_failure(mount, cluster):
    for config, message in (
        ({"kubernetes_host": "http://127.0.0.1:9"}, "cannot connect"),
        (
            {"kubernetes_host": cluster.address, "token_reviewer_jwt": "old"},
            "rejected token_reviewer_jwt",
        ),
        ({"kubernetes_host": f"{cluster.address}/elsewhere", "token_reviewer_jwt": "reviewer-token"}, "status 404"),
        ({"kubernetes_host": "https://127.0.0.1:9", "kubernetes_ca_cert": "nonsense"}, "contains no certificate"),
    ):
        await mount.request("update", "config", config)
        with pytest.raises(
            SystemUnreachable if message == "cannot connect" else UpstreamFailed, match=message
        ) as caught:
            await login(mount, cluster.token())
        assert "127.0.0.1" not in str(caught.value)


async def test_redirect_from_the_api_is_not_followed(mount, cluster):
    with running_fake() as front, running_fake() as inner:
        front.add_response("POST", REVIEWS, None, 307, Location=f"{inner.address}{REVIEWS}")
        await mount.request(
            "update", "config", {"kubernetes_host": front.address, "token_reviewer_jwt": "reviewer-token"}
        )
        with pytest.raises(UpstreamFailed, match="status 307"):
            await login(mount, cluster.token())
        assert not inner.requests


def build_renewal(result, **overrides):
    """Build the renewal request for the token of a login."""
    token = TokenEntry(key="h", policies=("default", "p"), meta=result.metadata)
    return Request(Operation.RENEW, "auth/token/renew-self", auth=token, secret_data={**result.internal, **overrides})


async def test_renewal_uses_the_current_role_and_fails_if_the_role_was_deleted(mount, cluster):
    request = build_renewal(await login(mount, cluster.token()))
    await mount.request("update", "role/web", {"token_ttl": 60})
    assert (await ENGINE.renew_login(mount.engine, request)).login.token.ttl == 60
    await mount.request("delete", "role/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(mount.engine, request)


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_renewal_requires_the_same_service_account(mount, cluster, is_recreated):
    """This also holds if the JWT has expired, or if an earlier release did not store it."""
    token = cluster.token(exp=int(mount.clock()) + 3600)
    result = await login(mount, token)
    for overrides in ({}, {"jwt": ""}):
        assert await ENGINE.renew_login(mount.engine, build_renewal(result, **overrides))
    mount.clock.advance(7200)
    assert await ENGINE.renew_login(mount.engine, build_renewal(result))
    del cluster.accounts[token]
    if is_recreated:
        cluster.token(uid="u-2")
    for overrides in ({}, {"jwt": ""}):
        with pytest.raises(PermissionDenied, match="no longer exists"):
            await ENGINE.renew_login(mount.engine, build_renewal(result, **overrides))


async def test_renewal_falls_back_to_token_review_if_service_accounts_cannot_be_read(mount, cluster):
    cluster.shows_accounts = False
    token = cluster.token(exp=int(mount.clock()) + 3600)
    request = build_renewal(await login(mount, token))
    assert await ENGINE.renew_login(mount.engine, request)
    del cluster.accounts[token]
    with pytest.raises(PermissionDenied):
        await ENGINE.renew_login(mount.engine, request)
    mount.clock.advance(3600)  # the JWT has expired, so no check is possible
    assert await ENGINE.renew_login(mount.engine, request)


async def test_renewal_survives_an_outage_of_the_api(mount, cluster, monkeypatch):
    monkeypatch.setattr(login_module, "RENEWAL_CHECK_TIMEOUT_SECONDS", 0.2)
    request = build_renewal(await login(mount, cluster.token()))
    with running_fake() as failing, socket.create_server(("127.0.0.1", 0)) as silent:
        failing.add_response("GET", "/api/v1/namespaces/prod/serviceaccounts/web", None, 503)
        for host in (f"http://127.0.0.1:{free_port()}", failing.address, f"http://127.0.0.1:{silent.getsockname()[1]}"):
            await mount.request("update", "config", {"kubernetes_host": host})
            assert (await ENGINE.renew_login(mount.engine, request)).login.token.policies == ("p",)


async def test_login_fails_if_the_config_changes_during_the_token_review(mount, cluster, monkeypatch):
    async def change_config(*_arguments):
        await mount.request("update", "config", {"kubernetes_host": "https://other.test"})

    monkeypatch.setattr(login_module, "review_token", change_config)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, cluster.token())


async def test_token_with_invalid_utf8_is_denied(mount):
    token = "eyJhbGciOiL_In0.e30.c2ln"  # the header is {"alg":"\xff"}
    await expect_denial(mount, token)


async def test_logins_share_a_connection_until_the_ca_changes_or_the_mount_closes(mount):
    ca = trustme.CA()
    with running_cluster_api(ca) as api:
        api.keeps_alive = True

        async def trust(issuer):
            pem = issuer.cert_pem.bytes().decode()
            await mount.request("update", "config", {"kubernetes_host": api.address, "kubernetes_ca_cert": pem})

        await trust(ca)
        for name in ("u-1", "u-2"):
            assert (await login(mount, api.token(uid=name))).alias == name
        assert api.connection_count == 1
        await trust(trustme.CA())
        with pytest.raises(SystemUnreachable, match="not trusted"):
            await login(mount, api.token())
        await trust(ca)
        await mount.engine.close()
        await login(mount, api.token())
        assert api.connection_count == 2


async def test_token_review_is_retried_if_the_api_closes_the_connection(mount, cluster):
    cluster.disconnects = 1
    assert (await login(mount, cluster.token())).alias == "u-1"
    assert len(cluster.requests) == 2


@pytest.mark.parametrize(("header", "signature"), [({"crit": 1}, "AA"), ({"crit": [[]]}, "AA"), ({}, "A\r\nA")])
async def test_malformed_header_or_signature_is_denied_instead_of_failing(mount, cluster, header, signature):
    pem_keys = [SampleCA().pem] if header else []
    config = {"kubernetes_host": cluster.address, "disable_local_ca_jwt": True, "pem_keys": pem_keys}
    await mount.request("update", "config", config)
    claims = {"kubernetes.io": {"namespace": "prod", "serviceaccount": {"name": "web", "uid": "u"}}}
    segments = [encode_base64url(json.dumps(part).encode()) for part in ({"alg": "ES256", **header}, claims)]
    await expect_denial(mount, ".".join([*segments, signature]))


async def test_deleting_the_role_ends_its_tokens(mount, cluster):
    result = await login(mount, cluster.token())
    assert mount.describe_token(result) == "valid"
    await mount.request("delete", "role/web")
    assert mount.describe_token(result) == "ended"
