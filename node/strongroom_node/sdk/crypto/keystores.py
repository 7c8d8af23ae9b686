"""Encode a private key and its certificates as PKCS #12 (RFC 7292) or as a Java keystore (JKS).

The PKI engine and the agent import this module on first use. Without a key, the result is a trust store.

JKS has no specification. This is version 2, as `keytool` writes it, with big-endian numbers:

    magic, version, entry count, entries, SHA-1(password, "Mighty Aphrodite", all preceding bytes)
    key entry:      1, alias, time in milliseconds, encrypted key, certificate count, certificates
    trusted entry:  2, alias, time in milliseconds, certificate
"""

import hashlib
import hmac
import secrets
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Final

from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

DEFAULT_PASSWORD: Final = "changeit"
KDF_ROUNDS: Final = 2048
"""The default of OpenSSL and Vault. A PKCS #12 file then takes about 4 ms."""
TEXT_LENGTH_MAX: Final = 255
"""Limit of a password or alias, in characters. In UTF-8, it fits the 1,024 bytes that OpenSSL reads as a password."""

_ENCODERS: Final = ("modern2023", "modern2026")
_DEFAULT_ALIAS: Final = "1"
_PASSWORD_WARNING: Final = (
    '"pkcs12_password" is not printable ASCII, so Java 21 and earlier will report it as incorrect; '
    "for Java, choose another password or jks_bundle"
)

_PBMAC1: Final = x509.ObjectIdentifier("1.2.840.113549.1.5.14")
_PBKDF2: Final = x509.ObjectIdentifier("1.2.840.113549.1.5.12")
_HMAC_WITH_SHA256: Final = x509.ObjectIdentifier("1.2.840.113549.2.9")
_PBMAC1_SALT_BYTES: Final = 16

_JKS_MAGIC: Final = 0xFEEDFEED
_JKS_VERSION: Final = 2
_JKS_KEY_ENTRY: Final = 1
_JKS_TRUSTED_ENTRY: Final = 2
_JKS_KEY_PROTECTOR: Final = x509.ObjectIdentifier("1.3.6.1.4.1.42.2.17.1.1")
_SHA1_BYTES: Final = 20


class KeystoreInvalid(ValueError):
    """The options or the contents do not fit the format. The message never has the password."""


@dataclass(frozen=True, slots=True)
class KeystoreOptions:
    """How to encode a keystore. `encoder` applies only to PKCS #12, and `alias` only to JKS."""

    is_jks: bool
    password: str = field(repr=False)
    encoder: str = _ENCODERS[0]
    alias: str = _DEFAULT_ALIAS

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings about options that are valid, but that Java cannot use."""
        is_printable_ascii = self.password.isascii() and self.password.isprintable()
        return () if self.is_jks or is_printable_ascii else (_PASSWORD_WARNING,)


def parse_keystore_options(fields: Mapping[str, str]) -> KeystoreOptions:
    """Validate the fields of a request whose `format` is `jks_bundle` or `pkcs12_bundle`. Raises KeystoreInvalid."""
    if fields["format"] == "jks_bundle":
        # Java converts an alias to lower case before a lookup, but not when it reads the file.
        alias = _parse_text(fields, "jks_private_key_alias", _DEFAULT_ALIAS).lower() or _DEFAULT_ALIAS
        return KeystoreOptions(is_jks=True, password=_parse_text(fields, "jks_password", DEFAULT_PASSWORD), alias=alias)
    encoder = fields.get("pkcs12_encoder", _ENCODERS[0])
    if encoder not in _ENCODERS:
        raise KeystoreInvalid('invalid "pkcs12_encoder" parameter: encoder must be "modern2026" or "modern2023"')
    password = _parse_text(fields, "pkcs12_password", DEFAULT_PASSWORD)
    if not password:
        raise KeystoreInvalid('"pkcs12_password" must not be empty; omit it to use the default')
    return KeystoreOptions(is_jks=False, password=password, encoder=encoder)


def _parse_text(fields: Mapping[str, str], name: str, default: str) -> str:
    text = fields.get(name, default)
    if len(text) > TEXT_LENGTH_MAX:
        raise KeystoreInvalid(f'"{name}" exceeds the limit of {TEXT_LENGTH_MAX} characters')
    if any(character == "\0" or "\ud800" <= character <= "\udfff" for character in text):
        raise KeystoreInvalid(f'"{name}" must be UTF-8 without a NUL character')
    if "\n" in text or "\r" in text:  # nobody could type it
        raise KeystoreInvalid(f'"{name}" must not contain a line break; a file may have one at its end')
    return text


def encode_keystore(
    options: KeystoreOptions, key: PrivateKeyTypes | None, certificates: Sequence[bytes], now: float
) -> bytes:
    """Encode a key with its chain of DER certificates, or only the certificates. Blocks. Raises KeystoreInvalid."""
    if options.is_jks:
        return _encode_jks(options, key, certificates, now)
    password = options.password.encode()
    archive = _encode_pkcs12(password, key, certificates)
    return _replace_mac_with_pbmac1(archive, password) if options.encoder == "modern2026" else archive


# --- PKCS #12


def _encode_pkcs12(password: bytes, key: PrivateKeyTypes | None, certificates: Sequence[bytes]) -> bytes:
    if key is not None and not isinstance(
        key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey
    ):
        raise KeystoreInvalid("pkcs12_bundle supports only RSA, EC and Ed25519 keys; use another format")
    encryption = (
        PrivateFormat.PKCS12.encryption_builder()
        .kdf_rounds(KDF_ROUNDS)
        .key_cert_algorithm(pkcs12.PBES.PBESv2SHA256AndAES256CBC)
        .hmac_hash(SHA256())
        .build(password)
    )
    try:
        chain = [x509.load_der_x509_certificate(certificate) for certificate in certificates]
        if key is not None:
            return pkcs12.serialize_key_and_certificates(_DEFAULT_ALIAS.encode(), key, chain[0], chain[1:], encryption)
        # Java ignores a certificate without a key, unless it has the attribute that only this function writes.
        entries = [pkcs12.PKCS12Certificate(entry, b"%d" % number) for number, entry in enumerate(chain, 1)]
        return pkcs12.serialize_java_truststore(entries, encryption)
    except (ValueError, x509.InvalidVersion) as error:
        raise KeystoreInvalid(
            "pkcs12_bundle needs strict DER in the certificate and its chain; use another format"
        ) from error


@asn1.sequence
class _Algorithm:
    """An AlgorithmIdentifier."""

    oid: x509.ObjectIdentifier
    parameters: asn1.TLV


@asn1.sequence
class _AlgorithmAndBytes:
    """A DigestInfo or an EncryptedPrivateKeyInfo, which have the same members."""

    algorithm: _Algorithm
    value: bytes


@asn1.sequence
class _PBKDF2Parameters:
    salt: bytes
    rounds: int
    key_bytes: int
    prf: _Algorithm


@asn1.sequence
class _PBMAC1Parameters:
    kdf: _Algorithm
    mac: _Algorithm


@asn1.sequence
class _MACData:
    mac: _AlgorithmAndBytes
    salt: bytes
    rounds: Annotated[int, asn1.Default(1)]


@asn1.sequence
class _ContentInfo:
    content_type: x509.ObjectIdentifier
    content: Annotated[bytes, asn1.Explicit(0)]


@asn1.sequence
class _PFX:
    version: int
    auth_safe: _ContentInfo
    mac_data: _MACData


def _build_algorithm(oid: x509.ObjectIdentifier, parameters: object) -> _Algorithm:
    return _Algorithm(oid=oid, parameters=asn1.decode_der(asn1.TLV, asn1.encode_der(parameters)))


def _replace_mac_with_pbmac1(archive: bytes, password: bytes) -> bytes:
    """Authenticate an archive with PBMAC1 (RFC 9579), which `cryptography` reads but cannot write."""
    pfx = asn1.decode_der(_PFX, archive)
    salt = secrets.token_bytes(_PBMAC1_SALT_BYTES)
    key = hashlib.pbkdf2_hmac("sha256", password, salt, KDF_ROUNDS)
    hmac_algorithm = _build_algorithm(_HMAC_WITH_SHA256, asn1.Null())
    kdf_parameters = _PBKDF2Parameters(salt=salt, rounds=KDF_ROUNDS, key_bytes=len(key), prf=hmac_algorithm)
    parameters = _PBMAC1Parameters(kdf=_build_algorithm(_PBKDF2, kdf_parameters), mac=hmac_algorithm)
    mac = _AlgorithmAndBytes(
        algorithm=_build_algorithm(_PBMAC1, parameters), value=hmac.digest(key, pfx.auth_safe.content, "sha256")
    )
    mac_data = _MACData(mac=mac, salt=b"NOT USED", rounds=1)  # readers ignore both, but the salt must not be empty
    return asn1.encode_der(_PFX(version=pfx.version, auth_safe=pfx.auth_safe, mac_data=mac_data))


# --- JKS


def _encode_jks(
    options: KeystoreOptions, key: PrivateKeyTypes | None, certificates: Sequence[bytes], now: float
) -> bytes:
    password = options.password.encode("utf-16-be")
    chain = [_encode_java_string("X.509") + _prefix_length(certificate) for certificate in certificates]
    if key is None:
        entries = [
            _encode_entry_header(_JKS_TRUSTED_ENTRY, str(number), now) + certificate
            for number, certificate in enumerate(chain, 1)
        ]
    else:
        header = _encode_entry_header(_JKS_KEY_ENTRY, options.alias, now)
        entries = [header + _prefix_length(_protect_key(key, password)) + len(chain).to_bytes(4) + b"".join(chain)]
    body = struct.pack(">III", _JKS_MAGIC, _JKS_VERSION, len(entries)) + b"".join(entries)
    return body + _hash_sha1(password + b"Mighty Aphrodite" + body)


def _protect_key(key: PrivateKeyTypes, password: bytes) -> bytes:
    """Encrypt a key with the only cipher of JKS: XOR with a chain of SHA-1 hashes that starts at a salt."""
    plaintext = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    salt = secrets.token_bytes(_SHA1_BYTES)
    keystream = _hash_sha1(password + salt)
    while len(keystream) < len(plaintext):
        keystream += _hash_sha1(password + keystream[-_SHA1_BYTES:])
    ciphertext = bytes(left ^ right for left, right in zip(plaintext, keystream, strict=False))
    algorithm = _build_algorithm(_JKS_KEY_PROTECTOR, asn1.Null())
    protected_key = salt + ciphertext + _hash_sha1(password + plaintext)
    return asn1.encode_der(_AlgorithmAndBytes(algorithm=algorithm, value=protected_key))


def _encode_entry_header(kind: int, alias: str, now: float) -> bytes:
    return kind.to_bytes(4) + _encode_java_string(alias) + int(now * 1000).to_bytes(8)


def _encode_java_string(text: str) -> bytes:
    """Encode text without NUL like `DataOutput.writeUTF`, which encodes each half of a surrogate pair separately."""
    code_units = struct.iter_unpack(">H", text.encode("utf-16-be"))
    encoded = "".join(chr(unit) for (unit,) in code_units).encode(errors="surrogatepass")
    return len(encoded).to_bytes(2) + encoded


def _prefix_length(data: bytes) -> bytes:
    return len(data).to_bytes(4) + data


def _hash_sha1(data: bytes) -> bytes:
    return hashlib.sha1(data).digest()  # noqa: S324 - the format has no other hash
