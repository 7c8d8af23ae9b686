"""A real S3 server on loopback, with HTTP and HTTPS: SeaweedFS."""

import json
import secrets
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import botocore.config
import botocore.exceptions
import botocore.session
import trustme
from support.servers.conda import find_program
from support.servers.real_services import running_program
from support.servers.server import free_port

REGION = "us-east-1"
ACCESS_KEY = "backup"
READER_ACCESS_KEY = "reader"
"""May list and read, with the same secret key."""
SECRET_KEY = "seaweed-secret-key"


@dataclass(frozen=True, slots=True)
class S3Server:
    """The server's addresses. A client of `tls_address` needs `AWS_CA_BUNDLE` set to `ca_file`."""

    address: str
    tls_address: str
    ca_file: Path

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which `open_object_store` and `operator recover` reach the server over TLS."""
        return {
            "AWS_ENDPOINT_URL": self.tls_address,
            "AWS_CA_BUNDLE": str(self.ca_file),
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        }

    def build_fields(self, bucket: str, *, has_tls: bool = False) -> dict[str, Any]:
        """Return the storage fields of a snapshot schedule."""
        return {
            "storage_type": "aws-s3",
            "aws_s3_bucket": bucket,
            "aws_s3_region": REGION,
            "aws_s3_endpoint": self.tls_address if has_tls else self.address,
            "aws_access_key_id": ACCESS_KEY,
            "aws_secret_access_key": SECRET_KEY,
        }

    def call(self, operation: str, **parameters: Any) -> dict[str, Any]:
        """Call the API with AWS' own SDK."""
        client = botocore.session.get_session().create_client(
            "s3",
            REGION,
            endpoint_url=self.address,
            aws_access_key_id=ACCESS_KEY,
            aws_secret_access_key=SECRET_KEY,
            config=botocore.config.Config(proxies={}, retries={"max_attempts": 0}),
        )
        with closing(client):
            return getattr(client, operation)(**parameters)

    def create_bucket(self, **parameters: Any) -> str:
        """Create a bucket and return its name."""
        name = f"bucket-{secrets.token_hex(4)}"
        self.call("create_bucket", Bucket=name, **parameters)
        return name


@contextmanager
def running_s3() -> Iterator[S3Server]:
    with tempfile.TemporaryDirectory(prefix="seaweedfs-") as directory:
        home = Path(directory)
        ca = trustme.CA()
        ca.cert_pem.write_to_path(home / "ca.pem")
        ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(home / "tls.pem")
        identities = [
            {"name": key, "credentials": [{"accessKey": key, "secretKey": SECRET_KEY}], "actions": actions}
            for key, actions in ((ACCESS_KEY, ["Admin"]), (READER_ACCESS_KEY, ["Read", "List"]))
        ]
        (home / "s3.json").write_text(json.dumps({"identities": identities}))
        (home / "master.toml").write_text("[master.volume_growth]\ncopy_1 = 1\n")  # the default is 7 for each bucket
        services = ("master", "volume", "filer", "s3")
        ports = {f"{service}.port{kind}": free_port() for service in services for kind in ("", ".grpc")}
        options = ports | {
            "ip": "127.0.0.1",
            "dir": home,
            "master.peers": "none",
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 1024,
            "volume.max": 1000,
            "volume.minFreeSpace": "16MiB",
            "volume.preStopSeconds": 0,
            "s3": "true",
            "s3.config": home / "s3.json",
            "s3.port.https": free_port(),
            "s3.port.iceberg": 0,
            "s3.cert.file": home / "tls.pem",
            "s3.key.file": home / "tls.pem",
            "s3.localSocket": home / "s3.sock",
            "filer.localSocket": home / "filer.sock",
        }
        addresses = (f"http://127.0.0.1:{options['s3.port']}", f"https://127.0.0.1:{options['s3.port.https']}")
        server = S3Server(*addresses, home / "ca.pem")
        command = [
            find_program("seaweedfs", "weed"),
            "server",
            *(f"-{name}={value}" for name, value in options.items()),
        ]
        with running_program(command, home, lambda: _accepts_writes(server)) as process:
            try:
                yield server
            finally:
                process.kill()  # a graceful shutdown takes seconds


def _accepts_writes(server: S3Server) -> bool:
    """Write to two buckets. The second write takes over ten seconds, after which a client would have retried it."""
    try:
        for _ in range(2):
            server.call("put_object", Bucket=server.create_bucket(), Key="ready", Body=bytes(4096))
    except botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError:
        return False
    return True
