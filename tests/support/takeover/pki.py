"""CAs, certificates and revocations as Vault stores them, for a `SourceStorage`."""

from base64 import b64encode
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.harness.node import START

NOW = datetime.fromtimestamp(int(START), UTC)
REVOKED_AT = int(START) - 100


class CA:
    def __init__(self, name, parent=None, serial=1):
        self.name, self.key = x509.Name.from_rfc4514_string(f"CN={name}"), ec.generate_private_key(ec.SECP256R1())
        self.certificate = (parent or self).sign(serial, self)
        self.pem = self.certificate.public_bytes(Encoding.PEM).decode()
        self.key_pem = self.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode()

    def sign(self, serial, ca=None):
        subject, key = (ca.name, ca.key) if ca else (x509.Name([]), self.key)
        builder = x509.CertificateBuilder(self.name, subject, key.public_key(), serial, NOW, NOW + timedelta(serial))
        if ca:
            return builder.add_extension(x509.BasicConstraints(True, None), True).sign(self.key, SHA256())
        names = x509.SubjectAlternativeName([x509.DNSName("www.example.com")])
        return builder.add_extension(names, True).sign(self.key, SHA256())

    def sign_crl(self, serials, number=0):
        entries = [x509.RevokedCertificateBuilder(serial, NOW).build() for serial in serials]
        builder = x509.CertificateRevocationListBuilder(self.name, NOW, NOW + timedelta(3), [], entries)
        builder = builder.add_extension(x509.CRLNumber(number), False) if number else builder
        return builder.sign(self.key, SHA256()).public_bytes(Encoding.DER)

    def put(self, mount, name, **fields):
        mount.put(f"config/key/key-{name}", {"private_key": self.key_pem})
        issuer = {"certificate": self.pem, "key_id": f"key-{name}", "usage": 14, "version": 1}
        mount.put(f"config/issuer/{name}", issuer | fields)

    def revoke(self, mount, serial, **fields):
        der = b64encode(self.sign(serial).public_bytes(Encoding.DER)).decode()
        mount.put(f"revoked/{serial:02x}", {"certificate_bytes": der, "revocation_time": REVOKED_AT, **fields})


def mount_pki(storage, root, path="pki/"):
    mount = storage.mount(path, "pki")
    mount.put("config/legacyMigrationBundleLog", {})
    mount.put("config/issuers", {"default": "root"})
    root.put(mount, "root")
    return mount
