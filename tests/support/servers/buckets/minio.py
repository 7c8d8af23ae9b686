"""A real MinIO on loopback, which serves both S3 and STS, for the tests marked `interop`."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.conda import find_program
from support.servers.real_services import request_json, running_program
from support.servers.server import create_offline_environment, free_port

ACCESS_KEY = "minio-root"
SECRET_KEY = "minio-root-secret"


@contextmanager
def running_minio() -> Iterator[str]:
    """Run a server, and yield its address. It accepts any role's ARN, and gives the session its root's permissions."""
    with tempfile.TemporaryDirectory(prefix="minio-") as folder, create_offline_environment() as offline:
        authority = f"127.0.0.1:{free_port()}"
        variables = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, **offline}
        variables |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        command = ["env", *map("=".join, variables.items()), find_program("minio", "minio"), "server", "data"]
        with running_program(
            [*command, "--address", authority],
            Path(folder),
            lambda: request_json("GET", f"http://{authority}/minio/health/cluster")[0] == 200,
        ):
            yield f"http://{authority}"
