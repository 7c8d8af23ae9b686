"""Build CSRs and CA certificates with encodings that Go and OpenSSL accept, but that are not strict DER."""

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256

from strongroom_node.engines.pki.x509.der import encode_element
from strongroom_node.engines.pki.x509.keypair import encode_public_der
from strongroom_node.sdk.crypto.certificates import encode_pem

KEY = ec.generate_private_key(ec.SECP256R1())
_ECDSA_SHA256 = "06082a8648ce3d040302"
_h = bytes.fromhex


def sequence(*parts):
    return encode_element(0x30, b"".join(parts))


def _attribute(oid, tag, value):
    return sequence(_h(f"06035504{oid:02x}"), encode_element(tag, value))


def _name(*rdns):
    return sequence(*(encode_element(0x31, rdn) for rdn in rdns))


def _extension(oid, value, critical=""):
    return sequence(_h(f"0603551d{oid:02x}{critical}"), encode_element(0x04, value))


_COMMON_NAME = _attribute(3, 0x0C, b"a.example.com")
_NAME = _name(_COMMON_NAME)
_IS_CA = _extension(19, _h("30030101ff"), "0101ff")
_SUBJECTS = {
    "unsorted RDN": _name(_attribute(11, 0x13, b"B") + _attribute(11, 0x13, b"A"), _COMMON_NAME),
    "T61String": _name(_attribute(10, 0x14, "Müller".encode("latin-1")), _COMMON_NAME),
    "BMPString": _name(_attribute(10, 0x1E, "Müller".encode("utf-16-be")), _COMMON_NAME),
    "PrintableString with an ampersand": _name(_attribute(10, 0x13, b"A&B"), _COMMON_NAME),
    "country of three letters": _name(_attribute(6, 0x13, b"USA"), _COMMON_NAME),
    "common name of 80 bytes": _name(_attribute(3, 0x0C, ("Я " + "Я" * 38).encode())),
}
_EXTENSIONS = {
    "explicit critical FALSE": _extension(17, sequence(encode_element(0x82, b"a.example.com")), "010100"),
    "key usage with trailing zeros": _extension(15, _h("0303008600")),
    "encipherOnly without keyAgreement": _extension(15, _h("03020087")),
    "ediPartyName": _extension(17, sequence(encode_element(0xA5, encode_element(0xA1, encode_element(0x0C, b"x"))))),
    "policy notice with non-ASCII VisibleString": _extension(
        32,
        sequence(sequence(_h("06022a03"), sequence(sequence(_h("06082b06010505070202"), sequence(_h("1a02c3a9")))))),
    ),
    "name constraint with explicit minimum": _extension(
        30, sequence(encode_element(0xA0, sequence(encode_element(0x82, b"example.com"), _h("800100"))))
    ),
}
_CHALLENGE = _h("06092a864886f70d010907")
CSR_VARIANTS = {
    **{label: {"subject": subject} for label, subject in _SUBJECTS.items()},
    **{label: {"extensions": extension} for label, extension in _EXTENSIONS.items()},
    "explicit cA FALSE": {"extensions": _extension(19, _h("3003010100"))},
    "unsorted attributes": {
        "extensions": _extension(15, _h("03020780")),
        "attributes": sequence(_CHALLENGE, encode_element(0x31, _h("130161"))),
    },
    "attribute with two values": {"attributes": sequence(_CHALLENGE, encode_element(0x31, _h("130162130161")))},
    "attribute without a value": {"attributes": sequence(_CHALLENGE, encode_element(0x31, b""))},
    "ECDSA with NULL parameters": {"algorithm": _ECDSA_SHA256 + "0500"},
    "version 2": {"version": 2},
}
CA_VARIANTS = {
    **{label: {"subject": subject} for label, subject in _SUBJECTS.items()},
    **{label: {"extensions": extension} for label, extension in _EXTENSIONS.items()},
    "serial number 0": {"serial": b"\0"},
    "time without seconds": {"not_before": b"2001010000Z"},
    "time with an offset": {"not_before": b"200101000000+0100"},
}


def _sign(body, key, algorithm, arguments):
    signature = key.sign(body, *(arguments or (ec.ECDSA(SHA256()),)))
    return sequence(body, sequence(_h(algorithm)), encode_element(0x03, b"\0" + signature))


def build_lax_csr(
    *, subject=_NAME, extensions=b"", attributes=b"", version=0, key=KEY, algorithm=_ECDSA_SHA256, arguments=()
):
    """Return a CSR in PEM. `attributes` follow the extension request, and `arguments` are those of `key.sign`."""
    if extensions:
        attributes = sequence(_h("06092a864886f70d01090e"), encode_element(0x31, sequence(extensions))) + attributes
    body = sequence(
        encode_element(0x02, bytes([version])),
        subject,
        encode_public_der(key.public_key()),
        encode_element(0xA0, attributes),
    )
    return encode_pem("CERTIFICATE REQUEST", _sign(body, key, algorithm, arguments))


def build_ca(*, subject=_NAME, extensions=b"", serial=b"\1", not_before=b"200101000000Z"):
    """Return a root for `KEY` in PEM, valid until 2049."""
    extensions += _IS_CA + _extension(14, _h("040401020304"))
    if b"\x06\x03\x55\x1d\x0f" not in extensions:
        extensions += _extension(15, _h("03020106"))
    body = sequence(
        _h("a003020102"),
        encode_element(0x02, serial),
        sequence(_h(_ECDSA_SHA256)),
        subject,
        sequence(encode_element(0x17, not_before), encode_element(0x17, b"490101000000Z")),
        subject,
        encode_public_der(KEY.public_key()),
        encode_element(0xA3, sequence(extensions)),
    )
    return encode_pem("CERTIFICATE", _sign(body, KEY, _ECDSA_SHA256, ()))
