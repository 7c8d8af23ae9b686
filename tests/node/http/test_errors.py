"""Mapping of the core's exceptions to HTTP responses."""

import pytest
from support.harness.edge import FakeCore, edge, message
from support.harness.node import running_node

from strongroom_node.http.error_response import build_exception_response
from strongroom_node.http.errors import BodyBudgetExhausted
from strongroom_node.sdk import errors as sdk
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage import errors as storage

SMALL = {"request_bytes_max": 1000}


SECRET = "hvs.supersecret"


@pytest.mark.parametrize(
    ("error", "status", "messages"),
    [
        (RuntimeError(SECRET), 500, ["internal error"]),
        (RecursionError(SECRET), 500, ["internal error"]),
        (ExceptionGroup(SECRET, [ValueError(SECRET)]), 500, ["internal error"]),
        (storage.StoreCorrupt(SECRET), 500, ["internal error"]),
        (storage.KeyTooLong("the path is longer than 500 bytes"), 400, ["the path is longer than 500 bytes"]),
        (storage.BarrierSealed(), 503, ["Vault is sealed"]),
        (storage.NotActive(), 503, ["node is not active"]),
        (storage.LogBusy("writes are paused"), 503, ["writes are paused; nothing was written"]),
        (storage.WriteRejected(SECRET), 503, ["the storage rejects writes; nothing was written"]),
        (storage.LogFull(), 503, ["no space left on the cluster's disks for writes; nothing was written"]),
        (
            storage.LogFull("40 MiB must be free"),
            503,
            ["no space left on the cluster's disks for writes; nothing was written; 40 MiB must be free"],
        ),
        (storage.CommitUnknown(), 503, ["the result of this write is unknown"]),
        (sdk.BadRequest("no", "never"), 400, ["no", "never"]),
        (sdk.PermissionDenied(), 403, ["permission denied"]),
        (sdk.NotFound(), 404, []),
        (sdk.UnsupportedOperation(), 405, ["1 error occurred:\n\t* unsupported operation\n\n"]),
        (sdk.PreconditionFailed(), 412, []),
        (sdk.RequestTooLarge("x"), 413, ["x"]),
        (sdk.Internal("told"), 500, ["told"]),
        (sdk.UpstreamFailed("far"), 502, ["far"]),
        (sdk.Sealed(), 503, ["Vault is sealed"]),
        (sdk.RequestError("bare"), 500, ["bare"]),
    ],
)
async def test_exception_maps_to_its_status_without_leaking_secrets(error, status, messages, capfd):
    async def handle(_request):
        raise error

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        response = await client.get("/v1/a", f"X-Vault-Token: {SECRET}")
        assert (response.status, response.errors) == (status, messages)
        assert (await client.get("/v1/sys/health")).status == 200
    output = "".join(capfd.readouterr())
    assert SECRET not in output
    assert "Traceback" not in output
    if messages == ["internal error"]:
        assert node.core.requests[0].id in output


async def test_error_data_and_headers_are_included_in_the_response():
    async def handle(request):
        if request.path == "quota":
            raise sdk.TooManyRequests("slow down", {"Retry-After": "7"})
        raise sdk.BadRequest("some failed", data={"results": [1]})

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        response = await client.get("/v1/quota")
        assert (response.status, response.errors, response["Retry-After"]) == (429, ["slow down"], "7")
        response = await client.get("/v1/batch")
        assert (response.status, response.json) == (400, {"errors": ["some failed"], "data": {"results": [1]}})


async def test_response_cannot_inject_headers():
    async def handle(request):
        if request.path == "type":
            return Response(raw=EncodedResponse(200, b"x", "text/plain\r\nX-Evil: 1"))
        headers = {
            "X-A": "a\r\nX-Evil: 1",
            "X-B\r\nX-Evil": "1",
            "X-C": "\udcff",
            "Content-Length": "0",
            "X-Ok": "é",
            "": "x",
        }
        return Response(data={}, headers=headers)

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        response = await client.get("/v1/a")
        assert response.status == 200
        assert not {"X-Evil", "X-A", "X-C"} & {name for name, _ in response.headers}
        assert response["X-Ok"] == "é"
        assert "X-Evil" not in await client.get("/v1/type")
        assert await client.is_alive()


@pytest.mark.parametrize(
    ("method", "path", "allowed"),
    [
        ("DELETE", "sys/key-status", "GET"),
        ("GET", "sys/rotate", "POST, PUT"),
        ("POST", "sys/health", "GET, HEAD"),
        ("POST", "sys/leader", "GET"),
        ("GET", "sys/storage/raft/join", "POST, PUT"),
        ("DELETE", "sys/init", "GET, POST, PUT"),
        ("OPTIONS", "secret/data/x", "GET, POST, PUT, PATCH, DELETE, LIST, SCAN, HELP"),
        ("MOVE", "secret/data/x", "DELETE, GET, HEAD, HELP, LIST, OPTIONS, PATCH, POST, PUT, SCAN"),
    ],
)
async def test_status_405_lists_the_allowed_methods(method, path, allowed):
    """RFC 9110, section 15.5.6."""
    async with running_node() as node, edge(node.core) as server:
        client = await server.connect()
        response = await client.request(message(method, f"/v1/{path}", "X-Vault-Token: root"))
        assert (response.status, response["Allow"]) == (405, allowed)


@pytest.mark.parametrize(
    ("error", "delays"),
    [
        (Overloaded, {"2", "3", "4", "5"}),
        (BodyBudgetExhausted, {"2", "3", "4", "5"}),
        (storage.LogBusy, {"2", "3", "4", "5"}),
        (storage.LogFull, {None}),
        (storage.DiskHung, {None}),
    ],
)
def test_overload_has_a_random_retry_delay_and_a_failed_disk_has_none(error, delays):
    responses = [build_exception_response(error(), has_effect=False) for _ in range(200)]
    assert {response.headers.get("Retry-After") for response in responses} == delays


@pytest.mark.parametrize("error", [Overloaded, BodyBudgetExhausted, storage.LogBusy])
@pytest.mark.parametrize(("has_effect", "outcome"), [(False, "rejected"), (True, "unknown")])
def test_overload_invites_a_retry_only_if_the_request_had_no_effect(error, has_effect, outcome):
    headers = build_exception_response(error(), has_effect=has_effect).headers
    assert (headers["X-Strongroom-Outcome"], "Retry-After" in headers) == (outcome, not has_effect)
