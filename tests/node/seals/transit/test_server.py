"""Server processes with a transit seal, whose key service stops and restarts."""

import pytest
from support.harness.clients.operator import Operator
from support.servers.server import START_SECONDS_MAX, ServerDidNotStart, running_production
from support.servers.transit_server import BINARIES, running_transit_server

pytestmark = pytest.mark.integration

STANZA = """
seal "transit" {{
  address         = "{address}"
  token           = "{token}"
  mount_path      = "transit/"
  key_name        = "{key}"
  disable_renewal = "false"
  disabled        = "{disabled}"
}}
"""


@pytest.fixture(params=BINARIES)
def own_server(request):
    with running_transit_server(request.param) as transit_server:
        transit_server.make_key("unseal")
        yield transit_server


def format_stanza(transit_server, key, token, *, disabled=False):
    return STANZA.format(address=transit_server.address, key=key, token=token, disabled=str(disabled).lower())


def test_server_survives_an_outage_of_its_key_service(tmp_path, own_server):
    token = own_server.make_token("unseal", period="1h")
    seal = format_stanza(own_server, "unseal", token)
    with running_production(tmp_path, seal) as server:
        operator = Operator(server)
        initialized = operator.init("-recovery-shares=1", "-recovery-threshold=1")
        assert len(initialized["recovery_keys_b64"]) == 1
        operator.run("secrets", "enable", "-path=kept", "-version=2", "kv")
        operator.run("kv", "put", "-mount=kept", "a", "x=1")
        own_server.rotate("unseal")
        own_server.stop()  # an unsealed server does not need it
        operator.run("kv", "put", "-mount=kept", "a", "x=2")
    root = initialized["root_token"]

    with running_production(tmp_path, seal) as server:  # the API responds although the server cannot unseal
        operator = Operator(server, root)
        operator.wait_until(lambda: "seal_unavailable" in operator.status())
        status = operator.status()
        assert (status["sealed"], status["type"]) == (True, "transit")
        assert status["seal_unavailable"]["reason"] == "cannot connect: connection refused"
        assert operator.table("status", status=2)["Seal Unavailable"] == "cannot connect: connection refused"
        assert "Vault is sealed" in operator.run("kv", "get", "-mount=kept", "a", status=2)
        own_server.start()
        operator.wait_until_unsealed()
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "2"
        assert "seal_unavailable" not in operator.status()
        assert "==> Vault server started!" in server.log
        operator.wait_until(lambda: "stored keys wrapped with the current seal key" in server.log)
        assert "seal.unreachable.time" in operator.run("read", "-format=json", "sys/metrics")
        assert token not in server.log

    own_server.request("POST", "transit/keys/unseal/config", {"min_decryption_version": 2})
    with running_production(tmp_path, seal) as server:
        Operator(server, root).wait_until_unsealed()


def test_wrong_seal_aborts_the_start_with_a_message(tmp_path, transit_server, transit_key):
    with running_production(
        tmp_path, format_stanza(transit_server, transit_key, transit_server.make_token(transit_key))
    ) as server:
        Operator(server).init("-recovery-shares=1", "-recovery-threshold=1")
    transit_server.make_key("other")
    other = format_stanza(transit_server, "other", transit_server.make_token("other"))
    for seal, reason in (
        (other, 'seal "transit" cannot unseal this storage: the server returned 400'),
        ("", 'this store is sealed with "transit" but the configured seal is "shamir"'),
    ):
        assert f"error starting the server: {reason}" in read_failed_start_log(tmp_path, seal)


def read_failed_start_log(directory, seal):
    """Return the log of a server that exits during startup. It may respond first, because listeners start early."""
    try:
        with running_production(directory, seal) as server:
            assert server.process.wait(START_SECONDS_MAX) == 1
            return server.log
    except ServerDidNotStart as error:
        return str(error)


def test_seal_migrates_from_shamir_to_transit_and_back(tmp_path, transit_server, transit_key):
    token = transit_server.make_token(transit_key, period="1h")
    with running_production(tmp_path) as server:
        operator = Operator(server)
        initialized = operator.init("-key-shares=3", "-key-threshold=2")
        first, second, third = initialized["unseal_keys_b64"]
        for share in (first, second):
            operator.run("operator", "unseal", share)
        operator.run("secrets", "enable", "-path=kept", "-version=2", "kv")
        operator.run("kv", "put", "-mount=kept", "a", "x=1")
    root = initialized["root_token"]

    with running_production(tmp_path, format_stanza(transit_server, transit_key, token)) as server:
        operator = Operator(server, root)
        assert operator.table("status", status=2)["Seal Migration in Progress"] == "true"
        output = operator.run("operator", "unseal", first, status=2)
        assert "migrate option not provided and seal migration is pending" in output
        assert operator.table("operator", "unseal", "-migrate", first)["Unseal Recovery Progress"] == "1/2"
        status = operator.table("operator", "unseal", "-migrate", third)
        assert (status["Seal Type"], status["Recovery Seal Type"]) == ("transit", "shamir")
        assert "Seal Migration in Progress" not in status
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "1"

    with running_production(
        tmp_path, format_stanza(transit_server, transit_key, token)
    ) as server:  # unseals without key shares
        operator = Operator(server, root)
        operator.wait_until_unsealed()
        operator.run("kv", "put", "-mount=kept", "a", "x=2")
        nonce = operator.table("operator", "generate-root", "-init")["Nonce"]
        for share in (first, second):  # the former unseal keys are now recovery keys
            output = operator.run("operator", "generate-root", f"-nonce={nonce}", share)
        assert "Encoded Token" in output

    with running_production(tmp_path, format_stanza(transit_server, transit_key, token, disabled=True)) as server:
        operator = Operator(server, root)
        assert operator.status()["migration"] is True
        operator.run("operator", "unseal", "-migrate", second)
        operator.run("operator", "unseal", "-migrate", third)
        assert operator.status()["type"] == "shamir"

    with running_production(tmp_path) as server:
        operator = Operator(server, root)
        for share in (third, first):
            operator.run("operator", "unseal", share)
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "2"
        assert token not in server.log
