"""Logging in with tokens that are good, and with all that are not."""

import json
import socket

import pytest
import trustme
from joserfc import jws
from support.fakes.kubernetes import AUDIENCE, REVIEWS, public_pem, running_cluster_api
from support.fakes.vault import running_fake
from support.servers.server import free_port

from strongroom_node.auth.kubernetes import ENGINE
from strongroom_node.auth.kubernetes import login as login_module
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.kubernetes import client as client_module
from strongroom_node.sdk.parsing.encoding import decode_base64url, encode_base64url
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def login(mount, token, role="web", **more):
    return (await mount.request("update", "login", {"role": role, "jwt": token}, **more)).login


async def refused(mount, token, role="web", told="permission denied"):
    with pytest.raises(PermissionDenied) as caught:
        await login(mount, token, role)
    assert told in caught.value.messages[0]


async def test_a_role_that_goes_while_the_cluster_is_asked_lets_nobody_in(mount, cluster, monkeypatch):
    real = login_module.review_token

    async def slow(*asked):
        await real(*asked)
        await mount.request("delete", "role/web")

    monkeypatch.setattr(login_module, "review_token", slow)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, cluster.token())


async def test_a_login_tells_of_the_account(mount, cluster):
    answer = await login(mount, cluster.token(), role="WEB")
    account = {
        "service_account_name": "web",
        "service_account_namespace": "prod",
        "service_account_secret_name": "",
        "service_account_uid": "u-1",
    }
    assert (answer.token.policies, answer.display_name, answer.alias) == (("p",), "prod-web", "u-1")
    assert (answer.alias_metadata, answer.metadata) == (account, {**account, "role": "WEB"})
    assert answer.records == ("config", "role/web")
    await mount.request("update", "role/web", {"alias_name_source": "serviceaccount_name"})
    assert (await login(mount, cluster.token())).alias == "prod/web"


async def test_the_old_form_of_tokens(mount, cluster):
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
async def test_what_the_cluster_does_not_confirm_is_refused(mount, cluster):
    """Without keys nobody looks at the signature here, so every claim may be a lie."""
    await refused(mount, cluster.token(key="other cluster"))
    token = cluster.token()
    cluster.accounts[token] |= {"username": "system:serviceaccount:prod:job"}
    await refused(mount, token)
    cluster.accounts[token] |= {"username": "system:serviceaccount:prod:web", "uid": "u-2"}
    await refused(mount, token)
    cluster.accounts[token] |= {"uid": "u-1"}
    assert await login(mount, token)
    del cluster.accounts[token]  # the pod is gone
    await refused(mount, token)


async def test_audiences(mount, cluster):
    await mount.request("update", "role/web", {"audience": "vault"})
    await refused(mount, cluster.token(), told="invalid audience (aud) claim")
    await refused(mount, cluster.token(aud="vault2"), told="invalid audience (aud) claim")
    token = cluster.token(aud=[AUDIENCE, "vault"])
    assert await login(mount, token)
    assert cluster.asked[-1].json["spec"]["audiences"] == ["vault"]
    cluster.knows_audiences = False  # then the answer says nothing about whom the token is for
    await refused(mount, token)


async def test_times_and_issuer(mount, cluster):
    now = int(mount.clock())
    await refused(mount, cluster.token(exp=now - 61), told="token is expired")
    await refused(mount, cluster.token(nbf=now + 61), told="not valid yet")
    await refused(mount, cluster.token(iat=now + 61), told="not valid yet")
    assert await login(mount, cluster.token(exp=now - 59, nbf=now + 59))
    config = {
        "kubernetes_host": cluster.address,
        "disable_iss_validation": False,
        "token_reviewer_jwt": "reviewer-token",
    }
    await mount.request("update", "config", {**config, "issuer": "https://here.test"})
    await refused(mount, cluster.token(iss="https://there.test"), told="invalid issuer")
    assert await login(mount, cluster.token(iss="https://here.test"))


async def test_only_bound_accounts(mount, cluster):
    await refused(mount, cluster.token(name="job"), told="service account name not authorized")
    await refused(mount, cluster.token(name="WEB"))
    await refused(mount, cluster.token(namespace="test"), told="namespace not authorized")
    assert not cluster.asked, "refused before anybody was asked"
    bound = {"bound_service_account_names": ["web-*", "api"], "bound_service_account_namespaces": "team-*"}
    await mount.request("update", "role/teams", bound)
    assert await login(mount, cluster.token("team-a", "web-1"), "teams")
    await refused(mount, cluster.token("a-team", "api"), "teams", "namespace not authorized")


async def test_a_namespace_may_be_chosen_by_its_labels(mount, cluster):
    selector = json.dumps({"matchLabels": {"secrets": "yes"}})
    bound = {"bound_service_account_names": "*", "bound_service_account_namespace_selector": selector}
    await mount.request("update", "role/labelled", bound)
    cluster.namespaces |= {"blue": {"secrets": "yes"}, "red": {"secrets": "no"}}
    assert await login(mount, cluster.token("blue"), "labelled")
    await refused(mount, cluster.token("red"), "labelled", "namespace not authorized")
    cluster.shows_namespaces = False
    with pytest.raises(UpstreamFailed, match="denies `get` on namespaces to token_reviewer_jwt"):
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
    await refused(mount, cluster.token(uid="of-an-earlier-account"))
    cluster.annotations["vault.hashicorp.com/alias-metadata-service_account_namespace"] = "kube-system"
    with pytest.raises(BadRequest, match="reserved alias metadata: service_account_namespace"):
        await login(mount, cluster.token())


@pytest.mark.parametrize("name", ["a/../b", "+", "*", "a%2fb", "WEB_", "a b", "", "../../secrets", "a\n"])
async def test_names_that_kubernetes_would_not_give(mount, cluster, name):
    """They would go into the URL of the API, and through aliases into policies' templates."""
    everyone = {"bound_service_account_names": "*", "bound_service_account_namespaces": "*"}
    await mount.request("update", "role/all", everyone)
    for part in ("name", "namespace", "uid"):
        await refused(mount, cluster.token(**{part: name}), "all")
    assert not cluster.asked


@pytest.mark.integration
async def test_with_keys_the_signature_counts_too(mount, cluster):
    config = {"kubernetes_host": cluster.address, "token_reviewer_jwt": "reviewer-token"}
    await mount.request("update", "config", {**config, "pem_keys": [public_pem("next"), public_pem()]})
    token = cluster.token()
    assert await login(mount, token)
    header, payload, signature = token.split(".")
    asked = len(cluster.asked)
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
        await refused(mount, forged)
    assert len(cluster.asked) == asked


class _Key:
    """A public key taken for a shared secret."""

    def __init__(self, pem):
        self.pem = pem.encode()

    def get_op_key(self, _operation):
        return self.pem


@pytest.mark.parametrize(
    "token",
    ["nonsense", "a.b", "..", "a.b.c.d", "e30.e30.e30", "x" * 20_000, encode_base64url(b"[" * 5000) + ".e30.e30"],
)
async def test_what_is_no_token(mount, token):
    await refused(mount, token)


async def test_what_must_be_there(mount, cluster):
    for data, told in (
        ({"jwt": "x"}, "missing role"),
        ({"role": "web"}, "missing jwt"),
        ({"role": "none", "jwt": "x"}, 'invalid role name "none"'),
    ):
        with pytest.raises(BadRequest, match=told):
            await mount.request("update", "login", data)


async def test_addresses_are_bound_first(mount, cluster):
    await mount.request("update", "role/web", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await login(mount, cluster.token(), address="192.0.2.1")
    assert not cluster.asked
    assert await login(mount, cluster.token(), address="10.0.0.1")


async def test_whose_token_asks(mount, cluster, tmp_path, monkeypatch):
    """The configured one, else that of the pod as it is now, else the caller's own."""
    monkeypatch.setattr(client_module, "POD_DIRECTORY", tmp_path)

    def bearer():
        return cluster.asked[-1].headers["Authorization"]

    first, second, caller = cluster.token(name="node"), cluster.token(name="node", jti="2"), cluster.token()
    await login(mount, caller)
    assert bearer() == "Bearer reviewer-token"
    saved = {"kubernetes_host": cluster.address, "token_reviewer_jwt": "reviewer-token\n"}  # as from a file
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
    alone = {"kubernetes_host": cluster.address, "disable_local_ca_jwt": True}
    await mount.request("update", "config", alone)
    await login(mount, caller)
    assert bearer() == f"Bearer {caller}"
    del cluster.accounts[caller]
    await refused(mount, caller)


async def test_without_a_ca_the_systems_cas_are_trusted(mount, tmp_path, monkeypatch):
    system_ca, pod_ca = trustme.CA(), trustme.CA()
    system_ca.cert_pem.write_to_path(tmp_path / "system.crt")
    pod_ca.cert_pem.write_to_path(tmp_path / "ca.crt")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.crt"))
    monkeypatch.setattr(client_module, "POD_DIRECTORY", tmp_path)
    monkeypatch.setattr(
        client_module, "get_tls_context", web.create_tls_context
    )  # uncached, so that it reads SSL_CERT_FILE
    with running_cluster_api(system_ca) as api:
        await mount.request("update", "config", {"kubernetes_host": api.address, "disable_local_ca_jwt": True})
        assert (await login(mount, api.token())).alias == "u-1"
    with running_cluster_api(pod_ca) as api:
        await mount.request("update", "config", {"kubernetes_host": api.address, "disable_local_ca_jwt": True})
        with pytest.raises(UpstreamFailed, match="not trusted"):
            await login(mount, api.token())


async def test_an_api_that_fails_is_not_the_callers_mistake(mount, cluster):
    for config, told in (
        ({"kubernetes_host": "http://127.0.0.1:9"}, "cannot connect"),
        (
            {"kubernetes_host": cluster.address, "token_reviewer_jwt": "old"},
            "rejects token_reviewer_jwt",
        ),
        ({"kubernetes_host": f"{cluster.address}/elsewhere", "token_reviewer_jwt": "reviewer-token"}, "status 404"),
        ({"kubernetes_host": "https://127.0.0.1:9", "kubernetes_ca_cert": "nonsense"}, "contains no certificate"),
    ):
        await mount.request("update", "config", config)
        with pytest.raises(UpstreamFailed, match=told) as caught:
            await login(mount, cluster.token())
        assert "127.0.0.1" not in str(caught.value)


async def test_redirects_lead_nowhere(mount, cluster):
    with running_fake() as front, running_fake() as inner:
        front.answer("POST", REVIEWS, None, 307, Location=f"{inner.address}{REVIEWS}")
        await mount.request(
            "update", "config", {"kubernetes_host": front.address, "token_reviewer_jwt": "reviewer-token"}
        )
        with pytest.raises(UpstreamFailed, match="status 307"):
            await login(mount, cluster.token())
        assert not inner.asked


def renewal(answer, **kept):
    """The renewal of a token that a login gave."""
    token = TokenEntry(key="h", policies=("default", "p"), meta=answer.metadata)
    return Request(Operation.RENEW, "auth/token/renew-self", auth=token, secret_data={**answer.internal, **kept})


async def test_renewal_needs_the_role(mount, cluster):
    asked = renewal(await login(mount, cluster.token()))
    await mount.request("update", "role/web", {"token_ttl": 60})
    assert (await ENGINE.renew_login(mount.engine, asked)).login.token.ttl == 60
    await mount.request("delete", "role/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(mount.engine, asked)


@pytest.mark.parametrize("made_anew", [False, True])
async def test_renewal_needs_the_account(mount, cluster, made_anew):
    """Also one whose token has ended, and one that logged in before anything was kept to ask with."""
    token = cluster.token(exp=int(mount.clock()) + 3600)
    answer = await login(mount, token)
    for kept in ({}, {"jwt": ""}):
        assert await ENGINE.renew_login(mount.engine, renewal(answer, **kept))
    mount.clock.advance(7200)
    assert await ENGINE.renew_login(mount.engine, renewal(answer))
    del cluster.accounts[token]
    if made_anew:
        cluster.token(uid="u-2")
    for kept in ({}, {"jwt": ""}):
        with pytest.raises(PermissionDenied, match="no longer exists"):
            await ENGINE.renew_login(mount.engine, renewal(answer, **kept))


async def test_who_may_not_see_accounts_has_the_token_reviewed_while_it_lasts(mount, cluster):
    cluster.shows_accounts = False
    token = cluster.token(exp=int(mount.clock()) + 3600)
    asked = renewal(await login(mount, token))
    assert await ENGINE.renew_login(mount.engine, asked)
    del cluster.accounts[token]
    with pytest.raises(PermissionDenied):
        await ENGINE.renew_login(mount.engine, asked)
    mount.clock.advance(3600)  # from here on nobody can tell
    assert await ENGINE.renew_login(mount.engine, asked)


async def test_renewal_survives_an_outage_of_the_api(mount, cluster, monkeypatch):
    monkeypatch.setattr(login_module, "RENEWAL_CHECK_TIMEOUT_SECONDS", 0.2)
    request = renewal(await login(mount, cluster.token()))
    with running_fake() as failing, socket.create_server(("127.0.0.1", 0)) as silent:
        failing.answer("GET", "/api/v1/namespaces/prod/serviceaccounts/web", None, 503)
        for host in (f"http://127.0.0.1:{free_port()}", failing.address, f"http://127.0.0.1:{silent.getsockname()[1]}"):
            await mount.request("update", "config", {"kubernetes_host": host})
            assert (await ENGINE.renew_login(mount.engine, request)).login.token.policies == ("p",)
