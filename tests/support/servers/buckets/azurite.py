"""Microsoft's emulator of Azure Blob Storage on loopback. It is installed from npm on first use."""

import base64
import email.utils
import hashlib
import hmac
import secrets
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.servers.debian import CACHE
from support.servers.real_services import running_program
from support.servers.server import free_port

AZURITE_VERSION = "3.38.0"
AZURE_ACCOUNT = "devstoreaccount1"
AZURE_KEY = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="
"""The published key of Azurite's default account."""


@dataclass(frozen=True, slots=True)
class Azurite:
    address: str

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which `open_object_store` and `operator recover` reach the emulator."""
        connection = f"AccountName={AZURE_ACCOUNT};AccountKey={AZURE_KEY};BlobEndpoint={self.address}"
        return {"AZURE_STORAGE_CONNECTION_STRING": connection}

    def build_fields(self, bucket: str) -> dict[str, Any]:
        """Return the storage fields of a snapshot schedule."""
        return {
            "storage_type": "azure-blob",
            "azure_container_name": bucket,
            "azure_account_name": AZURE_ACCOUNT,
            "azure_account_key": AZURE_KEY,
            "azure_endpoint": self.address,
        }

    def create_bucket(self) -> str:
        """Create a container with a Shared Key signature, and return its name."""
        name = f"bucket-{secrets.token_hex(4)}"
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [f"{header}:{value}" for header, value in headers.items()]
        resource = f"/{AZURE_ACCOUNT}/{AZURE_ACCOUNT}/{name}\nrestype:container"
        signed = "\n".join(["PUT", *[""] * 11, *lines, resource]).encode()
        signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), signed, hashlib.sha256)).decode()
        headers["Authorization"] = f"SharedKey {AZURE_ACCOUNT}:{signature}"
        request = urllib.request.Request(f"{self.address}/{name}?restype=container", headers=headers, method="PUT")
        with urllib.request.urlopen(request, timeout=60):
            return name


@contextmanager
def running_azurite() -> Iterator[Azurite]:
    prefix = CACHE / "buckets" / f"azurite-{AZURITE_VERSION}"
    program = prefix / "node_modules/.bin/azurite-blob"
    if not program.exists():
        subprocess.run(["npm", "install", "--silent", "--prefix", prefix, f"azurite@{AZURITE_VERSION}"], check=True)
    port = free_port()
    server = Azurite(f"http://127.0.0.1:{port}/{AZURE_ACCOUNT}")
    options = ["--blobHost", "127.0.0.1", "--blobPort", str(port), "--disableTelemetry", "--silent"]
    with (
        tempfile.TemporaryDirectory(prefix="azurite-") as home,
        running_program([program, *options], Path(home), server.create_bucket),
    ):
        yield server
