"""Create or load the CA of the API listeners, and issue the nodes' certificates. Values are passed as PEM."""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_client.common.pem_files import CERTIFICATE, KEY, diagnose_pem
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.hosts import Host

CA_LIFETIME: Final = timedelta(days=3650)
NODE_LIFETIME: Final = timedelta(days=365)
CA_REPLACEMENT_ADVICE: Final = "pass a renewed chain as -ca-cert, or change the root with -rotate-ca=trust"
_CLOCK_SKEW: Final = timedelta(hours=1)
_COMMON_NAME_LENGTH_MAX: Final = 64  # RFC 5280

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey


def generate_key() -> bytes:
    """Generate a P-256 key, which every browser and client supports."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def parse_key(pem: bytes, name: str) -> PrivateKey:
    """Parse a private key. Raises UsageFailed, with `name` in the message."""
    try:
        key = serialization.load_pem_private_key(pem, None)
    except TypeError:
        raise UsageFailed(f"{name} is encrypted; pass a CA's key as -ca-key=<(openssl pkey -in FILE)") from None
    except ValueError, UnsupportedAlgorithm:
        raise UsageFailed(diagnose_pem(pem, name, KEY) or f"{name} has no valid private key in PEM") from None
    if not isinstance(key, PrivateKey):
        raise UsageFailed(f"{name} must be an ECDSA, RSA or Ed25519 key")
    return key


def parse_certificates(pem: bytes, name: str) -> list[x509.Certificate]:
    """Parse the certificates in a file, and ignore its other blocks. Raises UsageFailed."""
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        raise UsageFailed(diagnose_pem(pem, name, CERTIFICATE) or f"{name} has no valid certificate in PEM") from None


def has_names(certificate: x509.Certificate, hosts: Sequence[Host]) -> bool:
    """Check that a certificate has a SAN for each host."""
    return set(map(_build_san, hosts)) <= set(_find_extension(certificate, x509.SubjectAlternativeName) or ())


def create_ca(key: PrivateKey, now: datetime) -> bytes:
    """Create a root CA. Its name includes its key ID, so that a client can trust several clusters."""
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"Strongroom CA {key_id.digest.hex()[:8]}")])
    builder = _start_certificate(key, now, is_ca=True).subject_name(name).issuer_name(name)
    return _encode([_sign(builder.not_valid_after(now + CA_LIFETIME), key)])


class CAChain:
    """An issuing CA, followed by its issuers up to the root. The constructor raises UsageFailed."""

    def __init__(self, pem: bytes, name: str) -> None:
        self._chain = parse_certificates(pem, name)
        self.root = self._chain[-1]
        self.name = self._chain[0].subject.rfc4514_string()
        self.expiry = min(ca.not_valid_after_utc for ca in self._chain)
        self.pem = _encode(self._chain)
        """The certificates alone, even if their file also holds the CA's key."""
        for depth, (certificate, issuer) in enumerate(zip(self._chain, [*self._chain[1:], self.root], strict=True)):
            if not _may_issue(certificate, depth):
                subject = certificate.subject.rfc4514_string()
                raise UsageFailed(f"{name}: {subject!a} is not a CA that may issue these server certificates")
            if not _is_issued_by(certificate, issuer):
                raise UsageFailed(f"{name} must have the issuing CA first, then each of its issuers up to the root")

    def has_key(self, key: PrivateKey) -> bool:
        """Check that this is the issuing CA's key."""
        return key.public_key() == self._chain[0].public_key()

    def has_same_root(self, other: CAChain) -> bool:
        """Check that both roots have the same key."""
        return self.root.public_key() == other.root.public_key()

    def has_issued_any(self, certificates: Sequence[x509.Certificate]) -> bool:
        """Check whether a node's chain leads to one of these CAs."""
        return any(_is_issued_by(certificate, ca) for certificate in certificates for ca in self._chain)

    def is_root_of(self, certificates: Sequence[x509.Certificate]) -> bool:
        """Check whether a client that has only this root can verify a node's chain."""
        return any(_is_issued_by(certificate, self.root) for certificate in certificates)

    def check_successor_of(self, old: CAChain) -> None:
        """Raise UsageFailed unless this is another root, which clients can trust beside the old one."""
        if self.has_same_root(old):
            raise UsageFailed("-ca-cert has the key of the current root CA; use it with -renew instead of -rotate-ca")
        has_key_ids = all(_find_extension(chain.root, x509.SubjectKeyIdentifier) for chain in (self, old))
        if self.root.subject == old.root.subject and not has_key_ids:
            raise UsageFailed("without key identifiers, clients confuse two roots of one name; rename the new root")

    def iter_strictness_defects(self) -> Iterator[str]:
        """Describe what these CAs lack for OpenSSL's strict verification of RFC 5280."""
        for ca in self._chain:
            requirements = {
                "key usage": _find_extension(ca, x509.KeyUsage),
                "critical basic constraints": ca.extensions.get_extension_for_class(x509.BasicConstraints).critical,
                "subject key identifier": _find_extension(ca, x509.SubjectKeyIdentifier),
                "authority key identifier": ca is self.root or _find_extension(ca, x509.AuthorityKeyIdentifier),
            }
            if missing := [name for name, value in requirements.items() if not value]:
                yield f"The CA {ca.subject.rfc4514_string()!a} has no {' and no '.join(missing)}"

    def check_can_issue(self, hosts: Sequence[Host], now: datetime) -> None:
        """Raise UsageFailed unless clients would accept a certificate for these hosts."""
        for ca in self._chain:
            subject = ca.subject.rfc4514_string()
            if not ca.not_valid_before_utc <= now < ca.not_valid_after_utc:
                raise UsageFailed(f"the CA {subject!a} has expired, or is not valid yet; {CA_REPLACEMENT_ADVICE}")
            for host in hosts:
                if not _is_permitted(ca, host):
                    raise UsageFailed(f"the name constraints of the CA {subject!a} do not permit {host.name}")

    def issue_certificate(self, ca_key: PrivateKey, key: PrivateKey, hosts: Sequence[Host], now: datetime) -> bytes:
        """Return a server certificate, followed by the intermediate CAs. Raises UsageFailed."""
        self.check_can_issue(hosts, now)
        issuer = self._chain[0]
        # A certificate that its CA cuts short is backdated. With a short lifetime, it would count as one that is
        # renewed automatically, and the expiry alert would wait for its last quarter.
        start = min(now, self.expiry - NODE_LIFETIME)
        # OpenSSL applies DNS name constraints to a common name that looks like a host; the space prevents that.
        common_name = f"Strongroom {hosts[0].name}"[:_COMMON_NAME_LENGTH_MAX]
        builder = (
            _start_certificate(key, start, is_ca=False)
            .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)]))
            .issuer_name(issuer.subject)
            .not_valid_after(start + NODE_LIFETIME)
            .add_extension(x509.SubjectAlternativeName(map(_build_san, hosts)), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        )
        if key_id := _find_extension(issuer, x509.SubjectKeyIdentifier):
            authority_key_id = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id)
            builder = builder.add_extension(authority_key_id, critical=False)
        return _encode([_sign(builder, ca_key), *self._chain[:-1]])


def _start_certificate(key: PrivateKey, start: datetime, *, is_ca: bool) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=not is_ca, key_cert_sign=is_ca, crl_sign=is_ca, content_commitment=False,
        key_encipherment=False, data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    return (
        x509.CertificateBuilder()
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - _CLOCK_SKEW)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _sign(builder: x509.CertificateBuilder, key: PrivateKey) -> x509.Certificate:
    return builder.sign(key, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256())


def _encode(certificates: Sequence[x509.Certificate]) -> bytes:
    return b"".join(certificate.public_bytes(serialization.Encoding.PEM) for certificate in certificates)


def _build_san(host: Host) -> x509.GeneralName:
    return x509.DNSName(host.name) if host.address is None else x509.IPAddress(host.address)


def _find_extension[Extension: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[Extension]
) -> Extension | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    if certificate is issuer:  # clients do not verify a root's signature, which may use SHA-1
        return certificate.issuer == certificate.subject
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _may_issue(ca: x509.Certificate, depth: int) -> bool:
    """Check that a CA with `depth` other CAs below it can be in a server's chain."""
    constraints = _find_extension(ca, x509.BasicConstraints)
    usage = _find_extension(ca, x509.KeyUsage)
    purposes = _find_extension(ca, x509.ExtendedKeyUsage)
    return (
        constraints is not None
        and constraints.ca
        and (constraints.path_length is None or depth <= constraints.path_length)
        and (usage is None or usage.key_cert_sign)
        and (purposes is None or ExtendedKeyUsageOID.SERVER_AUTH in purposes)
    )


def _is_permitted(ca: x509.Certificate, host: Host) -> bool:
    """Apply a CA's name constraints (RFC 5280, section 4.2.1.10), which clients would otherwise report much later."""
    constraints = _find_extension(ca, x509.NameConstraints)
    if constraints is None:
        return True

    def contains_host(subtree: x509.GeneralName) -> bool:
        if host.address is not None:
            return host.address in subtree.value
        domain = subtree.value.lower()
        return domain in {"", host.name} or host.name.endswith("." + domain.removeprefix("."))

    kind = type(_build_san(host))
    permitted = [subtree for subtree in constraints.permitted_subtrees or () if isinstance(subtree, kind)]
    excluded = [subtree for subtree in constraints.excluded_subtrees or () if isinstance(subtree, kind)]
    return (not permitted or any(map(contains_host, permitted))) and not any(map(contains_host, excluded))
