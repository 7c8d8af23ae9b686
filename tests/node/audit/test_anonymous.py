"""A request without a valid token adds only a few kilobytes to the audit log."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from support.harness.edge import edge, message
from support.harness.inline_auth import build_inline_headers
from support.harness.node import running_node

from strongroom_node.audit.entry import EntryBuilder, EntryFormat
from strongroom_node.audit.hashing import Hasher
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.write_future import WriteFuture

REQUEST_BYTES_MAX = 6 << 10
LONG = "a" * 30_000
LONG_KEYS = {f"{number}{'k' * 4000}": "" for number in range(8)}
LONG_PATH = "%22" * 4000
LOGIN = "auth/approle/login"


def post(path, body, *headers):
    return message("POST", f"/v1/{path}", *headers, body=json.dumps(body).encode())


def nest(depth):
    return {"k" * 100: nest(depth - 1)} if depth else 1


REQUESTS = {
    "keys": post("sys/wrapping/lookup", LONG_KEYS),
    "unwrap": post("sys/wrapping/unwrap", LONG_KEYS),
    "failed login": post(LOGIN, {"role_id": "a", **LONG_KEYS}),
    "many strings": post(LOGIN, {"a": [""] * 3000}),
    "numbers": post(LOGIN, {"a": [10**18] * 2000}),
    "timestamps": post(LOGIN, {"a": ["2026-01-02T03:04:05Z"] * 1000}),
    "nesting": post(LOGIN, nest(100)),
    "unhashed value": post(LOGIN, {"role_id": LONG, "plain": "\x01" * 900}),
    "form": message(
        "POST", f"/v1/{LOGIN}", "Content-Type: application/x-www-form-urlencoded", body=b"k" * 9000 + b"=a"
    ),
    "query": message("GET", f"/v1/secret/a?{LONG}=1"),
    "path": message("GET", f"/v1/secret/{LONG_PATH}"),
    "path in a namespace": message("GET", f"/v1/{LONG_PATH}", "X-Vault-Namespace: team"),
    "invalid token": message("GET", f"/v1/secret/a?{LONG}=1", f"X-Vault-Token: {LONG}"),
    "header": message("GET", "/v1/secret/a", f"User-Agent: {LONG}"),
    "repeated header": message("GET", "/v1/secret/a", *["X-Hashed: a"] * 120),
    "warning": message("GET", f"/v1/sys/internal/ui/mounts?{LONG}=1"),
    "inline login": message(
        "GET", "/v1/secret/a", *map(": ".join, build_inline_headers(LOGIN, role_id="a", **{LONG[:9000]: 1}).items())
    ),
}


@asynccontextmanager
async def run_audited_node(*, log_raw=False):
    """Yield a node, whose `audit` sends a request and returns the response and the encoded entries."""
    records = []

    def record(new_records, **_options):
        records.extend(body for _, body in new_records)
        future = WriteFuture()
        future.resolve(0)
        return future

    async def audit(request):
        records.clear()
        reply = await (await server.connect()).request(request)
        return reply, list(records)

    async with running_node() as node, edge(node.core) as server:
        await node.request("update", "sys/namespaces/team")
        await node.request(
            "update", "sys/auth/approle", type="approle", config={"audit_non_hmac_request_keys": ["role_id", "plain"]}
        )
        await node.request("update", "sys/config/auditing/request-headers/user-agent")
        await node.request("update", "sys/config/auditing/request-headers/x-hashed", hmac=True)
        node.core.components.audit.writer = SimpleNamespace(record=record)
        options = {"file_path": "discard", "log_raw": str(log_raw)}
        await node.request("update", "sys/audit/test", type="file", options=options)
        yield node, audit


@pytest.mark.guarantee(label="G31")
@pytest.mark.parametrize("log_raw", [False, True])
async def test_no_part_of_an_anonymous_request_makes_its_entries_large(log_raw):
    async with run_audited_node(log_raw=log_raw) as (node, audit):
        wrapped = await node.request("update", "sys/wrapping/wrap", wrap=60, a="b")
        entity = await node.request("update", "identity/entity", name="left")
        accessor = (await node.request("read", "sys/auth")).data["token/"]["accessor"]
        await node.request(
            "update", "identity/entity-alias", name="left", canonical_id=entity.data["id"], mount_accessor=accessor
        )
        await node.request("update", "auth/token/roles/a", allowed_entity_aliases="left")
        disabled = await node.request("update", "auth/token/create/a", entity_alias="left", policies=["default"])
        await node.request("update", "identity/entity/name/left", disabled=True)
        requests = REQUESTS | {
            "wrapping token": post("sys/wrapping/lookup", LONG_KEYS, f"X-Vault-Token: {wrapped.wrap_info.token}"),
            "disabled entity": message("GET", f"/v1/a?{LONG}=1", f"X-Vault-Token: {disabled.auth.client_token}"),
        }
        sizes = {name: sum(map(len, (await audit(request))[1])) for name, request in requests.items()}
    assert {name: size for name, size in sizes.items() if not 0 < size <= REQUEST_BYTES_MAX} == {}


@pytest.mark.parametrize("padding", [LONG_KEYS, {"a": [1] * 10_001}], ids=["size", "count"])
async def test_padding_does_not_hide_the_fields_of_a_login(padding):
    body = {**padding, "role_id": "web", "secret_id": "guess"}
    async with run_audited_node() as (node, audit):
        _, entries = await audit(post(LOGIN, body, f"User-Agent: {LONG}", "X-Hashed: a"))
        hash_text = lambda text: node.core.components.audit.hash_for_device("test/", text)  # noqa: E731
        for entry in map(json.loads, entries):
            assert entry["request"]["data"] == {
                "hmac_of_all": hash_text(json.dumps(body, separators=(",", ":"))),
                "role_id": "web",
                "secret_id": hash_text("guess"),
            }
            assert entry["request"]["headers"]["x-hashed"] == [hash_text("a")]
            assert entry["request"]["headers"]["user-agent"][0].endswith(f"aaa...{hash_text(LONG)}")


async def test_ordinary_login_and_authenticated_requests_are_recorded_in_full():
    async with run_audited_node(log_raw=True) as (node, audit):
        await node.request(
            "update", "auth/approle/role/web", role_id="web", bind_secret_id=False, token_bound_cidrs="127.0.0.1"
        )
        reply, (_, entry) = await audit(post(LOGIN, {"role_id": "web", "extra": [1]}))
        assert json.loads(entry)["request"]["data"] == {"role_id": "web", "extra": [1]}
        assert json.loads(entry)["response"]["auth"]["metadata"] == {"role_name": "web"}
        for token in ("root", reply.json["auth"]["client_token"]):  # allowed and denied
            _, entries = await audit(post("a" * 4000, LONG_KEYS, f"X-Vault-Token: {token}", f"User-Agent: {LONG}"))
            recorded = json.loads(entries[1])["request"]
            assert (recorded["path"], recorded["data"]) == ("a" * 4000, LONG_KEYS)
            assert recorded["headers"] == {"user-agent": [LONG]}
        wrapped = await node.request("update", "sys/wrapping/wrap", wrap=60, a=LONG)
        _, (_, entry) = await audit(post("sys/wrapping/unwrap", {}, f"X-Vault-Token: {wrapped.wrap_info.token}"))
        assert LONG in json.loads(entry)["response"]["data"]["http_raw_body"]


def build_entries(request, response, error, *, log_raw):
    request.declaration = Path("a", read=print, unauthenticated=True, unaudited_fields=frozenset({"key"}))
    builder = EntryBuilder(Hasher(b"salt"), EntryFormat(log_raw=log_raw))
    shared = builder.build_shared_part(request, {})
    return (
        builder.build_request_entry(shared, "", error),
        builder.build_response_entry(shared, request, response, "", error),
    )


@pytest.mark.parametrize("unit", ["a", '"', "\x01", "\U0001f600"])
@pytest.mark.parametrize("count", [80, 250, 500, 3000])
@pytest.mark.parametrize("log_raw", [False, True])
def test_entries_are_small_whatever_characters_the_input_error_and_response_have(unit, count, log_raw):
    text = unit * count
    for response in (
        None,
        Response(data={text: text}, warnings=[text]),
        Response(raw=EncodedResponse(200, text.encode())),
    ):
        request = Request(Operation.READ, text, {text: text}, token=text)
        entries = build_entries(request, response, text, log_raw=log_raw)
        assert sum(map(len, entries)) <= REQUEST_BYTES_MAX + 1024
        recorded_path = json.loads(entries[1])["request"]["path"]
        assert recorded_path == text or text.startswith(recorded_path.rpartition("...hmac-sha256:")[0])


def test_unaudited_field_does_not_affect_the_hmac_of_large_data():
    entries = [
        build_entries(Request(Operation.UPDATE, "a", {**LONG_KEYS, "key": key}), None, "", log_raw=False)
        for key in "ab"
    ]
    assert entries[0] == entries[1]
