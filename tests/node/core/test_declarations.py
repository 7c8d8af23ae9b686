"""Optional declarations of a `Path`, tested with a purpose-built engine."""

import json
from contextlib import asynccontextmanager

import pytest
from support.harness.edge import edge, message
from support.harness.node import running_node

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import EncodedResponse, Response

pytestmark = pytest.mark.pinned_table

ROOT = "X-Vault-Token: root"


async def read(_engine, request):
    return Response(data={"fields": request.fields})


async def create_nonce(_engine, _request):
    return Response(raw=EncodedResponse(200, content_type=""), headers={"Replay-Nonce": "n"})


async def echo_body(_engine, request):
    return Response(data={"body": request.body.decode(), "fields": request.fields})


PATHS = (
    Path("new-nonce", head=create_nonce, read=read, unauthenticated=True, help="Make a nonce."),
    Path("guarded", head=create_nonce, read=read),
    Path("plain", read=read, update=read),
    Path(
        "question",
        fields={"name": Text()},
        update=echo_body,
        unauthenticated=True,
        raw_content_types=frozenset({"application/ocsp-request", "application/jose+json"}),
    ),
    Path("list", update=echo_body, raw_content_types=frozenset({"application/pkix-crl"})),
    Path("question/{rest+}", read=read, unauthenticated=True, allows_empty_segments=True),
)


@asynccontextmanager
async def connected_client(*paths):
    """Start a node with an engine of these paths at `own/`, and yield a client."""
    async with running_node() as node, edge(node.core) as server:
        node.core.components.plugins.register(EngineType(name="own", summary="", create=Engine, paths=paths))
        await node.request(
            "update", "sys/mounts/own", type="own", config={"allowed_response_headers": ["Replay-Nonce"]}
        )
        client = await server.connect()
        client.node = node
        yield client


async def test_head_is_served_only_where_a_path_declares_it():
    async with connected_client(*PATHS) as client:
        response = await client.request(message("HEAD", "/v1/own/new-nonce"), is_head=True)
        assert (response.status, response["Replay-Nonce"], response["Content-Length"]) == (200, "n", "0")
        for path in ("own/plain", "own/none", "secret/data/a", "nosuch/a"):
            response = await client.request(message("HEAD", f"/v1/{path}"), is_head=True)
            assert response.status == 405, path
            assert "HEAD" not in response["Allow"]
        assert (await client.get("/v1/own/plain", ROOT)).status == 200


async def test_head_requires_the_read_capability():
    async with connected_client(*PATHS) as client:
        node = client.node
        await node.policy("reader", 'path "own/guarded" { capabilities = ["read"] }')
        await node.policy("writer", 'path "own/guarded" { capabilities = ["create", "update", "list"] }')
        for token, status in (
            ("", 403),
            (await node.token("writer"), 403),
            (await node.token("reader"), 200),
        ):
            request = message("HEAD", "/v1/own/guarded", f"X-Vault-Token: {token}")
            assert (await client.request(request, is_head=True)).status == status


@pytest.mark.integration
async def test_http_head_operation_appears_in_openapi_and_help():
    async with connected_client(*PATHS) as client:
        document = (await client.get("/v1/sys/internal/specs/openapi", ROOT)).json
        operation = document["paths"]["/own/new-nonce"]["head"]
        assert operation["security"] == []
        assert "requestBody" not in operation
        assert "read, header" in json.dumps((await client.get("/v1/own/new-nonce?help=1", ROOT)).json)


async def test_body_of_a_declared_content_type_is_passed_to_the_handler_undecoded():
    async with connected_client(*PATHS) as client:

        async def post(path, content_type, body, *headers):
            return await client.request(
                message("POST", f"/v1/own/{path}", f"Content-Type: {content_type}", *headers, body=body)
            )

        for content_type, body in (
            ("application/ocsp-request", b"0\x03\x02\x01"),
            ("Application/OCSP-Request; x=y", b"{"),
            ("application/jose+json", b'{"payload":""}'),
        ):
            assert (await post("question", content_type, body)).data == {"body": body.decode(), "fields": {}}
        assert (await post("question", "application/json", b'{"name":"n"}')).data["fields"] == {"name": "n"}
        for content_type in ("application/json", "application/pkix-crl", "text/plain"):
            assert (await post("question", content_type, b"0\x03")).status == 400
        assert (await post("question", "application/ocsp-request", b"0" * (1 << 20) + b"0")).status == 413
        large = b"0" * (2 << 20)
        assert (await post("list", "application/pkix-crl", large)).status == 403
        assert (await post("list", "application/pkix-crl", large, ROOT)).data["body"] == large.decode()
        assert (await post("plain", "application/pkix-crl", b"0", ROOT)).status == 400


async def test_path_parameter_of_a_verbatim_path_keeps_repeated_and_trailing_slashes():
    async with connected_client(*PATHS) as client:
        for target, rest in (
            ("MEM//wQ+/Ag==", "MEM//wQ+/Ag=="),
            ("MEM%2F%2FwQ%2B%2fAg%3D%3D", "MEM//wQ+/Ag=="),
            ("/a", "/a"),
            ("a/", "a/"),
        ):
            assert (await client.get(f"/v1/own/question/{target}")).data == {"fields": {"rest": rest}}, target
        for path in (
            "own//question/a",
            "own/question//",
            "/own/question/a",
            "own//plain",
            "own/plain//",
            "secret//data/a",
        ):
            status = (await client.get(f"/v1/{path}", ROOT)).status
            assert status == (200 if path == "own/question//" else 307), path


@pytest.mark.parametrize(
    "declaration",
    [
        {"pattern": "a/{rest+}"},
        {"pattern": "a/{rest*}", "unauthenticated": True},
        {"pattern": "{rest+}", "unauthenticated": True},
        {"pattern": "a/{b+}/c/{rest+}", "unauthenticated": True},
        {"pattern": "a", "unauthenticated": True},
    ],
)
def test_invalid_path_declaration_with_verbatim_raises_value_error(declaration):
    with pytest.raises(ValueError, match="allows_empty_segments"):
        Path(**declaration, allows_empty_segments=True)


async def test_declared_body_types_appear_in_openapi_and_help():
    async with connected_client(*PATHS) as client:
        document = (await client.get("/v1/sys/internal/specs/openapi", ROOT)).json
        content = document["paths"]["/own/question"]["post"]["requestBody"]["content"]
        assert content["application/ocsp-request"]["schema"] == {"type": "string", "format": "binary"}
        assert "application/json" in content
        help_text = (await client.get("/v1/own/question?help=1", ROOT)).json["help"]
        assert "application/jose+json, application/ocsp-request" in help_text


async def test_path_with_empty_or_dot_segments_is_redirected_to_the_clean_path():
    async with connected_client(*PATHS) as client:
        for target, location in (
            ("/v1//secret/data/a", "/v1/secret/data/a"),
            ("//v1/sys/health", "/v1/sys/health"),
            ("/v1/secret///data//a%20b?version=1&next=//x", "/v1/secret/data/a%20b?version=1&next=//x"),
            ("/v1/secret/metadata/a//?list=true", "/v1/secret/metadata/a/?list=true"),
            ("/v1/secret/./data/a", "/v1/secret/data/a"),
            ("/v1/unmounted//a", "/v1/unmounted/a"),
        ):
            response = await client.get(target)
            assert (response.status, response["Location"]) == (307, location), target


async def test_redirect_never_leaves_the_api_resolves_a_parent_segment_or_loops():
    async with connected_client(*PATHS) as client:
        for target, status in (
            ("//host.invalid/v1/a", 404),
            ("//\\host.invalid/v1/a", 404),
            ("/v1/secret//data/../config", 400),
            ("/v1/secret//data/%2e%2E/config", 400),
            ("/v1/secret/data/%2F/a", 400),
            ("/v1/secret/data/%2E/a", 400),
        ):
            assert (await client.get(target, ROOT)).status == status, target
