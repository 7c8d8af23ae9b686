import asyncio
import os

import pytest
from support.fakes.scripted_http import ScriptedServer

from strongroom_node.backup.object_stores import retries

ENDPOINT_VARIABLES = (
    "AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL", "AZURE_STORAGE_ENDPOINT",
    "STORAGE_EMULATOR_HOST",
)  # fmt: skip


class SkippingClock:
    now = 0.0

    def monotonic(self):
        return self.now

    def random(self):
        return 0.0

    async def sleep(self, seconds):
        self.now += seconds
        await asyncio.sleep(0)


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(retries, "_CLOCK", SkippingClock())
    return retries._CLOCK


@pytest.fixture
async def server(monkeypatch, tmp_path, clock):
    """Serve the buckets, STS and the metadata services. As the proxy, it also gets any request for another host."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_STORAGE", "IDENTITY_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    async with ScriptedServer() as server:
        for name in ENDPOINT_VARIABLES:
            monkeypatch.setenv(name, f"{server.address}/v1")
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"{server.address}/v1/sts/")
        monkeypatch.setenv("AZURE_MSI_ENDPOINT", f"{server.address}/v1/identity")
        for name in ("HTTP_PROXY", "HTTPS_PROXY"):
            monkeypatch.setenv(name, server.address)
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        yield server


@pytest.fixture
def keys(server, monkeypatch):
    """Put the keys of S3 and Azure in the environment."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AZURE_STORAGE_KEY"):
        monkeypatch.setenv(name, "a2V5")
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT", "shop")


@pytest.fixture(params=["s3", "az", "gs"])
def address(request, keys):
    return f"{request.param}://backups/prod"
