"""Deleted, overwritten and foreign objects, in each cloud's documented listing. Each page has one entry."""

import asyncio
import io
from urllib.parse import parse_qsl, unquote

import pytest
from support.fakes.scripted_http import respond
from support.suites.object_store_suite import list_names

from strongroom_node.backup.log_archive.bundle import download_backup
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.object_stores import versions
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import SourceReport, read_object
from strongroom_node.recovery.listing import list_backups
from strongroom_node.recovery.run import RecoveryFailed, RecoveryOptions, open_recovered_state
from strongroom_node.seals.shamir import ShamirSeal

DATE = "Sun, 01 Mar 2026 09:14:00 GMT"
DELETED = None


class VersionedBucket:
    """`objects` has the versions of each key, oldest first. A request with a parameter in `denied` gets 403."""

    def __init__(self, scheme, objects):
        self.scheme = scheme
        self.objects = {f"prod/{name}": history for name, history in sorted(objects.items())}
        self.denied = set()
        self.has_versioning = True

    def get(self, _path, _default):
        return [self.handle]

    def handle(self, request):
        path, _, text = request.target.partition("?")
        query = {name.lower(): value for name, value in parse_qsl(text, keep_blank_values=True)}
        if self.denied & query.keys():
            return respond(403, b"")
        if "prefix" in query:
            return respond(200, self.list_page(query, is_json=path.endswith("/o")))
        content = self.objects[unquote(path).removeprefix("/v1/backups/")][
            int(query.get("versionid", query.get("generation", -1)))
        ]
        names = ("x_amz_version_id", "x_ms_version_id", "x_goog_generation") if self.has_versioning else ()
        body = b"" if request.method == "HEAD" else content.encode()
        return respond(200, body, ETag="1", Last_Modified=DATE, **dict.fromkeys(names, "1"))

    def list_page(self, query, *, is_json):
        has_versions = "versions" in query or "include" in query
        entries = [
            (key, number, content, number == len(history) - 1)
            for key, history in self.objects.items()
            for number, content in sorted(enumerate(history), reverse=self.scheme == "s3")
            if content is not DELETED and (has_versions or number == len(history) - 1)
        ]
        position = max(
            int(query.get(name, 0)) for name in ("marker", "pagetoken", "continuation-token", "version-id-marker")
        )
        marker = str(position + 1) if position + 1 < len(entries) else ""
        key, number, content, is_current = entries[position]
        if is_json:
            item = {"name": key, "size": str(len(content)), "generation": str(number), "md5Hash": content}
            return {"items": [item | ({} if is_current else {"timeDeleted": "2026"})], "nextPageToken": marker}
        if self.scheme == "az":
            properties = {"Content-Length": len(content), "Etag": content, "Last-Modified": DATE, "Content-Type": "a/b"}
            blob = {"Name": key, "VersionId": number, "IsCurrentVersion": "true" * is_current, "Properties": properties}
            return encode_xml({"EnumerationResults": {"Blobs": {"Blob": blob}, "NextMarker": marker}}).encode()
        entry = {"Key": key, "Size": len(content), "ETag": content, "LastModified": "2026-03-01T09:14:00Z"}
        if not has_versions:
            return encode_xml({"ListBucketResult": {"Contents": entry, "NextContinuationToken": marker}}).encode()
        entry |= {"VersionId": number, "IsLatest": str(is_current).lower()}
        page = {"Version": entry, "NextKeyMarker": marker and key, "NextVersionIdMarker": marker}
        return encode_xml({"ListVersionsResult": page}).encode()


def encode_xml(value):
    if not isinstance(value, dict):
        return value
    return "".join(f"<{name}>{encode_xml(child)}</{name}>" for name, child in value.items() if child != "")


@pytest.fixture
def bucket(server, address):
    objects = {"a": ["A", DELETED], "b": ["B", "B"], "c": ["C", "forged"], "d": ["D"], "e": ["E", "forged", DELETED]}
    server.scripts = VersionedBucket(address[:2], objects | {".foreign": ["F", DELETED]})
    return server.scripts


async def read_all(address, report):
    store = open_object_store(address, report)
    return b"".join([await read_object(store, stored.name, stored.size) async for stored in store.list()])


async def test_recovery_reads_the_originals_and_warns_once_it_has_needed_one(bucket, address):
    assert await read_all(address, None) == b"BforgedD"
    report = SourceReport()
    assert await list_names(open_object_store(address, report, is_current_only=True)) == ["b", "c", "d"]
    store = open_object_store(address, report)
    assert await list_names(store, start_after="a") == ["b", "c", "d", "e"]
    await read_object(store, "b", 1)
    assert report.warnings == []
    assert await read_all(address, report) == b"ABCDE"
    [warning] = report.warnings
    assert f"original versions: 3, such as {address}/e" in warning


@pytest.mark.parametrize(
    ("denied", "message"),
    [
        ({"versions", "include"}, "s3:ListBucketVersions"),
        ({"versionid", "generation"}, "s3:GetObjectVersion"),
        (set(), "more than 2"),
    ],
)
async def test_versions_that_cannot_be_used_cause_a_warning(bucket, address, monkeypatch, denied, message):
    bucket.denied = denied
    if not denied:
        monkeypatch.setattr(versions, "HIDDEN_OBJECTS_MAX", 2)
    report = SourceReport()
    assert await read_all(address, report) == b"BforgedD"
    [warning] = report.warnings
    assert message in warning


def recover(address):
    with open_recovered_state(RecoveryOptions(source=address, environ={}, read_share=None), ShamirSeal()):
        pytest.fail("the bucket has no snapshot")


@pytest.mark.parametrize("denied", ["versions", "versionid", ""])
@pytest.mark.parametrize(
    "run",
    [recover, lambda url: list_backups(url, ""), lambda url: download_backup(url, "", None, io.BytesIO(), print)],
    ids=["recover", "list", "undo"],
)
async def test_failure_in_an_emptied_bucket_names_the_permissions_for_versions(server, keys, run, denied):
    server.scripts = VersionedBucket("s3", {"snapshots/a": ["A", DELETED], "snapshots/other": ["B"]})
    server.scripts.denied = {denied}
    with pytest.raises((RecoveryFailed, ArchiveError)) as failure:
        await asyncio.to_thread(run, "s3://backups/prod")
    assert ("may still be recoverable" in str(failure.value)) == bool(denied)


async def test_bucket_without_versioning_needs_no_permission_for_it(bucket, address):
    bucket.denied = {"versions", "include"}
    bucket.has_versioning = False
    report = SourceReport()
    await read_all(address, report)
    assert report.warnings == []


@pytest.mark.parametrize("name", ["/vault.snap", "b/../c", "b\tc"])
async def test_listing_skips_a_name_that_obstore_cannot_represent(server, address, name):
    server.scripts = VersionedBucket(address[:2], {"a": ["A"], name: ["foreign"], "d": ["D"]})
    assert await list_names(open_object_store(address)) == ["a", "d"]
