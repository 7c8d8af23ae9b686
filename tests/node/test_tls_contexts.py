"""What each outgoing connection verifies of its server, and which CAs it trusts."""

import re
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest
import trustme

import strongroom_client
import strongroom_node
from strongroom_client.settings import Settings as ClientSettings
from strongroom_client.transports.tls import create_tls_context
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.plugins.tls import build_client_context
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.registration.agent import create_consul_agent
from strongroom_node.sdk import web
from strongroom_node.sdk.ldap.settings import Settings as LDAPSettings
from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit.settings import read_settings

FULL = (ssl.CERT_REQUIRED, True)
CHAIN = (ssl.CERT_REQUIRED, False)
NONE = (ssl.CERT_NONE, False)


def client(**settings):
    return create_tls_context(ClientSettings(**settings))


def seal(**settings):
    required = {"address": "https://vault.example", "mount_path": "transit", "key_name": "k"}
    return read_settings(SealStanza("transit", required | settings)).tls


def consul(**settings):
    return create_consul_agent({"address": "https://consul.example", **settings}, {}).tls


def database(mode, pem=""):
    return build_client_context(mode, TLSFiles(ca_certificates=pem))


CASES = {
    "client": (lambda ca: client(), FULL, "system"),
    "client, CA file": (lambda ca: client(ca_cert=ca.file), FULL, "own"),
    "client, CA text": (lambda ca: client(ca_cert_pem=ca.pem), FULL, "own"),
    "client, CA directory": (lambda ca: client(ca_path=ca.directory), FULL, "own"),
    "client, skip": (lambda ca: client(ca_cert="/missing", skip_verify=True), NONE, None),
    "web": (lambda ca: web.create_tls_context(""), FULL, "system"),
    "web, CA": (lambda ca: web.create_tls_context(ca.pem), FULL, "own"),
    "consul": (lambda ca: consul(), FULL, "system"),
    "consul, CA": (lambda ca: consul(tls_ca_file=ca.file), FULL, "own"),
    "consul, skip": (lambda ca: consul(tls_skip_verify=True), NONE, None),
    "ldap": (lambda ca: LDAPSettings().tls(), FULL, "system"),
    "ldap, CA": (lambda ca: LDAPSettings(certificate=ca.pem).tls(), FULL, "own"),
    "ldap, insecure": (lambda ca: LDAPSettings(certificate=ca.pem, insecure_tls=True).tls(), NONE, None),
    "join": (lambda ca: JoinTarget().create_tls_context(), FULL, "system"),
    "join, CA": (lambda ca: JoinTarget(ca_certificate=ca.pem).create_tls_context(), FULL, "own"),
    "seal": (lambda ca: seal(), FULL, "system"),
    "seal, CA": (lambda ca: seal(tls_ca_cert=ca.file), FULL, "own"),
    "seal, skip": (lambda ca: seal(tls_ca_cert="/missing", tls_skip_verify="true"), NONE, None),
    "database, prefer": (lambda ca: database("prefer"), NONE, None),
    "database, require": (lambda ca: database("require"), NONE, None),
    "database, require, CA": (lambda ca: database("require", ca.pem), CHAIN, "own"),
    "database, verify-ca": (lambda ca: database("verify-ca"), CHAIN, "system"),
    "database, verify-ca, CA": (lambda ca: database("verify-ca", ca.pem), CHAIN, "own"),
    "database, verify-full": (lambda ca: database("verify-full"), FULL, "system"),
    "database, verify-full, CA": (lambda ca: database("verify-full", ca.pem), FULL, "own"),
}


@pytest.fixture(scope="module")
def cas(tmp_path_factory):
    created = {}
    for name in ("system", "own"):
        directory = tmp_path_factory.mktemp(name)
        pem = trustme.CA().cert_pem.bytes().decode()
        (directory / "ca.pem").write_text(pem)
        created[name] = SimpleNamespace(pem=pem, file=str(directory / "ca.pem"), directory=str(directory))
    return created


@pytest.mark.parametrize("case", CASES)
def test_each_client_context_has_the_expected_verification_mode_and_trusted_cas(case, cas, monkeypatch):
    create, verification, trusted = CASES[case]
    monkeypatch.setenv("SSL_CERT_FILE", cas["system"].file)
    context = create(cas["own"])
    assert (context.verify_mode, context.check_hostname) == verification
    if trusted:
        assert context.get_ca_certs(binary_form=True) == [ssl.PEM_cert_to_DER_cert(cas[trusted].pem)]
    if not case.startswith("database"):
        assert context.minimum_version == ssl.TLSVersion.TLSv1_2


def test_ldap_context_uses_the_configured_tls_versions():
    assert (
        LDAPSettings(tls_min_version="tls13", tls_max_version="tls13").tls().minimum_version == ssl.TLSVersion.TLSv1_3
    )
    assert LDAPSettings(tls_max_version="tls12").tls().maximum_version == ssl.TLSVersion.TLSv1_2


@pytest.mark.integration
def test_only_common_tls_and_acme_validation_create_tls_client_contexts():
    creators = {
        path.relative_to(root).as_posix()
        for root in (Path(strongroom_client.__file__).parent, Path(strongroom_node.__file__).parent)
        for path in root.rglob("*.py")
        if re.search(r"PROTOCOL_TLS_CLIENT|create_default_context\(", path.read_text())
    }
    assert creators == {"common/tls.py", "engines/pki/acme/challenges.py"}
