"""Build CSRs for tests, and read the certificates that are issued for them."""

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding


def build_csr(common_name="csr.example.com", sans=(), *, extensions=(), attributes=None, key_type="ec"):
    """Return a CSR in PEM for a new key. `attributes` precede the common name; no extension is critical."""
    pairs = [*(attributes or {}).items(), *([(x509.NameOID.COMMON_NAME, common_name)] if common_name else [])]
    builder = x509.CertificateSigningRequestBuilder(x509.Name([x509.NameAttribute(*pair) for pair in pairs]))
    for extension in [*([x509.SubjectAlternativeName(sans)] if sans else []), *extensions]:
        builder = builder.add_extension(extension, critical=False)
    if key_type == "ed25519":
        csr = builder.sign(ed25519.Ed25519PrivateKey.generate(), None)
    else:
        csr = builder.sign(ec.generate_private_key(ec.SECP256R1()), SHA256())
    return csr.public_bytes(Encoding.PEM).decode()


def load_issued(response):
    """Return the certificate of a response."""
    return x509.load_pem_x509_certificate(response.data["certificate"].encode())


def extension_of(signed, kind):
    """Return the value of an extension of a certificate or CSR, or None."""
    return next((each.value for each in signed.extensions if isinstance(each.value, kind)), None)
