"""Parse certificate signing requests (RFC 2986) as tolerantly as Go does. No I/O."""

from typing import Final, cast

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.pem_input import CSR_LABELS, require_pem_block
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.extensions import (
    EXTENSIONS_MAX,
    GeneralName,
    ParsedExtensions,
    decode_alternative_names,
    parse_extensions,
)
from strongroom_node.engines.pki.x509.keypair import KeySpec, canonicalize_public_der, get_key_spec
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.engines.pki.x509.verification import (
    SignatureInvalid,
    load_public_key,
    parse_signed_data,
    verify_signature,
)
from strongroom_node.sdk.crypto.x509 import RSA_EXPONENT_BITS_MAX
from strongroom_node.sdk.errors import BadRequest

CSR_BYTES_MAX: Final = 64 << 10
_ATTRIBUTES_MAX: Final = 64

ATTRIBUTES_TAG: Final = 0xA0
EXTENSION_REQUEST: Final = x509.ObjectIdentifier("1.2.840.113549.1.9.14")
_MICROSOFT_EXTENSION_REQUEST: Final = x509.ObjectIdentifier("1.3.6.1.4.1.311.2.1.14")


class CSR(msgspec.Struct, frozen=True):
    """A CSR with a verified signature. `key` is a SubjectPublicKeyInfo in its canonical encoding."""

    subject: DistinguishedName
    extensions: ParsedExtensions
    alternative_names: list[GeneralName]
    key_spec: KeySpec = msgspec.field(name="kind")
    key: bytes


def parse_csr(text: str) -> Steps[CSR]:
    """Parse a CSR in PEM and verify that its sender has the private key. Raises BadRequest.

    This is a generator that yields None between expensive steps, and returns the CSR.
    """
    if not text:
        raise BadRequest('"csr" is empty')
    if len(text) > CSR_BYTES_MAX:
        raise BadRequest(f"the csr is larger than {CSR_BYTES_MAX} bytes")
    block = require_pem_block(text, "csr", CSR_LABELS, "csr contains no data")
    try:
        signed = parse_signed_data(block.der, "the CSR")
        _, name, key_info, *attributes = der.unpack_sequence(
            signed.body, "the CSR", der.INTEGER, der.SEQUENCE, der.SEQUENCE
        )
        subject = DistinguishedName(name.der)
        _ = subject.attributes  # parse the subject now, to reject a malformed one
        extensions = _parse_requested_extensions(attributes[0]) if attributes else {}
        names = decode_alternative_names(extensions)
        yield None
        public = load_public_key(key_info)
        key_spec = get_key_spec(public)
        if key_spec.type == "rsa":
            _check_exponent(cast("rsa.RSAPublicKey", public))
        yield None
        verify_signature(signed, public, allow_sha1=True)
    except der.DERInvalid as error:
        raise BadRequest(f"certificate request could not be parsed: {error}") from None
    except SignatureInvalid as error:
        raise BadRequest(f"request signature invalid: {error}") from None
    return CSR(subject, extensions, names, key_spec, canonicalize_public_der(public, key_spec, key_info.der))


def _check_exponent(key: rsa.RSAPublicKey) -> None:
    if key.public_numbers().e.bit_length() > RSA_EXPONENT_BITS_MAX:
        raise der.DERInvalid(f"the RSA exponent has more than {RSA_EXPONENT_BITS_MAX} bits")


def _parse_requested_extensions(attributes: der.Element) -> ParsedExtensions:
    """Return the extensions among a CSR's attributes, which may be in any order and have any number of values."""
    if attributes.tag != ATTRIBUTES_TAG:
        raise der.DERInvalid("the attribute list is malformed")
    requests: dict[x509.ObjectIdentifier, ParsedExtensions] = {}
    for attribute in der.split_elements(attributes.content, "the attribute list", _ATTRIBUTES_MAX):
        identifier, *values = der.unpack_sequence(attribute, "an attribute", der.OBJECT_IDENTIFIER)
        oid = der.decode_oid(identifier)
        if oid not in {EXTENSION_REQUEST, _MICROSOFT_EXTENSION_REQUEST} or not values or not values[0].content:
            continue
        # Go's parser skips an attribute whose value is not a SET, so a Go program that approves CSRs
        # would not see the SANs in it.
        if values[0].tag != der.SET:
            raise der.DERInvalid("the extension request is malformed")
        previous = requests.get(oid, {})
        extensions = parse_extensions(
            der.split_elements(values[0].content, "the extension request", _ATTRIBUTES_MAX)[0].der
        )
        if duplicate_oids := previous.keys() & extensions.keys():
            raise der.DERInvalid(f"extension {duplicate_oids.pop().dotted_string} appears twice")
        requests[oid] = {**previous, **extensions}
        if len(requests[oid]) > EXTENSIONS_MAX:
            raise der.DERInvalid(f"the extension list has more than {EXTENSIONS_MAX} elements")
    return requests.get(EXTENSION_REQUEST) or requests.get(_MICROSOFT_EXTENSION_REQUEST, {})
