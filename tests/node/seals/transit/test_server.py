"""Whole server processes with a transit seal, beside another server that comes and goes."""

import pytest
from support.harness.operator import Operator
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


def stanza(transit_server, key, token, *, disabled=False):
    return STANZA.format(address=transit_server.address, key=key, token=token, disabled=str(disabled).lower())


def test_a_server_outlives_the_absence_of_its_key_service(tmp_path, own_server):
    token = own_server.make_token("unseal", period="1h")
    seal = stanza(own_server, "unseal", token)
    with running_production(tmp_path, seal) as server:
        operator = Operator(server)
        made = operator.init("-recovery-shares=1", "-recovery-threshold=1")
        assert len(made["recovery_keys_b64"]) == 1
        operator.run("secrets", "enable", "-path=kept", "-version=2", "kv")
        operator.run("kv", "put", "-mount=kept", "a", "x=1")
        own_server.rotate("unseal")
        own_server.stop()  # an open server does not need it
        operator.run("kv", "put", "-mount=kept", "a", "x=2")
    root = made["root_token"]

    with running_production(tmp_path, seal) as server:  # the API answers although nothing can open
        operator = Operator(server, root)
        operator.wait_until(lambda: "seal_unavailable" in operator.status())
        status = operator.status()
        assert (status["sealed"], status["type"]) == (True, "transit")
        assert status["seal_unavailable"]["reason"] == "cannot connect: connection refused"
        assert operator.table("status", status=2)["Seal Unavailable"] == "cannot connect: connection refused"
        assert "Vault is sealed" in operator.run("kv", "get", "-mount=kept", "a", status=2)
        own_server.start()
        operator.wait_until_open()
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "2"
        assert "seal_unavailable" not in operator.status()
        assert "==> Vault server started!" in server.log
        operator.wait_until(lambda: "stored keys wrapped with the current seal key" in server.log)
        assert "seal.unreachable.time" in operator.run("read", "-format=json", "sys/metrics")
        assert token not in server.log

    own_server.request("POST", "transit/keys/unseal/config", {"min_decryption_version": 2})
    with running_production(tmp_path, seal) as server:
        Operator(server, root).wait_until_open()


def test_what_can_never_work_ends_the_start_with_a_message(tmp_path, transit_server, transit_key):
    with running_production(
        tmp_path, stanza(transit_server, transit_key, transit_server.make_token(transit_key))
    ) as server:
        Operator(server).init("-recovery-shares=1", "-recovery-threshold=1")
    transit_server.make_key("other")
    other = stanza(transit_server, "other", transit_server.make_token("other"))
    for seal, reason in (
        (other, 'seal "transit" does not open this store: the server returned 400'),
        ("", 'this store is sealed with "transit" but the configured seal is "shamir"'),
    ):
        assert f"error starting the server: {reason}" in end_of_start(tmp_path, seal)


def end_of_start(folder, seal):
    """The log of a server that ends by itself. It may have answered before: listeners come first."""
    try:
        with running_production(folder, seal) as server:
            assert server.process.wait(START_SECONDS_MAX) == 1
            return server.log
    except ServerDidNotStart as error:
        return str(error)


def test_a_store_moves_to_a_key_service_and_back(tmp_path, transit_server, transit_key):
    token = transit_server.make_token(transit_key, period="1h")
    with running_production(tmp_path) as server:
        operator = Operator(server)
        made = operator.init("-key-shares=3", "-key-threshold=2")
        first, second, third = made["unseal_keys_b64"]
        for share in (first, second):
            operator.run("operator", "unseal", share)
        operator.run("secrets", "enable", "-path=kept", "-version=2", "kv")
        operator.run("kv", "put", "-mount=kept", "a", "x=1")
    root = made["root_token"]

    with running_production(tmp_path, stanza(transit_server, transit_key, token)) as server:
        operator = Operator(server, root)
        assert operator.table("status", status=2)["Seal Migration in Progress"] == "true"
        told = operator.run("operator", "unseal", first, status=2)
        assert "migrate option not provided and seal migration is pending" in told
        assert operator.table("operator", "unseal", "-migrate", first)["Unseal Recovery Progress"] == "1/2"
        opened = operator.table("operator", "unseal", "-migrate", third)
        assert (opened["Seal Type"], opened["Recovery Seal Type"]) == ("transit", "shamir")
        assert "Seal Migration in Progress" not in opened
        assert operator.run("kv", "get", "-field=x", "-mount=kept", "a") == "1"

    with running_production(tmp_path, stanza(transit_server, transit_key, token)) as server:  # nothing is typed
        operator = Operator(server, root)
        operator.wait_until_open()
        operator.run("kv", "put", "-mount=kept", "a", "x=2")
        nonce = operator.table("operator", "generate-root", "-init")["Nonce"]
        for share in (first, second):  # what were unseal keys are recovery keys
            told = operator.run("operator", "generate-root", f"-nonce={nonce}", share)
        assert "Encoded Token" in told

    with running_production(tmp_path, stanza(transit_server, transit_key, token, disabled=True)) as server:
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
