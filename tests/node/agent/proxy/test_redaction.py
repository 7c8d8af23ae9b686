"""A client that tries to obtain the auto-auth token, through every route and every spelling of a path."""

import string
from contextlib import suppress

import pytest
from support.fakes.scripted_http import respond
from support.harness.catalog import list_paths
from support.harness.node import running_node
from support.servers.proxies import AUTO_TOKEN, ProxyClient, running_proxy

from strongroom_node.agent.proxy.messages import ProxyRequest
from strongroom_node.agent.proxy.redaction import echoes_token
from strongroom_node.sdk.errors import RequestError

SUFFIXES = ["", "/.", "/a/..", "/a/%2e%2e", "%20", "%0a", "%3b", "%3f", "%23", ";a", *string.punctuation]
SEPARATORS = ["/", "//", "/./", "%2f", "/%2e/", "/;/", "\\"]


@pytest.mark.guarantee(label="G49")
@pytest.mark.integration
@pytest.mark.parametrize(("method", "route"), [("GET", "lookup-self"), ("PUT", "renew-self")])
async def test_no_spelling_of_a_path_yields_the_auto_auth_token_in_a_wrapped_response(app, method, route):
    async with running_proxy(app, AUTO_TOKEN) as proxy:
        assert (await proxy.call(method, f"auth/token//{route}")).status == 200
        targets = [f"auth/token{separator}{route}{suffix}" for separator in SEPARATORS for suffix in SUFFIXES]
        wrapped = [each for each in targets if (await proxy.call(method, each, X_Vault_Wrap_TTL="60")).status < 300]
    assert wrapped == []


@pytest.mark.guarantee(label="G49")
@pytest.mark.integration
@pytest.mark.parametrize(("method", "path"), [("GET", "a"), ("PUT", "sys/watch")], ids=["buffered", "streamed"])
async def test_redirect_to_another_request_is_returned_and_not_followed_with_the_token(app, upstream, method, path):
    upstream.script(f"auth/{app.name}/login", respond(200, {"auth": {"client_token": "auto"}}))
    async with running_proxy(app, AUTO_TOKEN, address=upstream.address) as proxy:
        client = ProxyClient(proxy.address, disable_redirects=True)
        for location in ("/v1/auth/token/lookup-self", f"/v1/auth/token/lookup/v1/{path}", f"/v1/{path}?version=1"):
            upstream.script(path, respond(307, Location=location))
            response = await client.call(method, path, X_Vault_Wrap_TTL="60")
            assert (response.status, response.get_header("Location")) == (307, location)
            assert location not in [
                request.target for request in upstream.requests if request.get_header("X-Vault-Wrap-TTL")
            ]
        upstream.script(path, respond(307, Location=f"{upstream.address}/active/v1/{path}"), respond())
        assert (await client.call(method, path)).status == 200


async def test_proxy_knows_every_route_of_the_token_method_that_returns_the_callers_token():
    echoing = set()
    async with running_node() as node:
        for url, path in list_paths(node):
            for operation in path.handlers if url.startswith("auth/token/") else ():
                token = (await node.request("update", "auth/token/create", ttl="1h")).auth.client_token
                with suppress(RequestError):
                    response = await node.request(operation, url, token)
                    if response and token in f"{response.data} {response.auth and response.auth.client_token}":
                        echoing.add(url)
    assert {"auth/token/lookup-self", "auth/token/renew-self"} <= echoing
    assert [url for url in echoing if not echoes_token(ProxyRequest("PUT", f"/v1/{url}"))] == []
