"""Listeners and the cluster port negotiate X25519MLKEM768 where OpenSSL has it, and `operator diagnose` says so.

Elsewhere the same handshakes select OpenSSL's first group.
"""

import os
import re
import ssl
import struct
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
import trustme
from support.harness.edge import edge

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context
from strongroom_node.http.settings import TLSSettings
from strongroom_node.server.diagnosis import key_exchange
from strongroom_node.server.diagnosis.key_exchange import X25519MLKEM768, build_client_hello, check_key_exchange

SECP256R1, KEY_SHARE = 0x17, 51
DEFAULT_GROUPS = key_exchange.list_default_groups()  # the machine's openssl.cnf may change them
BEST_GROUP = X25519MLKEM768 if X25519MLKEM768 in DEFAULT_GROUPS else DEFAULT_GROUPS[0]
ROOT = Path(__file__).parents[4]


def parse_selected_group(server_hello):
    """Return the group of a ServerHello's key share (RFC 8446, section 4.1.3)."""
    offset = 44 + server_hello[43] + 5
    while (header := struct.unpack_from("!HHH", server_hello, offset))[0] != KEY_SHARE:
        offset += 4 + header[1]
    return header[2]


async def negotiate_group(node, context):
    client = await node.connect()
    client.writer.write(build_client_hello(context))
    header = await client.reader.readexactly(5)
    return parse_selected_group(header + await client.reader.readexactly(int.from_bytes(header[3:])))


@pytest.mark.parametrize("options", [{}, {"cipher_suites": ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",)}])
async def test_listener_negotiates_the_strongest_key_exchange_group_before_and_after_a_reload(tmp_path, options):
    trustme.CA().issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(tmp_path / "tls.pem")
    ours, classical = (create_client_context(Verification.NONE, has_own_cas=True) for _ in range(2))
    classical.set_ecdh_curve("prime256v1")
    async with edge(tls=TLSSettings(tmp_path / "tls.pem", tmp_path / "tls.pem", **options)) as node:
        for _ in range(2):
            assert [await negotiate_group(node, context) for context in (ours, classical)] == [BEST_GROUP, SECP256R1]
            node.listener.reload_certificates()


def test_cluster_connections_negotiate_the_strongest_key_exchange_group():
    credentials = issue_node_certificate(generate_ca(), "n1")
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    incoming.write(build_client_hello(create_tls_context(credentials, is_server=False)))
    with suppress(ssl.SSLWantReadError):
        create_tls_context(credentials, is_server=True).wrap_bio(incoming, outgoing, server_side=True).do_handshake()
    assert parse_selected_group(outgoing.read()) == BEST_GROUP


@pytest.mark.integration
def test_only_the_listeners_option_restricts_the_tls_key_exchange_groups():
    files = [file for package in ROOT.glob("*/strongroom_*") for file in package.rglob("*.py")]
    restricting_files = [file for file in files if re.search(r"set_ecdh_curve|set_groups", file.read_text())]
    assert restricting_files == [ROOT / "node/strongroom_node/http/server/tls.py"]


def test_diagnosis_names_the_listeners_without_tls_1_3(monkeypatch):
    monkeypatch.setattr(key_exchange, "list_default_groups", lambda: [X25519MLKEM768])
    listeners = [
        SimpleNamespace(type="tcp", tls_disable=False, tls_max_version=version, address=f"{version}:8200")
        for version in ("tls12", "tls13")
    ]
    (finding,) = check_key_exchange(SimpleNamespace(listeners=listeners))
    assert (finding.status, "is available, except at tls12:8200, where" in finding.text) == ("info", True)


@pytest.mark.parametrize(("groups", "status"), [([X25519MLKEM768], "success"), ([], "info")])
def test_diagnosis_is_a_success_only_if_the_key_exchange_is_available(monkeypatch, groups, status):
    monkeypatch.setattr(key_exchange, "list_default_groups", lambda: groups)
    assert [finding.status for finding in check_key_exchange(SimpleNamespace(listeners=[]))] == [status]


@pytest.mark.integration
@pytest.mark.parametrize(("setting", "text"), [("", "is available"), ("Groups = X25519", "disables it")])
def test_diagnosis_reflects_the_version_and_configuration_of_openssl(tmp_path, setting, text):
    sections = f"openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nMinProtocol = TLSv1.2\n{setting}\n"
    (tmp_path / "openssl.cnf").write_text(sections)
    program = (
        f"import types; from {key_exchange.__name__} import check_key_exchange;"
        "print(*check_key_exchange(types.SimpleNamespace(listeners=[])))"
    )
    environment = {**os.environ, "OPENSSL_CONF": str(tmp_path / "openssl.cnf")}
    output = subprocess.check_output([sys.executable, "-c", program], env=environment, text=True)
    assert (text if ssl.OPENSSL_VERSION_INFO >= (3, 5) else "needs a Python with OpenSSL 3.5") in output
