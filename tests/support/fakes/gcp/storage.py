"""A fake of Google Cloud Storage's XML API on loopback. It runs in threads, so it also serves other processes.

fake-gcs-server cannot stand in: it rejects this API's uploads. Source: https://cloud.google.com/storage/docs/xml-api.
"""

import json
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, unquote
from xml.etree import ElementTree as ET
from xml.sax.saxutils import escape

PAGE_OBJECTS = 2
"""A page may have fewer objects than the client asked for."""
PART_BYTES_MIN = 5 << 20
_HEADERS = {"ETag": '"etag"', "Last-Modified": "Sun, 01 Mar 2026 09:14:00 GMT", "x-goog-generation": "1"}


def _build_error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class FakeGCS:
    """`authorizations` has each request's Authorization header, or None. Any caller has access."""

    def __init__(self) -> None:
        self.address = ""
        self.buckets: dict[str, dict[str, bytes]] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.authorizations: list[str | None] = []

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which `open_object_store` and `operator recover` reach the fake."""
        return {"STORAGE_EMULATOR_HOST": self.address}

    def build_fields(self, bucket: str) -> dict[str, Any]:
        """Return the storage fields of a snapshot schedule."""
        return {"storage_type": "google-gcs", "google_gcs_bucket": bucket, "google_endpoint": self.address}

    def create_bucket(self) -> str:
        """Create a bucket and return its name."""
        name = f"bucket-{secrets.token_hex(4)}"
        self.buckets[name] = {}
        return name

    def handle(self, method, target, headers, body):
        """Return the status and the body of the response."""
        self.authorizations.append(headers.get("Authorization"))
        path, _, query_text = target.partition("?")
        bucket, _, name = unquote(path).removeprefix("/storage/v1/b").removeprefix("/").partition("/")
        query = dict(parse_qsl(query_text, keep_blank_values=True))
        if (objects := self.buckets.get(bucket)) is None:
            return _build_error(404, "NoSuchBucket")
        if (is_json := path.startswith("/storage/v1/")) or not name:
            return 200, (_list_as_json if is_json else _list_objects)(objects, query)
        if "uploads" in query or "uploadId" in query:
            return self._handle_multipart(method, objects, name, query, body)
        if method != "PUT":
            if name not in objects:
                return _build_error(404, "NoSuchKey")
            return (204, objects.pop(name)[:0]) if method == "DELETE" else (200, objects[name])
        if headers.get("x-goog-if-generation-match") == "0" and name in objects:
            return _build_error(412, "PreconditionFailed")
        objects[name] = body
        return 200, b""

    def _handle_multipart(self, method, objects, name, query, body):
        if "uploads" in query:
            upload_id = secrets.token_hex(8)
            self.uploads[upload_id] = {}
            fields = f"<UploadId>{upload_id}</UploadId>"
            return 200, f"<InitiateMultipartUploadResult>{fields}</InitiateMultipartUploadResult>".encode()
        if method == "PUT":
            self.uploads[query["uploadId"]][int(query["partNumber"])] = body
            return 200, b""
        uploaded = self.uploads.pop(query["uploadId"])
        if method == "DELETE":
            return 204, b""
        parts = [uploaded[int(number.text)] for number in ET.fromstring(body).iterfind(".//{*}PartNumber")]
        if any(len(part) < PART_BYTES_MIN for part in parts[:-1]):
            return _build_error(400, "EntityTooSmall")
        objects[name] = b"".join(parts)
        return 200, b'<CompleteMultipartUploadResult><ETag>"etag"</ETag></CompleteMultipartUploadResult>'


def _list_as_json(objects, query):
    names = sorted(name for name in list(objects) if name.startswith(query.get("prefix", "")))
    items = [{"name": name, "size": str(len(objects.get(name, b""))), "generation": "1"} for name in names]
    return json.dumps({"items": items}).encode()


def _list_objects(objects, query):
    prefix = query.get("prefix", "")
    start = query.get("continuation-token") or query.get("start-after", "")
    names = sorted(name for name in list(objects) if name.startswith(prefix) and name > start)
    directories = []
    if delimiter := query.get("delimiter"):
        if "continuation-token" not in query:
            directories = sorted({name[: end + 1] for name in names if (end := name.find(delimiter, len(prefix))) >= 0})
        names = [name for name in names if delimiter not in name.removeprefix(prefix)]
    fields = "".join(
        f"<Contents><Key>{escape(name)}</Key><Size>{len(objects.get(name, b''))}</Size>"
        "<LastModified>2026-03-01T09:14:00.000Z</LastModified></Contents>"
        for name in names[:PAGE_OBJECTS]
    )
    fields += "".join(f"<CommonPrefixes><Prefix>{escape(name)}</Prefix></CommonPrefixes>" for name in directories)
    if len(names) > PAGE_OBJECTS:
        fields += f"<NextContinuationToken>{escape(names[PAGE_OBJECTS - 1])}</NextContinuationToken>"
    return f"<ListBucketResult>{fields}</ListBucketResult>".encode()


@contextmanager
def running_gcs() -> Iterator[FakeGCS]:
    fake = FakeGCS()

    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, content = fake.handle(self.command, self.path, self.headers, body)
            self.send_response(status)
            for name, value in {**_HEADERS, "Content-Length": str(len(content))}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(content)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond

        def log_message(self, *_arguments):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        fake.address = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield fake
        finally:
            server.shutdown()
            thread.join()
