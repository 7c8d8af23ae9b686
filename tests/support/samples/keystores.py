"""Open PKCS #12 files and Java keystores without starting `keytool`."""

import hashlib
import io
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key, pkcs12

PASSWORD_FIELDS = {"pkcs12_bundle": "pkcs12_password", "jks_bundle": "jks_password"}
"""The field for the password of each format."""


class Keystore(NamedTuple):
    key: PrivateKeyTypes | None
    certificates: list[x509.Certificate]
    aliases: list[str]


def open_keystore(output_format: str, contents: bytes, password: str = "changeit") -> Keystore:
    """Return what a keystore holds. Raises ValueError for a wrong password."""
    if output_format == "jks_bundle":
        return _open_jks(contents, password.encode("utf-16-be"))
    archive = pkcs12.load_pkcs12(contents, password.encode())
    entries = [*filter(None, [archive.cert]), *archive.additional_certs]
    aliases = [entry.friendly_name.decode() for entry in entries if entry.friendly_name]
    return Keystore(archive.key, [entry.certificate for entry in entries], aliases)


def _open_jks(contents: bytes, password: bytes) -> Keystore:
    if hashlib.sha1(password + b"Mighty Aphrodite" + contents[:-20]).digest() != contents[-20:]:
        raise ValueError("Invalid password")
    stream = io.BytesIO(contents[:-20])

    def read_number(size=4):
        return int.from_bytes(stream.read(size))

    assert (read_number(), read_number()) == (0xFEEDFEED, 2)
    key, certificates, aliases = None, [], []
    for _ in range(read_number()):
        has_key = read_number() == 1
        code_units = stream.read(read_number(2)).decode(errors="surrogatepass")
        aliases.append(code_units.encode("utf-16", "surrogatepass").decode("utf-16"))
        read_number(8)
        if has_key:
            key = _decrypt_jks_key(stream.read(read_number()), password)
        for _ in range(read_number() if has_key else 1):
            assert stream.read(read_number(2)) == b"X.509"
            certificates.append(x509.load_der_x509_certificate(stream.read(read_number())))
    assert not stream.read()
    return Keystore(key, certificates, aliases)


def _decrypt_jks_key(key_info: bytes, password: bytes) -> PrivateKeyTypes:
    octet_string = key_info.partition(bytes.fromhex("2b060104012a021101010500"))[2]
    protected_key = octet_string[2 + (octet_string[1] & 0x7F if octet_string[1] & 0x80 else 0) :]
    block, ciphertext, plaintext = protected_key[:20], protected_key[20:-20], b""
    for offset in range(0, len(ciphertext), 20):
        block = hashlib.sha1(password + block).digest()
        plaintext += bytes(left ^ right for left, right in zip(ciphertext[offset:], block, strict=False))
    assert hashlib.sha1(password + plaintext).digest() == protected_key[-20:]
    return load_der_private_key(plaintext, None)
