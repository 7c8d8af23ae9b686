"""Vault and Strongroom accept the same client certificates over TLS, and reject the others with Vault's message."""

import http.client
import json
import ssl
import time
from contextlib import closing

import hvac
import pytest
import trustme
from support.servers.conda import find_program
from support.servers.real_services import wait_until
from support.servers.server import BINARY, free_port, running_production
from support.suites.differential.client_chains import KEY_TYPES, build_login_cases

from strongroom_node.sdk.crypto.certificates import load_certificate

pytestmark = [pytest.mark.interop, pytest.mark.slow]


def log_in(port, server_ca, client):
    """Return the errors of a login, or "" if it succeeds."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server_ca.configure_trust(context)
    load_certificate(context, "".join(map(ssl.DER_cert_to_PEM_cert, client.chain)), client.key_pem)
    with closing(http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)) as connection:
        connection.request("POST", "/v1/auth/cert/login", "{}")
        return " ".join(json.load(connection.getresponse()).get("errors", ()))


@pytest.mark.parametrize("product", ["vault", "strongroom"])
def test_each_login_has_the_recorded_result(product, tmp_path):
    server_ca, port, pem = trustme.CA(), free_port(), tmp_path / "server.pem"
    server_ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
    listener = f'listener "tcp" {{\naddress = "127.0.0.1:{port}"\ntls_cert_file = "{pem}"\ntls_key_file = "{pem}"\n}}'
    listener += "\ndisable_mlock = true"
    binary = find_program("vault", "vault") if product == "vault" else BINARY
    differences = []
    with running_production(tmp_path, listener, binary) as server:
        admin = hvac.Client(server.address)
        with closing(admin.adapter):
            keys = admin.sys.initialize(1, 1)
            admin.token = keys["root_token"]
            admin.sys.submit_unseal_key(keys["keys"][0])
            wait_until(lambda: admin.sys.read_health_status().status_code == 200)
            admin.sys.enable_auth_method("cert")
            for key_type in KEY_TYPES:
                for name, case in build_login_cases(key_type, time.time()).items():
                    admin.write("auth/cert/certs/web", certificate=case.trusted.pem, allowed_common_names="ann*")
                    error = log_in(port, server_ca, case.client)
                    if case.error not in error or bool(error) != bool(case.error):
                        differences.append(f"{key_type}, {name}: {error}")
    assert not differences, "\n".join(differences)
