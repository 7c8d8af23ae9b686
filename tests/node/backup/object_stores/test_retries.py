"""Temporary errors, lost responses and missing features."""

import asyncio

import pytest
from support.fakes.scripted_http import DISCONNECT, hang, respond
from support.servers.server import free_port
from support.suites.object_store_suite import list_names, stream

from strongroom_client.common.backoff import Backoff
from strongroom_node.backup.object_stores import cloud, reader, retries
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import ObjectExists, SourceReport, read_object
from strongroom_node.backup.snapshots.destination import probe_store
from strongroom_node.sdk.errors import ObjectUnusable, SystemRejected, SystemThrottled, SystemUnreachable
from strongroom_node.takeover.sources.s3 import read_s3

PATH = "backups/name"
ENTRY = "<Contents><Key>prod/{}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"


@pytest.fixture
def address(address):
    return address.removesuffix("/prod")  # the client of Google Cloud Storage would escape the slash


def succeed(content=b"", status=200, **headers):
    return respond(status, content, **{"ETag": '"1"', "Last_Modified": "Sun, 01 Mar 2026 09:14:00 GMT"} | headers)


def fail(status, code):
    return respond(status, f"<Error><Code>{code}</Code></Error>".encode())


def list_page(name, extra=""):
    return succeed(f"<ListBucketResult>{ENTRY.format(name)}{extra}</ListBucketResult>".encode())


async def test_offline_command_outlasts_throttling_and_says_so_while_a_node_reports_it(server, address, clock):
    server.script(PATH, lambda _request: fail(503, "SlowDown") if clock.now < 120 else succeed(b"x"))
    with pytest.raises(SystemThrottled):
        await read_object(open_object_store(address), "name", 1)
    notices = []
    store = open_object_store(address, SourceReport(notices.append))
    assert await read_object(store, "name", 1) == b"x"
    assert 1 < len(notices) < 10
    assert "throttled" in notices[0]
    server.script(PATH, fail(500, "InternalError"))
    with pytest.raises(SystemUnreachable):
        await read_object(store, "name", 1)


async def test_takeover_outlasts_throttling(server, keys, capsys):
    server.script("backups", *[fail(503, "SlowDown")] * 6, list_page("core/a"))
    server.script("backups/prod/core/a", *[fail(503, "SlowDown")] * 6, succeed(b"x"))

    def read():
        with asyncio.Runner() as runner:
            return list(read_s3({"bucket": "backups", "path": "prod", "endpoint": f"{server.address}/v1"}, {}, runner))

    assert await asyncio.to_thread(read) == [(b"core/a", b"x")]
    assert "Retrying for up to" in capsys.readouterr().err


async def test_offline_command_does_not_wait_for_a_wrong_key_or_address(server, keys, clock, monkeypatch):
    server.script("backups", fail(403, "AccessDenied"))
    with pytest.raises(SystemRejected):
        await list_names(open_object_store("s3://backups", SourceReport()))
    assert len(server.requests) == 1
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    with pytest.raises(SystemUnreachable, match="refused"):
        await list_names(open_object_store("s3://backups", SourceReport()))
    assert clock.now < 5


async def test_retry_recognizes_only_its_own_upload(server, address):
    exists = fail(409, "BlobAlreadyExists") if address.startswith("az") else fail(412, "PreconditionFailed")
    store = open_object_store(address)
    for failure in (
        fail(500, "InternalError"),
        fail(400, "RequestTimeout"),
        fail(400, "Throttling"),
        fail(409, "ConditionalRequestConflict"),
        DISCONNECT,
    ):
        server.script(PATH, failure, exists, succeed(b"ours"))
        await store.create("name", b"ours")
    for script in (
        [exists, succeed(b"ours")],
        [DISCONNECT, exists, succeed(b"else")],
        [DISCONNECT, exists, succeed(b"ours+")],
    ):
        server.script(PATH, *script)
        with pytest.raises(ObjectExists):
            await store.create("name", b"ours")


async def test_request_without_a_response_is_repeated_after_its_deadline(server, address, monkeypatch):
    monkeypatch.setattr(retries, "RESPONSE_TIMEOUTS", Backoff(0.02))
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 12)
    server.script(PATH, hang, succeed())
    async with asyncio.timeout(60):
        await open_object_store(address).create("name", b"x")
    assert len(server.requests) > 1


async def test_download_resumes_unless_the_object_has_changed(server, address, monkeypatch):
    monkeypatch.setattr(reader, "_CHUNK_BYTES", 1)
    truncated = succeed(b"abcd", Connection="close")[:-2]
    store = open_object_store(address)
    server.script(PATH, truncated, succeed(b"cd", 206, Content_Range="bytes 2-3/4"))
    assert await read_object(store, "name", 4) == b"abcd"
    server.script(PATH, truncated, succeed(b"CD", 206, Content_Range="bytes 2-3/4", ETag='"2"'))
    with pytest.raises(ObjectUnusable, match="was replaced"):
        await read_object(store, "name", 4)


async def test_listing_resumes_after_its_last_name(server, keys, monkeypatch):
    monkeypatch.setattr(reader, "_PAGE_OBJECTS", 1)
    server.script(
        "backups", list_page("a", "<NextContinuationToken>t</NextContinuationToken>"), DISCONNECT, list_page("b")
    )
    assert await list_names(open_object_store("s3://backups/prod")) == ["a", "b"]
    assert "start-after=prod%2Fa" in server.requests[-1].target


async def test_directories_are_listed_despite_a_name_that_obstore_rejects(server, keys):
    server.script("backups", list_page("log//stray"), list_page("log/a/b/1"))
    assert await open_object_store("s3://backups/prod").list_directories("log/") == ["a"]


class LimitedS3:
    """Serves every path, and rejects the headers that start with one of `unsupported`."""

    def __init__(self, unsupported=(), rejection=None):
        self.unsupported = unsupported
        self.rejection = rejection
        self.objects = {}
        self.parts = {}
        self.completion = succeed(b"<R><ETag>1</ETag></R>")

    def get(self, _path, _default):
        return [self.handle]

    def handle(self, request):
        if any(name.lower().startswith(self.unsupported) for name, _ in request.headers):
            return self.rejection
        path, _, query = request.target.partition("?")
        if query:
            return self.handle_query(request, path, query)
        if request.method == "PUT":
            if path in self.objects and request.get_header("If-None-Match"):
                return fail(412, "PreconditionFailed")
            self.objects[path] = request.body
        elif request.method == "DELETE":
            del self.objects[path]
        else:
            response = succeed(self.objects[path]) if path in self.objects else respond(404, b"")
            return response.removesuffix(self.objects.get(path, b"")) if request.method == "HEAD" else response
        return succeed()

    def handle_query(self, request, path, query):
        if "partNumber" in query:
            self.parts[query] = request.body
        elif request.method == "POST" and "uploadId" in query:
            self.objects[path] = b"".join(part for _, part in sorted(self.parts.items()))
            return self.completion
        return succeed(b"<R><UploadId>1</UploadId></R>")


@pytest.mark.parametrize(
    ("unsupported", "rejection", "features"),
    [
        ((), None, []),
        (("if-none-match",), fail(501, "NotImplemented"), ["conditional"]),
        (("x-amz-checksum",), fail(400, "InvalidArgument"), ["SHA-256"]),
        (("if-none-match", "x-amz-checksum"), fail(400, "NotImplemented"), ["conditional", "SHA-256"]),
    ],
    ids=["complete", "no-conditions", "no-checksums", "neither"],
)
async def test_store_works_without_optional_features_and_warns(
    server, keys, monkeypatch, unsupported, rejection, features
):
    server.scripts = bucket = LimitedS3(unsupported, rejection)
    warnings = await probe_store(open_object_store("s3://backups"), may_write=True)
    assert [warning.split()[2] for warning in warnings] == features
    monkeypatch.setattr(cloud, "PART_BYTES", 2)
    store = open_object_store("s3://backups")
    await store.create("long", stream(b"abc", b"d"))
    server.requests.clear()
    await store.create("short", b"x")
    assert [request.method for request in server.requests].count("PUT") == 1
    with pytest.raises(ObjectExists):
        await store.create("short", b"y")
    assert bucket.objects == {"/v1/backups/long": b"abcd", "/v1/backups/short": b"x"}


async def test_configured_encryption_is_not_optional(server, keys, monkeypatch):
    monkeypatch.setenv("AWS_SERVER_SIDE_ENCRYPTION", "AES256")
    server.scripts = LimitedS3(("x-amz-server-side",), fail(501, "NotImplemented"))
    with pytest.raises(SystemRejected, match="501 NotImplemented"):
        await open_object_store("s3://backups").create("name", b"x")


async def test_upload_in_parts_succeeds_despite_an_error_only_if_it_is_stored_whole(server, keys, monkeypatch):
    monkeypatch.setattr(cloud, "PART_BYTES", 2)
    server.scripts = bucket = LimitedS3()
    bucket.completion = fail(404, "NoSuchUpload")  # the response to a repeated completion
    store = open_object_store("s3://backups")
    await store.create("whole", stream(b"abc", b"d"))
    bucket.parts["stray"] = b"e"
    with pytest.raises(SystemRejected, match="NoSuchUpload"):
        await store.create("other", stream(b"abc", b"d"))
