"""Vault's own CLI initializes a server with an auto-unseal seal by the usual commands for the Shamir seal."""

import re
import subprocess

import pytest
from support.harness.clusters.cluster import STATIC_SEAL
from support.servers.conda import find_program
from support.servers.server import clean_environment, running_production

pytestmark = pytest.mark.interop


def test_vault_cli_initializes_with_key_shares_and_unseals_a_server_with_auto_unseal(tmp_path):
    with running_production(tmp_path, STATIC_SEAL.format(key="11" * 32)) as server:

        def vault(*arguments, token=""):
            variables = {"VAULT_ADDR": server.address, "VAULT_TOKEN": token, "CHECKPOINT_DISABLE": "1"}
            command = [find_program("vault", "vault"), *arguments]
            return subprocess.check_output(command, env=clean_environment(tmp_path, variables), text=True, timeout=120)

        output = vault("operator", "init", "-key-shares=5", "-key-threshold=3")
        keys = re.findall(r"^Recovery Key \d: (\S+)$", output, re.MULTILINE)
        (token,) = re.findall(r"^Initial Root Token: (\S+)$", output, re.MULTILINE)
        assert len(keys) == 5
        for key in keys[:3]:
            assert re.search(r"^Sealed +false$", vault("operator", "unseal", key), re.MULTILINE)
        assert "[root]" in vault("token", "lookup", token=token)
