"""Test CAs that sign arbitrary certificates, CRLs and OCSP responses."""

import ssl
from datetime import UTC, datetime, timedelta

import trustme
from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509 import ocsp
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID, NameOID

CLIENT, SERVER = ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH
CA_USAGE = x509.KeyUsage(True, *[False] * 4, True, True, False, False), True  # Python's default context requires one
DAY = timedelta(days=1)

# Two intermediate CAs of one root, for tests that trust only one of them.
ROOT = trustme.CA()
TRUSTED, SIBLING = ROOT.create_child_ca(), ROOT.create_child_ca()
TRUSTED_PEM = TRUSTED.cert_pem.bytes().decode()


def issue_with_root(ca: trustme.CA, name: str = "127.0.0.1") -> trustme.LeafCert:
    """Issue a certificate whose holder presents the whole chain, including the root."""
    leaf = ca.issue_cert(name)
    chain = [ca.cert_pem.bytes(), ROOT.cert_pem.bytes()]
    return trustme.LeafCert(leaf.private_key_pem.bytes(), leaf.cert_chain_pems[0].bytes(), chain)


def is_server_trusted(context: ssl.SSLContext, certificate: trustme.LeafCert) -> bool:
    """Return whether a client's context accepts a server at 127.0.0.1, in a handshake in memory."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    certificate.configure_cert(server_context)
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    while True:
        for peer in (client, server):
            try:
                peer.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLCertVerificationError:
                return False
            return True


def subject(name, *units, organizations=()):
    pairs = [(NameOID.COMMON_NAME, name)] if name else []
    pairs += [(NameOID.ORGANIZATIONAL_UNIT_NAME, unit) for unit in units]
    pairs += [(NameOID.ORGANIZATION_NAME, organization) for organization in organizations]
    return x509.Name([x509.NameAttribute(kind, value) for kind, value in pairs])


def build_unknown_extension(number, value, *, critical=False):
    """Build an extension with an unknown OID. A string is encoded as a UTF8String."""
    raw = value if isinstance(value, bytes) else b"\x0c" + bytes([len(value)]) + value.encode()
    return x509.UnrecognizedExtension(x509.ObjectIdentifier(number), raw), critical


class Issued:
    """A certificate, its key and its issuer."""

    def __init__(self, certificate, key, issuer=None):
        self.certificate, self.key, self.issuer = certificate, key, issuer

    @property
    def der(self):
        return self.certificate.public_bytes(Encoding.DER)

    @property
    def pem(self):
        return self.certificate.public_bytes(Encoding.PEM).decode()

    @property
    def key_pem(self):
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()

    @property
    def chain(self):
        """The chain that a client sends: its certificate and the intermediate CAs."""
        return [self.der] if self.issuer is None or self.issuer.issuer is None else [self.der, *self.issuer.chain]


class SampleCA(Issued):
    """A root CA, or with `parent` an intermediate. Everything that it signs is valid at `now`, in Unix seconds."""

    def __init__(
        self,
        name="Root",
        parent=None,
        now=1_700_000_000.0,
        key=None,
        days=10,
        extensions=(),
        is_critical=True,
        path_length=None,
    ):
        self.now = datetime.fromtimestamp(now, UTC)
        key = key or ec.generate_private_key(ec.SECP256R1())
        signer = parent or Issued(None, key)
        constraints = (x509.BasicConstraints(ca=True, path_length=path_length), is_critical)
        if not any(isinstance(extension, x509.KeyUsage) for extension, _ in extensions):
            extensions = [CA_USAGE, *extensions]
        super().__init__(_sign(self.now, subject(name), key, signer, days, [constraints, *extensions]), key, parent)

    def issue(
        self, name="ann", *, units=(), organizations=(), names=(), usages=(CLIENT,), extensions=(), days=10, key=None
    ):
        """Issue a client certificate. `names` are `x509.GeneralName`; with negative `days`, it is expired."""
        extensions = list(extensions)
        if names:
            extensions.append((x509.SubjectAlternativeName(names), not name))
        if usages:
            extensions.append((x509.ExtendedKeyUsage(usages), False))
        key = key or ec.generate_private_key(ec.SECP256R1())
        return Issued(
            _sign(self.now, subject(name, *units, organizations=organizations), key, self, days, extensions), key, self
        )

    def issue_version_1(self, name="ann", digest=hashes.SHA256, has_extensions=False, key=None):
        """Issue a certificate without version and extensions, as `openssl x509 -req` does. Not for RSA."""
        issued = self.issue(name, key=key)
        tbs = b"".join(_split_sequence(issued.certificate.tbs_certificate_bytes)[1 : None if has_extensions else -1])
        algorithm = _split_sequence(issued.der)[1]
        if digest is hashes.SHA224:
            tbs = tbs.replace(algorithm, algorithm := algorithm[:-1] + b"\x01")
        tbs = _encode_element(0x30, tbs)
        scheme = [ec.ECDSA(digest())] if isinstance(self.key, ec.EllipticCurvePrivateKey) else []
        signature = _encode_element(0x03, b"\0" + self.key.sign(tbs, *scheme))
        return Issued(
            x509.load_der_x509_certificate(_encode_element(0x30, tbs + algorithm + signature)), issued.key, self
        )

    def revoke(self, *issued, days=1, signer=None, extensions=(), of_each=(), name=None):
        """Build a CRL in DER, with CRL and entry extensions. `name` overrides the issuer name."""
        builder = x509.CertificateRevocationListBuilder().issuer_name(name or self.certificate.subject)
        builder = builder.last_update(self.now).next_update(self.now + days * DAY)
        for each in issued:
            entry = x509.RevokedCertificateBuilder().serial_number(each.certificate.serial_number)
            for extension, is_critical in of_each:
                entry = entry.add_extension(extension, is_critical)
            builder = builder.add_revoked_certificate(entry.revocation_date(self.now).build())
        for extension, is_critical in extensions:
            builder = builder.add_extension(extension, is_critical)
        return _sign_builder(builder, (signer or self).key).public_bytes(Encoding.DER)

    def build_ocsp_response(
        self, issued, status=ocsp.OCSPCertStatus.GOOD, *, signer=None, hours=24, age_hours=0, digest=hashes.SHA256
    ):
        """Build an OCSP response for a certificate of this CA. `signer` overrides the signer."""
        signed = signer or self
        begins = self.now - timedelta(hours=age_hours)
        builder = ocsp.OCSPResponseBuilder().add_response(
            issued.certificate,
            self.certificate,
            hashes.SHA1(),
            status,
            begins,
            begins + timedelta(hours=hours),
            self.now if status is ocsp.OCSPCertStatus.REVOKED else None,
            None,
        )
        builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, signed.certificate)
        if signer is not None:
            builder = builder.certificates([signer.certificate])
        return _sign_builder(builder, signed.key, digest).public_bytes(Encoding.DER)


def build_ocsp_extension(url):
    """Build the extension that names an OCSP responder."""
    place = x509.AccessDescription(AuthorityInformationAccessOID.OCSP, x509.UniformResourceIdentifier(url))
    return x509.AuthorityInformationAccess([place]), False


def _encode_element(tag, content):
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8)
    return bytes([tag] if len(content) < 0x80 else [tag, 0x80 | len(length)]) + length + content


def _split_sequence(der):
    rest = bytes(asn1.decode_der(asn1.TLV, der).data)
    elements = []
    while rest:
        count = rest[1] & 0x7F if rest[1] & 0x80 else 0
        end = 2 + count + (int.from_bytes(rest[2 : 2 + count]) if count else rest[1])
        elements.append(rest[:end])
        rest = rest[end:]
    return elements


def _sign(now, name, key, signer, days, extensions):
    issuer = name if signer.certificate is None else signer.certificate.subject
    begins, ends = sorted([now + days * DAY, now - DAY]) if days > 0 else (now - 30 * DAY, now + days * DAY)
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(issuer).public_key(key.public_key())
    builder = builder.serial_number(x509.random_serial_number()).not_valid_before(begins).not_valid_after(ends)
    usual = [
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.key.public_key()), False),
    ]
    for extension, is_critical in (*usual, *extensions):
        builder = builder.add_extension(extension, is_critical)
    return _sign_builder(builder, signer.key)


def _sign_builder(builder, key, digest=hashes.SHA256):
    return builder.sign(key, None if isinstance(key, ed25519.Ed25519PrivateKey) else digest())
