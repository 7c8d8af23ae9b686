"""Keys that `cryptography` cannot generate: expensive to load, inconsistent, or restricted to RSA-PSS."""

import functools
import math

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from strongroom_node.engines.pki.x509 import der
from strongroom_node.sdk.crypto.certificates import encode_pem


def sequence(*parts):
    return der.encode_element(der.SEQUENCE, b"".join(parts))


def pkcs8(algorithm, key):
    return sequence(der.encode_integer(0), algorithm, der.encode_element(der.OCTET_STRING, key))


_PRIME = 2**4423 - 1
"""Large enough that the library's primality test takes seconds."""
_DH = sequence(bytes.fromhex("06092a864886f70d010301"), sequence(der.encode_integer(_PRIME), der.encode_integer(2)))
_DSA = sequence(bytes.fromhex("06072a8648ce380401"), sequence(*map(der.encode_integer, (_PRIME, _PRIME // 2, 2))))
_PSS = sequence(bytes.fromhex("06092a864886f70d01010a"))
DH_PUBLIC = sequence(_DH, der.encode_bit_string(der.encode_integer(5)))
DH_PRIVATE = pkcs8(_DH, der.encode_integer(5))
DSA_PRIVATE = pkcs8(_DSA, der.encode_integer(5))


@functools.cache
def rsa_key():
    """Return an RSA-2048 key that all tests of a process share."""
    return rsa.generate_private_key(65537, 2048)


def pkcs1(n, e, d, p, q):
    """Encode an RSA private key from any numbers."""
    return sequence(*map(der.encode_integer, (0, n, e, d, p, q, d % (p - 1), d % (q - 1), pow(q, -1, p))))


def forged_key(public):
    """Return a private key with the given public key, as anyone can write it who has only the certificate."""
    numbers = public.public_numbers()
    return encode_pem("RSA PRIVATE KEY", pkcs1(numbers.n, numbers.e, 65539, 2**1024 - 1, 2**1024 - 3))


def composite_key():
    """Return an RSA-2048 key in DER that satisfies every equation, but whose factors are not prime."""
    p, q = 2**1024 - 1, 2**1024 - 3
    return pkcs1(p * q, 65537, pow(65537, -1, math.lcm(p - 1, q - 1)), p, q)


def pss_private(key):
    """Encode a key as `openssl genpkey -algorithm RSA-PSS` does."""
    traditional = key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    return encode_pem("PRIVATE KEY", pkcs8(_PSS, traditional))


def pss_public(key):
    return sequence(_PSS, der.encode_bit_string(key.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1)))


def replace_key(signed, public):
    """Return a certificate or CSR in DER with another SubjectPublicKeyInfo. Its signature is no longer valid."""
    whole = signed.public_bytes(Encoding.DER)
    body = der.get_member(whole, 0)
    old = der.get_member(body, 6 if isinstance(signed, x509.Certificate) else 2)
    return sequence(
        sequence(body[der.find_content_offset(body) :].replace(old, public)),
        der.get_member(whole, 1),
        der.get_member(whole, 2),
    )
