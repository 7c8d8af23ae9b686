"""Valid but untidy values: mixed case, surrounding spaces, duplicates, no order, and numbers as strings."""

import re
import time

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from support.samples.certificates import SampleCA

_CA = SampleCA("Shop", now=time.time(), days=90)
_CLIENT = _CA.issue("client")
_SSH_KEY = ed25519.Ed25519PrivateKey.generate()
_PEM = serialization.Encoding.PEM

CA_PEM = f"\n{_CA.pem}\n"
CRL_PEM = x509.load_der_x509_crl(_CA.revoke(_CLIENT)).public_bytes(_PEM).decode()
RSA_CERTIFICATE_PEM = SampleCA("AWS", now=time.time(), key=rsa.generate_private_key(65537, 2048)).pem
CLIENT_PEM = _CLIENT.pem
CLIENT_KEY_PEM = _CLIENT.key_pem
PUBLIC_KEY_PEM = (
    ec.generate_private_key(ec.SECP256R1())
    .public_key()
    .public_bytes(_PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    .decode()
)
SSH_PRIVATE_KEY = _SSH_KEY.private_bytes(
    _PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
).decode()
SSH_PUBLIC_KEY = (
    _SSH_KEY.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
    + " ca@host\n"
)
URL = "https://127.0.0.1:1/Some/Path/"
"""Nothing listens there: the servers run in a network namespace of their own."""
CIDRS = ["10.2.3.4/16", " 10.1.0.0/16", "192.0.2.1", "192.0.2.2/32", "2001:DB8::/32", "10.1.0.0/16"]
DURATION = "1h30m"

_BY_NAME = {
    r".*cidrs|.*cidr_list|.*ip_ranges": CIDRS,
    r".*(ca_cert|ca_pem|ca_certificates)|certificate": CA_PEM,
    r".*(url|endpoint)": URL,
    r"token_type": "batch",
}
_BY_TYPE = {
    "string": "Mixed-Case",
    "integer": "7",
    "number": "2.5",
    "array": ["beta", " Alpha ", "beta"],
    "object": {"Key": " Value ", "empty": ""},
}
EMPTY_BY_TYPE = {"string": "", "integer": 0, "number": 0, "boolean": False, "array": [], "object": {}}


def generate_value(name, schema):
    """Return an untidy value for a field of Vault's OpenAPI document. A boolean gets the opposite of its default."""
    if schema.get("type") == "boolean":
        return "False" if schema.get("default") else "1"
    if schema.get("format") in {"duration", "seconds"}:
        return DURATION
    for pattern, value in _BY_NAME.items():
        if re.fullmatch(pattern, name):
            return ",".join(value) if isinstance(value, list) and schema.get("type") == "string" else value
    return _BY_TYPE[schema.get("type", "string")]
