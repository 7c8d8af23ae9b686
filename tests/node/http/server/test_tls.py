"""Certificates that change while a listener runs."""

import ssl

import pytest
import trustme
from support.harness.edge import edge, message

from strongroom_node.http.server.tls import TLSInvalid, create_tls_context, load_certificates
from strongroom_node.http.settings import TLSSettings

EC, RSA = trustme.KeyType.ECDSA, trustme.KeyType.RSA


@pytest.fixture(scope="module")
def authority():
    return trustme.CA()


def write(certificate, folder):
    certificate.cert_chain_pems[0].write_to_path(folder / "server.pem")
    certificate.private_key_pem.write_to_path(folder / "server.key")


def settings(folder, **more):
    return TLSSettings(folder / "server.pem", folder / "server.key", **more)


async def answers(node, authority, *, name="localhost", ciphers=None, certificate=None):
    """The key type of the certificate shown to a client, and whether the client was served."""
    context = ssl.create_default_context()
    authority.configure_trust(context)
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
async def test_a_certificate_with_another_kind_of_key_replaces_the_old_one(tmp_path, authority, before, after, name):
    """OpenSSL keeps one certificate for each kind of key: the old one must not live on beside the new."""
    either = "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256"
    only_before = "ECDHE-ECDSA-AES128-GCM-SHA256" if before is EC else "ECDHE-RSA-AES128-GCM-SHA256"
    write(authority.issue_cert("localhost", key_type=before), tmp_path)
    async with edge(tls=settings(tmp_path)) as node:
        first, _ = await answers(node, authority, name=name)
        write(authority.issue_cert("localhost", key_type=after), tmp_path)
        node.listener.reload_certificates()
        shown = {(await answers(node, authority, name=name, ciphers=ciphers))[0] for ciphers in (None, either)}
        assert len(shown) == 1
        assert first not in shown
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await answers(node, authority, name=name, ciphers=only_before)


@pytest.mark.integration
async def test_a_client_authority_is_taken_up_and_the_old_one_dropped(tmp_path, authority):
    other = trustme.CA()
    write(authority.issue_cert("localhost"), tmp_path)
    authority.cert_pem.write_to_path(tmp_path / "clients.pem")
    tls = settings(tmp_path, client_ca=tmp_path / "clients.pem", requires_client_certificate=True)
    ours, theirs = authority.issue_cert("one.example"), other.issue_cert("two.example")

    async def is_served(certificate):
        try:
            return (await answers(node, authority, certificate=certificate))[1]
        except (ssl.SSLError, ConnectionError, EOFError):
            return False

    async with edge(tls=tls) as node:
        assert [await is_served(one) for one in (ours, theirs, None)] == [True, False, False]
        (tmp_path / "clients.pem").write_bytes(other.cert_pem.bytes())
        node.listener.reload_certificates()
        assert [await is_served(one) for one in (ours, theirs, None)] == [False, True, False]
        (tmp_path / "clients.pem").write_text("not a certificate")
        with pytest.raises(TLSInvalid, match=r"clients\.pem"):
            node.listener.reload_certificates()
        assert [await is_served(one) for one in (ours, theirs, None)] == [False, True, False]


@pytest.mark.integration
async def test_a_client_may_say_goodbye_with_its_request(tmp_path, authority):
    """Once the listener has read that, TLS takes no answer any more."""
    write(authority.issue_cert("localhost"), tmp_path)
    context = ssl.create_default_context()
    authority.configure_trust(context)
    async with edge(tls=settings(tmp_path)) as node:
        client = await node.connect()
        received, sent = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(received, sent, server_hostname="localhost")
        while True:
            try:
                tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                client.send(sent.read())
                received.write(await client.reader.read(1 << 16))
        tls.write(message("GET", "/v1/sys/health"))
        with pytest.raises(ssl.SSLWantReadError):
            tls.unwrap()
        client.send(sent.read())
        received.write(await client.rest())
        assert tls.read(1 << 16).startswith(b"HTTP/1.1 200 ")


@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("server.pem", None, "server.pem: No such file or directory"),
        ("server.key", None, "server.key: No such file or directory"),
        ("server.pem", b"", "server.pem: no certificate in PEM: it is empty"),
        ("server.key", "key of another", "server.key: this key does not belong to the certificate"),
        ("server.key", "certificate", "server.key: no private key in PEM: it holds CERTIFICATE"),
        ("server.pem", "utf-16", "server.pem: no certificate in PEM: it is UTF-16, save it as UTF-8"),
        ("server.pem", b"\x30\x82\x01\x0a", "server.pem: no certificate in PEM: it is DER"),
        ("clients.pem", b"hello", "clients.pem: no certificate in PEM: no line begins with"),
    ],
)
def test_the_file_at_fault_is_named_with_the_reason(tmp_path, authority, name, content, reason):
    write(authority.issue_cert("localhost"), tmp_path)
    pem = (tmp_path / "server.pem").read_bytes()
    (tmp_path / "clients.pem").write_bytes(pem)
    made = {
        "key of another": authority.issue_cert("localhost").private_key_pem.bytes(),
        "certificate": pem,
        "utf-16": pem.decode().encode("utf-16"),
    }
    (tmp_path / name).unlink()
    if content is not None:
        (tmp_path / name).write_bytes(made.get(content, content))
    with pytest.raises(TLSInvalid) as caught:
        create_tls_context(settings(tmp_path, client_ca=tmp_path / "clients.pem"))
    assert str(caught.value).startswith(f"{tmp_path}/{reason}")


@pytest.mark.parametrize("change", [lambda pem: b"\xef\xbb\xbf" + pem, lambda pem: pem.replace(b"\n", b"\r\n")])
def test_files_from_windows_are_taken(tmp_path, authority, change):
    write(authority.issue_cert("localhost"), tmp_path)
    for name in ("server.pem", "server.key"):
        (tmp_path / name).write_bytes(change((tmp_path / name).read_bytes()))
    assert create_tls_context(settings(tmp_path, client_ca=tmp_path / "server.pem"))


def test_a_foreign_context_is_refused(tmp_path):
    """It would go on showing what it has, and nobody would notice."""
    with pytest.raises(TypeError):
        load_certificates(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), settings(tmp_path))


@pytest.mark.integration
@pytest.mark.parametrize("line_end", [b"\r", b"\r\n"])
async def test_pem_files_may_have_any_line_endings(tmp_path, authority, line_end):
    write(authority.issue_cert("localhost"), tmp_path)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    for file in tmp_path.iterdir():
        file.write_bytes((b"comment\n" + file.read_bytes()).replace(b"\n", line_end))
    tls = settings(tmp_path, client_ca=tmp_path / "ca.pem", requires_client_certificate=True)
    assert create_tls_context(tls).life is not None
    async with edge(tls=tls) as node:
        _, is_served = await answers(node, authority, certificate=authority.issue_cert("client"))
    assert is_served
