"""An intermediate CA can be the only trusted CA of an outgoing connection, as in Vault."""

import time
from contextlib import ExitStack
from ipaddress import ip_address

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from pymongo import AsyncMongoClient
from support.samples.certificates import (
    ROOT,
    SERVER,
    SIBLING,
    TRUSTED,
    TRUSTED_PEM,
    SampleCA,
    is_server_trusted,
    issue_with_root,
)

from strongroom_client.settings import Settings
from strongroom_client.transports import tls as client_tls
from strongroom_cluster.mysql.address import load_tls_context
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_node.engines.database.plugins.mongodb_session import _build_tls_options
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.plugins.postgresql import _build_ssl_argument
from strongroom_node.sdk import web


def load_mongodb_context(_file):
    with ExitStack() as files:
        options = _build_tls_options("verify-full", TLSFiles(TRUSTED_PEM), files)
        return AsyncMongoClient("127.0.0.1", connect=False, **options).options.pool_options._ssl_context


def load_postgresql_context(query):
    return parse_connection_url(f"postgres://127.0.0.1/app?{query}", {}).tls.load_context()


CONTEXT_LOADERS = {
    "client": lambda file: client_tls.create_tls_context(Settings(ca_cert=file)),
    "client-system": lambda _file: client_tls.create_tls_context(Settings()),
    "web": lambda _file: web.create_tls_context(TRUSTED_PEM),
    "postgresql-plugin": lambda _file: _build_ssl_argument("verify-full", TLSFiles(TRUSTED_PEM)),
    "mongodb-plugin": load_mongodb_context,
    "mysql-storage": load_tls_context,
    "postgresql-storage": lambda file: load_postgresql_context(f"sslmode=verify-full&sslrootcert={file}"),
    "postgresql-storage-require": lambda file: load_postgresql_context(f"sslmode=require&sslrootcert={file}"),
    "postgresql-storage-system": lambda _file: load_postgresql_context("sslrootcert=system"),
}


@pytest.mark.parametrize("name", CONTEXT_LOADERS)
def test_intermediate_ca_admits_its_servers_and_none_of_its_sibling_or_root(name, tmp_path, monkeypatch):
    file = tmp_path / "ca.pem"
    file.write_text(TRUSTED_PEM)
    monkeypatch.setenv("HOME", str(tmp_path))
    if name.endswith("system"):
        monkeypatch.setenv("SSL_CERT_FILE", str(file))
    context = CONTEXT_LOADERS[name](str(file))
    assert is_server_trusted(context, TRUSTED.issue_cert("127.0.0.1"))
    assert is_server_trusted(context, issue_with_root(TRUSTED))
    assert is_server_trusted(context, issue_with_root(TRUSTED, "other.test")) == name.endswith("require")
    assert not is_server_trusted(context, issue_with_root(SIBLING))
    assert not is_server_trusted(context, ROOT.issue_cert("127.0.0.1"))


def test_postgresql_storage_reads_its_ca_file_again_for_each_connection(tmp_path):
    TRUSTED.cert_pem.write_to_path(tmp_path / "ca.pem")
    tls = parse_connection_url(f"host=127.0.0.1 sslmode=verify-ca sslrootcert={tmp_path}/ca.pem", {}).tls
    assert is_server_trusted(tls.load_context(), issue_with_root(TRUSTED))
    SIBLING.cert_pem.write_to_path(tmp_path / "ca.pem")
    assert not is_server_trusted(tls.load_context(), issue_with_root(TRUSTED))


@pytest.mark.parametrize("revoked", ["", "server", "intermediate"])
def test_postgresql_storage_checks_the_crls_of_the_whole_chain(tmp_path, revoked):
    root = SampleCA(now=time.time())
    intermediate = SampleCA("Intermediate", root, now=time.time())
    server = intermediate.issue(names=[x509.IPAddress(ip_address("127.0.0.1"))], usages=[SERVER])
    crls = [
        root.revoke(*[intermediate] if revoked == "intermediate" else []),
        intermediate.revoke(*[server] if revoked == "server" else []),
    ]
    (tmp_path / "ca").write_text(intermediate.pem + root.pem)
    (tmp_path / "crl").write_bytes(b"".join(x509.load_der_x509_crl(crl).public_bytes(Encoding.PEM) for crl in crls))
    context = load_postgresql_context(f"sslmode=verify-full&sslrootcert={tmp_path}/ca&sslcrl={tmp_path}/crl")
    certificate = trustme.LeafCert(server.key_pem.encode(), server.pem.encode(), [])
    assert is_server_trusted(context, certificate) == (not revoked)


def test_postgresql_storage_does_not_skip_a_default_crl_that_it_cannot_reach(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".postgresql").mkdir()
    (tmp_path / ".postgresql/root.crt").write_text(TRUSTED_PEM)
    (tmp_path / ".postgresql/root.crl").symlink_to("root.crl")
    with pytest.raises(OSError, match=r"root\.crl"):
        load_postgresql_context("sslmode=require")
