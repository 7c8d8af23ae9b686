"""Loading certificates and keys from files in the encodings that editors produce."""

import os
import ssl
import threading
from pathlib import Path

import pytest
import trustme

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.transports.tls import create_tls_context


@pytest.fixture(scope="module")
def bundle() -> str:
    """Return a bundle with two CAs and a non-ASCII comment."""
    return "# Prüfstelle\n" + "".join(trustme.CA().cert_pem.bytes().decode() for _ in range(2))


@pytest.fixture(scope="module")
def own() -> tuple[str, str, str]:
    """Return a certificate, its key, and an unrelated key."""
    ca = trustme.CA()
    issued, other = ca.issue_cert("a.test"), ca.issue_cert("b.test")
    pems = (issued.cert_chain_pems[0], issued.private_key_pem, other.private_key_pem)
    return tuple(pem.bytes().decode() for pem in pems)  # type: ignore[return-value]  # three of them


def saved(path: Path, content: str | bytes) -> str:
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return str(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1"])
def test_every_ca_in_a_bundle_is_trusted(tmp_path: Path, bundle: str, encoding: str) -> None:
    for text in (
        bundle,
        bundle.removeprefix("# Prüfstelle\n"),
        bundle.replace("\n", "\r\n"),
    ):
        context = create_tls_context(Settings(ca_cert=saved(tmp_path / "ca.pem", text.encode(encoding))))
        assert len(context.get_ca_certs()) == 2


def test_der_encoded_ca_is_trusted(tmp_path: Path, bundle: str) -> None:
    first = bundle[bundle.index("-----BEGIN") : bundle.index("-----END") + len("-----END CERTIFICATE-----")]
    path = saved(tmp_path / "ca.der", ssl.PEM_cert_to_DER_cert(first))
    assert len(create_tls_context(Settings(ca_cert=path)).get_ca_certs()) == 1


def test_ca_bundle_can_be_read_from_a_pipe(tmp_path: Path, bundle: str) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)

    writer = threading.Thread(target=path.write_bytes, args=[bundle.encode()], daemon=True)
    writer.start()
    assert len(create_tls_context(Settings(ca_cert=str(path))).get_ca_certs()) == 2
    writer.join()


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", ": no certificate in PEM: it is empty"),
        (b"nothing", ': no certificate in PEM: no line begins with "-----BEGIN CERTIFICATE-----"'),
        (
            b"-----BEGIN PRIVATE KEY-----\nYQ==\n-----END PRIVATE KEY-----\n",
            ": no certificate in PEM: it holds PRIVATE KEY",
        ),
        (b"-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----\n", ": the certificate is corrupt"),
        (
            "-----BEGIN".encode("utf-16-le"),
            " is not UTF-8: it has NUL bytes, like UTF-16 or binary data; save it as UTF-8",
        ),
        (
            b"-----BEGIN CERTIFICATE-----\rYQ==\r",
            " has a CR without LF in line 1; save it with LF or CRLF line endings",
        ),
    ],
)
def test_invalid_ca_file_is_reported_with_its_path_and_the_cause(tmp_path: Path, content: bytes, reason: str) -> None:
    path = saved(tmp_path / "ca.pem", content)
    for settings in (Settings(ca_cert=path), Settings(ca_path=str(tmp_path))):
        with pytest.raises(SettingsInvalid) as refused:
            create_tls_context(settings)
        assert str(refused.value) == f"Error loading TLS files: {path}{reason}"


@pytest.mark.integration
def test_client_certificate_error_names_the_invalid_file(tmp_path: Path, own: tuple[str, str, str]) -> None:
    cert, key, other = (saved(tmp_path / name, text) for name, text in zip("cko", own, strict=True))
    create_tls_context(Settings(client_cert=cert, client_key=key))
    with_bom = [
        saved(tmp_path / name, "\ufeff" + text.replace("\n", "\r\n")) for name, text in zip("ab", own, strict=False)
    ]
    create_tls_context(Settings(client_cert=with_bom[0], client_key=with_bom[1]))
    utf16 = saved(tmp_path / "m", own[0].encode("utf-16"))
    for files, reason in (
        ((cert, "/none.pem"), "open /none.pem: no such file or directory"),
        ((key, key), f"{key}: no certificate in PEM: it holds EC PRIVATE KEY"),
        ((cert, cert), f"{cert}: no private key in PEM: it holds CERTIFICATE"),
        ((cert, other), f"the private key in {other} does not match the certificate in {cert}"),
        (
            (utf16, key),
            f"{utf16}: no certificate in PEM: it has NUL bytes, like UTF-16 or binary data; save it as PEM in UTF-8",
        ),
    ):
        with pytest.raises(SettingsInvalid) as refused:
            create_tls_context(Settings(client_cert=files[0], client_key=files[1]))
        assert str(refused.value) == f"Error loading TLS files: {reason}"


def test_client_key_with_cr_line_endings_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "client.pem"
    file.write_bytes(trustme.CA().issue_cert("client").private_key_and_cert_chain_pem.bytes().replace(b"\n", b"\r"))
    with pytest.raises(SettingsInvalid, match="has CR line endings"):
        create_tls_context(Settings(client_cert=str(file), client_key=str(file)))
