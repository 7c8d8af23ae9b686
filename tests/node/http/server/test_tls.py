"""Loading and reloading a listener's TLS certificates."""

import asyncio
import socket
import ssl
from contextlib import suppress

import pytest
import trustme
from support.harness.edge import edge, message
from support.samples.certificates import SIBLING, TRUSTED, TRUSTED_PEM, issue_with_root

from strongroom_node.http.server.tls import TLSInvalid, create_tls_context, reload_certificates
from strongroom_node.http.settings import TLSSettings

EC, RSA = trustme.KeyType.ECDSA, trustme.KeyType.RSA


@pytest.fixture(scope="module")
def ca():
    return trustme.CA()


def write_certificate(certificate, directory):
    certificate.cert_chain_pems[0].write_to_path(directory / "server.pem")
    certificate.private_key_pem.write_to_path(directory / "server.key")


def build_settings(directory, **options):
    return TLSSettings(directory / "server.pem", directory / "server.key", **options)


async def connect_and_probe(node, ca, *, name="localhost", ciphers=None, certificate=None):
    """Return the serial number of the server's certificate, and whether the client was served."""
    context = ssl.create_default_context()
    ca.configure_trust(context)
    if ciphers is not None:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(ciphers)
    if name is None:
        context.check_hostname = False
    if certificate is not None:
        certificate.configure_cert(context)
    client = await node.connect(ssl=context, server_hostname=name or "")
    return client.writer.get_extra_info("ssl_object").getpeercert()["serialNumber"], await client.is_alive()


@pytest.mark.integration
@pytest.mark.parametrize(("before", "after"), [(EC, RSA), (RSA, EC)])
@pytest.mark.parametrize("name", ["localhost", None])
async def test_certificate_with_another_key_type_replaces_the_old_one(tmp_path, ca, before, after, name):
    """OpenSSL keeps one certificate per key type, so the old one must be removed explicitly."""
    both_ciphers = "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256"
    old_cipher = "ECDHE-ECDSA-AES128-GCM-SHA256" if before is EC else "ECDHE-RSA-AES128-GCM-SHA256"
    write_certificate(ca.issue_cert("localhost", key_type=before), tmp_path)
    async with edge(tls=build_settings(tmp_path)) as node:
        first, _ = await connect_and_probe(node, ca, name=name)
        write_certificate(ca.issue_cert("localhost", key_type=after), tmp_path)
        node.listener.reload_certificates()
        serials = {
            (await connect_and_probe(node, ca, name=name, ciphers=ciphers))[0] for ciphers in (None, both_ciphers)
        }
        assert len(serials) == 1
        assert first not in serials
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await connect_and_probe(node, ca, name=name, ciphers=old_cipher)


@pytest.mark.integration
@pytest.mark.parametrize("version", ["tls12", "tls13"])
@pytest.mark.parametrize("requests_certificate", [False, True])
async def test_unsent_end_of_the_handshake_causes_no_error(tmp_path, ca, caplog, version, requests_certificate):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    tls = build_settings(tmp_path, version_max=version, requests_client_certificate=requests_certificate)
    async with edge(tls=tls) as node:
        _, is_served = await connect_and_probe(node, ca)
        assert is_served
        assert (await node.connection()).context.unsent.used_bytes == 0
    assert not [record.message for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.integration
async def test_reload_replaces_the_client_ca(tmp_path, ca):
    other = trustme.CA()
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    ca.cert_pem.write_to_path(tmp_path / "clients.pem")
    tls = build_settings(tmp_path, client_ca=tmp_path / "clients.pem", requires_client_certificate=True)
    old_ca_client, new_ca_client = ca.issue_cert("one.example"), other.issue_cert("two.example")

    async def is_served(certificate):
        try:
            return (await connect_and_probe(node, ca, certificate=certificate))[1]
        except ssl.SSLError, ConnectionError, EOFError:
            return False

    async with edge(tls=tls) as node:
        assert [await is_served(client_certificate) for client_certificate in (old_ca_client, new_ca_client, None)] == [
            True,
            False,
            False,
        ]
        (tmp_path / "clients.pem").write_bytes(other.cert_pem.bytes())
        node.listener.reload_certificates()
        assert [await is_served(client_certificate) for client_certificate in (old_ca_client, new_ca_client, None)] == [
            False,
            True,
            False,
        ]
        (tmp_path / "clients.pem").write_text("not a certificate")
        with pytest.raises(TLSInvalid, match=r"clients\.pem"):
            node.listener.reload_certificates()
        assert [await is_served(client_certificate) for client_certificate in (old_ca_client, new_ca_client, None)] == [
            False,
            True,
            False,
        ]


@pytest.mark.integration
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_client_that_attempts_tls_session_resumption_is_served_until_its_ca_is_removed(tmp_path, ca, version):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    ca.cert_pem.write_to_path(tmp_path / "clients.pem")
    tls = build_settings(tmp_path, client_ca=tmp_path / "clients.pem", requires_client_certificate=True)
    context = ssl.create_default_context()
    context.maximum_version = version
    ca.configure_trust(context)
    ca.issue_cert("one.example").configure_cert(context)

    def send_request(address, session=None):
        with (
            socket.create_connection(address) as connection,
            context.wrap_socket(connection, server_hostname="localhost", session=session) as client,
        ):
            client.sendall(message("GET", "/v1/x"))
            if not client.recv(65536):
                raise ConnectionResetError
            session = client.session
            client.unwrap()  # OpenSSL removes a session from its cache after an unclean shutdown
            return session

    async with edge(tls=tls) as node:
        address = ("127.0.0.1", node.listener.port)
        session = await asyncio.to_thread(send_request, address)
        session = await asyncio.to_thread(send_request, address, session)
        trustme.CA().cert_pem.write_to_path(tmp_path / "clients.pem")
        node.listener.reload_certificates()
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await asyncio.to_thread(send_request, address, session)


@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("server.pem", None, "server.pem: No such file or directory"),
        ("server.key", None, "server.key: No such file or directory"),
        ("server.pem", b"", "server.pem: no certificate in PEM: it is empty"),
        ("server.key", "key of another", "server.key: the private key does not match the certificate"),
        ("server.key", "certificate", "server.key: no private key in PEM: it holds CERTIFICATE"),
        ("server.pem", "utf-16", "server.pem: no certificate in PEM: it has NUL bytes, like UTF-16"),
        ("server.pem", b"\x30\x82\x01\x0a", "server.pem: no certificate in PEM: it is DER"),
        ("clients.pem", b"hello", "clients.pem: no certificate in PEM: no line begins with"),
    ],
)
def test_invalid_tls_file_is_reported_with_path_and_reason(tmp_path, ca, name, content, reason):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    pem = (tmp_path / "server.pem").read_bytes()
    (tmp_path / "clients.pem").write_bytes(pem)
    contents = {
        "key of another": ca.issue_cert("localhost").private_key_pem.bytes(),
        "certificate": pem,
        "utf-16": pem.decode().encode("utf-16"),
    }
    (tmp_path / name).unlink()
    if content is not None:
        (tmp_path / name).write_bytes(contents.get(content, content))
    with pytest.raises(TLSInvalid) as raised:
        create_tls_context(build_settings(tmp_path, client_ca=tmp_path / "clients.pem"))
    assert str(raised.value).startswith(f"{tmp_path}/{reason}")


@pytest.mark.parametrize("change", [lambda pem: b"\xef\xbb\xbf" + pem, lambda pem: pem.replace(b"\n", b"\r\n")])
def test_pem_files_with_a_byte_order_mark_or_crlf_are_accepted(tmp_path, ca, change):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    for name in ("server.pem", "server.key"):
        (tmp_path / name).write_bytes(change((tmp_path / name).read_bytes()))
    assert create_tls_context(build_settings(tmp_path, client_ca=tmp_path / "server.pem"))


def test_reloading_certificates_into_a_plain_ssl_context_raises_type_error(tmp_path):
    """Otherwise it would silently keep serving its old certificate."""
    with pytest.raises(TypeError):
        reload_certificates(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), build_settings(tmp_path))


@pytest.mark.integration
@pytest.mark.parametrize("line_end", [b"\r", b"\r\n"])
async def test_pem_files_may_have_any_line_endings(tmp_path, ca, line_end):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    for file in tmp_path.iterdir():
        file.write_bytes((b"comment\n" + file.read_bytes()).replace(b"\n", line_end))
    tls = build_settings(tmp_path, client_ca=tmp_path / "ca.pem", requires_client_certificate=True)
    assert create_tls_context(tls).validity is not None
    async with edge(tls=tls) as node:
        _, is_served = await connect_and_probe(node, ca, certificate=ca.issue_cert("client"))
    assert is_served


@pytest.mark.integration
async def test_intermediate_client_ca_admits_its_clients_and_none_of_its_sibling(tmp_path, ca):
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    (tmp_path / "clients.pem").write_text(TRUSTED_PEM)
    tls = build_settings(tmp_path, client_ca=tmp_path / "clients.pem", requires_client_certificate=True)
    async with edge(tls=tls) as node:
        for _ in range(2):
            assert (await connect_and_probe(node, ca, certificate=issue_with_root(TRUSTED)))[1]
            with suppress(ssl.SSLError, ConnectionError, EOFError):
                assert not (await connect_and_probe(node, ca, certificate=issue_with_root(SIBLING)))[1]
            node.listener.reload_certificates()


def test_key_exchanges_are_chosen_although_the_openssl_library_is_inaccessible(tmp_path, ca, monkeypatch):
    monkeypatch.setattr("strongroom_node.http.server.client_certificates._library", None)
    write_certificate(ca.issue_cert("localhost"), tmp_path)
    assert create_tls_context(build_settings(tmp_path, key_exchanges=("Unknown", "CurveP384")))
    with pytest.raises(TLSInvalid, match="supports none of them"):
        create_tls_context(build_settings(tmp_path, key_exchanges=("Unknown",)))
