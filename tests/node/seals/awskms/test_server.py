"""A server process with an awskms seal, against moto's server."""

import re

import pytest
from support.harness.clients.operator import Operator
from support.servers.moto import REGION
from support.servers.server import running_production

STANZA = """
seal "awskms" {{
  region     = "{region}"
  endpoint   = "{address}"
  access_key = "AKIDEXAMPLE"
  secret_key = "secret-of-aws"
  kms_key_id = "{key}"
}}
"""


def format_stanza(moto, key):
    return STANZA.format(region=REGION, address=moto.address, key=key)


@pytest.mark.integration
def test_server_auto_unseals_after_a_restart_and_a_key_rotation(tmp_path, moto):
    moto.make_key("alias/server")
    seal = format_stanza(moto, "alias/server")
    with running_production(tmp_path, seal) as server:
        operator = Operator(server)
        output = operator.run("operator", "init", "-key-shares=5", "-key-threshold=3")
        keys = re.findall(r"^Recovery Key \d: (\S+)$", output, re.MULTILINE)
        (operator.token,) = re.findall(r"^Initial Root Token: (\S+)$", output, re.MULTILINE)
        assert len(keys) == 5
        assert "These are recovery keys" in " ".join(output.split())
        assert operator.table("operator", "unseal", keys[0])["Sealed"] == "false"
        operator.run("secrets", "enable", "-path=kept", "-version=2", "kv")
        operator.run("kv", "put", "-mount=kept", "a", "x=1")
        assert operator.table("status")["Seal Type"] == "awskms"

    moto.make_key("alias/server")  # point the alias at another key
    with running_production(tmp_path, seal) as server:
        operator = Operator(server, operator.token)
        operator.wait_until_unsealed()
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "1"
        operator.wait_until(lambda: "stored keys wrapped with the current seal key" in server.log)
        assert "secret-of-aws" not in server.log
