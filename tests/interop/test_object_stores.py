"""The object stores against SeaweedFS, Azurite and a fake of Google Cloud Storage."""

import pytest
from support.fakes.gcp.storage import running_gcs
from support.servers.buckets.azurite import running_azurite
from support.servers.buckets.seaweedfs import running_s3
from support.suites.object_store_suite import ObjectStoreSuite

from strongroom_node.backup.object_stores.address import open_object_store

pytestmark = [pytest.mark.interop, pytest.mark.slow]

SERVERS = {"s3": running_s3, "az": running_azurite, "gs": running_gcs}


@pytest.fixture(scope="module", params=SERVERS)
def service(request):
    with SERVERS[request.param]() as server:
        yield request.param, server


class TestCloudObjectStore(ObjectStoreSuite):
    @pytest.fixture
    def store(self, service, monkeypatch):
        scheme, server = service
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        return open_object_store(f"{scheme}://{server.create_bucket()}/some/prefix/")

    @pytest.mark.parametrize("has_versions", [False, True])
    async def test_service_accepts_our_own_listing(self, store, has_versions):
        for name in ("a/1", "a/2", "a/3", "ab"):
            await store.create(name, b"xy")
        entries = store._reader.iter_entries("a/", "a/1", is_recursive=True, has_versions=has_versions)
        assert [(name, each.size, each.is_current) async for name, each in entries] == [
            ("a/2", 2, True),
            ("a/3", 2, True),
        ]
