"""Vault's own `namespace` commands against Strongroom."""

import json
import subprocess

import pytest
from support.servers.conda import find_program
from support.servers.server import clean_environment, running_dev

pytestmark = pytest.mark.interop


def test_the_vault_cli_manages_namespaces(tmp_path):
    with running_dev() as server:
        environment = clean_environment(tmp_path, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})

        def run(command: str, status: int = 0) -> str:
            words = [find_program("vault", "vault"), *command.split()]
            done = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=60, check=False)
            assert done.returncode == status, done.stdout + done.stderr
            return done.stdout + done.stderr

        run("namespace create -custom-metadata=old=1 -custom-metadata=kept=2 a")
        run("namespace patch -custom-metadata=new=3 -remove-custom-metadata=old a")
        assert json.loads(run("namespace lookup -format=json a"))["data"]["custom_metadata"] == {
            "kept": "2",
            "new": "3",
        }
        assert json.loads(run("namespace create -format=json -namespace=a c"))["data"]["path"] == "a/c/"
        assert json.loads(run("namespace list -format=json -namespace=a")) == ["c/"]
        run("secrets enable -namespace=a/c kv-v2")
        run("kv put -namespace=a/c kv-v2/x password=s3cret")
        key = json.loads(run("namespace lock -format=json a"))["data"]["unlock_key"]
        environment["VAULT_MAX_RETRIES"] = "0"
        assert "locked" in run("kv get -namespace=a/c kv-v2/x", 2)
        run(f"namespace unlock -unlock-key={key} a")
        run("namespace lock a")
        run("namespace unlock a")  # with sudo
        assert run("kv get -namespace=a -field=password c/kv-v2/x") == "s3cret"
        assert "child namespaces" in run("namespace delete a", 2)
        run("namespace delete -namespace=a c")
