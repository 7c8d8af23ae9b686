"""The server is started with the configuration of a stopped Vault, as if only the binary had been replaced."""

import subprocess
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest
from support.servers.server import BINARY
from support.takeover.servers import Source

pytestmark = [pytest.mark.interop, pytest.mark.slow]


@pytest.mark.parametrize("kind", ["raft", "file", "postgresql", "mysql"])
def test_server_rejects_the_storage_of_vault_until_it_is_taken_over(kind, tmp_path, request):
    storage = f'storage "file" {{ path = "{tmp_path}/files" }}' if kind == "file" else ""
    if kind == "mysql":
        mariadb = request.getfixturevalue("mariadb")
        url = urlsplit(mariadb.url)
        login = f'username = "{url.username}"\npassword = "{url.password}"\nplaintext_connection_allowed = "true"'
        storage = f'storage "mysql" {{\naddress = "{mariadb.address}"\ntable = "in_place"\n{login}\n}}'
    with ExitStack() as stack:
        source = Source("vault_postgresql" if kind == "postgresql" else "vault_other", tmp_path, stack, storage=storage)
        source.post("sys/mounts/kv", type="kv")
        source.freeze()
        source.environment["STATE_DIRECTORY"] = str(tmp_path / "state")
        command = [BINARY, "server", f"-config={tmp_path}/old.hcl"]
        for _ in range(2):  # the first attempt leaves empty tables
            result = subprocess.run(
                command, capture_output=True, text=True, env=source.environment, timeout=120, check=False
            )
            assert (result.returncode, "strongroom operator takeover" in result.stderr) == (1, True), result.stderr
        if kind in {"postgresql", "mysql"}:
            assert "kv/" in source.take_over(source.storage).get("sys/mounts")
