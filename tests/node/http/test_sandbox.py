"""A raw response below /v1/ has an opaque origin, so that it cannot reach the token of the web UI."""

from types import SimpleNamespace

import pytest
from support.harness.edge import FakeCore, edge

from strongroom_node.core.mounts.response_headers import filter_response_headers
from strongroom_node.http.response import build_headers, encode_response
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.static_headers import StaticHeaderCache
from strongroom_node.sdk.response import EncodedResponse, Response

CSP, SNIFF = "Content-Security-Policy", "X-Content-Type-Options"
PAGE = EncodedResponse(200, b"<script></script>", "text/html")


def encode_from_mount(headers, raw=PAGE, *, is_external=True):
    """Encode the response of a mount whose configuration allows all of its headers."""
    config = SimpleNamespace(allowed_response_headers=tuple(headers))
    mount = SimpleNamespace(config=config, is_external=is_external)
    response = Response(raw=raw, headers=headers, mount_type="fake")
    filter_response_headers(response, SimpleNamespace(mount=mount, type=SimpleNamespace(response_headers=())))
    return encode_response("r", response)


@pytest.mark.parametrize("content_type", ["text/html", "image/svg+xml", "application/json", ""])
def test_every_raw_response_is_sandboxed(content_type):
    encoded = encode_from_mount({}, EncodedResponse(200, b"<html>", content_type))
    assert encoded.headers == {CSP: "sandbox", SNIFF: "nosniff"}


@pytest.mark.guarantee(label="G61")
@pytest.mark.parametrize("name", [CSP, CSP.lower()])
@pytest.mark.parametrize("policy", ["sandbox allow-scripts allow-same-origin", "sandbox allow-forms", "default-src *"])
def test_plugin_can_only_add_to_the_policy(name, policy):
    encoded = encode_from_mount({name: policy, SNIFF.lower(): "off"})
    assert encoded.headers == {CSP: f"sandbox, {policy}", SNIFF: "nosniff"}
    assert encode_response("r", Response(raw=encoded)) == encoded  # relayed by a standby


@pytest.mark.parametrize(
    ("declared", "sent"), [("sandbox allow-forms", "sandbox allow-forms"), ("default-src *", "sandbox, default-src *")]
)
def test_built_in_page_may_allow_only_forms(declared, sent):
    assert encode_from_mount({CSP: declared}, is_external=False).headers[CSP] == sent


def test_relayed_page_without_a_policy_is_sandboxed():
    assert encode_response("r", Response(raw=PAGE)).headers == {CSP: "sandbox", SNIFF: "nosniff"}


def test_json_envelope_gets_no_header_even_if_it_is_relayed():
    encoded = encode_response("r", Response(data={"a": 1}, mount_type="kv"))
    assert encoded.headers is None
    assert encode_response("r", Response(raw=encoded)) is encoded


async def test_custom_policy_of_a_listener_does_not_remove_the_sandbox():
    async def respond(_request):
        return Response(raw=PAGE, mount_type="fake")

    async with edge(FakeCore(respond), custom_headers={"default": {CSP: "default-src *"}}) as node:
        reply = await (await node.connect()).get("/v1/fake/page")
    assert [value for name, value in reply.headers if name == CSP] == ["default-src *", "sandbox"]


@pytest.mark.parametrize("name", ["Content-Type", "Content-Type: text/html; a", "Content-Length: 0, a"])
def test_plugin_cannot_turn_a_json_envelope_into_a_page(name):
    """An envelope has no sandbox, and a browser uses the last Content-Type."""
    response = encode_from_mount({name: "text/html"}, raw=None)
    assert "text/html" not in str(build_headers(response, StaticHeaderCache(ListenerSettings())[200], ""))
