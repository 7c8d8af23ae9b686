"""A PKI mount and its storage layout."""

import asyncio
import hashlib
from collections import defaultdict
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.hashes import HashAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import ocsp

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.batch import BatchScheduler, Steps, run_unbatched, wrap_as_job
from strongroom_node.engines.pki.records import (
    CAKey,
    CertificateURLs,
    ClusterURLs,
    CRLConfig,
    CRLManifest,
    DeltaCRL,
    Issuer,
    NameDirectory,
    Role,
)
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.extensions import decode_basic_constraints, decode_subject_key_id
from strongroom_node.engines.pki.x509.keypair import ExternalKey, SigningKey, load_private_der, load_public_der
from strongroom_node.engines.pki.x509.name_constraints import DNSConstraints, decode_dns_constraints
from strongroom_node.engines.pki.x509.signer import CASigner, is_slow_key
from strongroom_node.engines.pki.x509.validity import ValidityLimits
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest, BadRequestAs500
from strongroom_node.sdk.internal.caching_engine import CachingEngine
from strongroom_node.sdk.records import Records
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

ROLES: Final = Records("role/", Role)
KEY_PREFIX: Final = "key/"
ISSUER_PREFIX: Final = "issuer/"
CERTIFICATE_PREFIX: Final = "cert/"
"""`cert/<serial number>`."""
URLS: Final = Records("config/urls", CertificateURLs)
CLUSTER_CONFIG: Final = Records("config/cluster", ClusterURLs)
CRL_CONFIG: Final = Records("config/crl", CRLConfig)
KEY_DIRECTORY: Final = "config/keys"
ISSUER_DIRECTORY: Final = "config/issuers"
"""Storage keys of the two `NameDirectory` records: indexes that map IDs to names and record the default ID."""

ISSUERS_MAX: Final = 256
"""Maximum issuers per mount, and also maximum keys. Chain building searches all of them."""

OCSP_SIGNATURES_MAX: Final = 4
"""Maximum concurrent HSM calls for a mount's OCSP responses, so that anonymous clients leave capacity for issuance."""

ISSUING_CERTIFICATES: Final = "issuing-certificates"
CRL_SIGNING: Final = "crl-signing"
_EMPTY_DIRECTORY: Final = NameDirectory()
_NO_URLS: Final = CertificateURLs()
_NO_CLUSTER_URLS: Final = ClusterURLs()
DEFAULT_CRL_CONFIG: Final = CRLConfig(max_crl_entries=100_000)
"""Vault's default CRL settings. The default of `max_crl_entries` in `CRLConfig` is part of the stored format."""


class LoadedKey:
    """A loaded CA key, cached between requests."""

    def __init__(self, packed: bytes) -> None:
        self.stored: CAKey = records.decode_key(packed)

    @cached_property
    def signing_key(self) -> SigningKey:
        """Return the private key, or the external key that takes its place."""
        if self.stored.external_key_ref:
            return ExternalKey(self.stored.external_key_ref, load_public_der(self.stored.public))
        return load_private_der(self.stored.private)


class LoadedIssuer:
    """An issuer with its parsed certificate, cached between requests."""

    def __init__(self, packed: bytes) -> None:
        self.stored: Issuer = records.decode_issuer(packed)
        self.certificate = ParsedCertificate(self.stored.certificate)
        self.not_after = int(self.certificate.not_valid_after_utc.timestamp())
        self._hashes: dict[str, tuple[bytes, bytes]] = {}
        self._signer: CASigner | None = None

    @cached_property
    def pem(self) -> str:
        """Return the certificate in PEM, without a trailing newline."""
        return encode_pem("CERTIFICATE", self.stored.certificate)

    @cached_property
    def authority_key_id(self) -> x509.AuthorityKeyIdentifier:
        """Return the authority key identifier for certificates that this issuer signs."""
        identifier = decode_subject_key_id(self.certificate.extensions)
        if identifier is None:
            return x509.AuthorityKeyIdentifier.from_issuer_public_key(self.certificate.public_key())
        return x509.AuthorityKeyIdentifier(identifier, None, None)

    @cached_property
    def ocsp_stub_certificate(self) -> x509.Certificate:
        """Return a stub certificate with the issuer's public key, for the library's OCSP builders."""
        return self.certificate.build_ocsp_responder_stub()

    def get_signer(self, key: SigningKey) -> CASigner:
        """Return a signer for this issuer and key, cached until the key object changes."""
        if self._signer is None or self._signer.key is not key:
            self._signer = CASigner(self.certificate.subject, key, self.authority_key_id)
        return self._signer

    @cached_property
    def ca_id(self) -> str:
        """Return the ID of the CA that revocations belong to.

        The ID is a hash of the subject and the public key, so all certificates of one CA have the same ID.
        """
        return hashlib.sha256(self.certificate.subject.public_bytes() + self.public_key_der).hexdigest()[:16]

    @cached_property
    def public_key_der(self) -> bytes:
        """Return the public key as a SubjectPublicKeyInfo."""
        return self.certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)

    def compute_ocsp_hashes(self, algorithm: HashAlgorithm) -> tuple[bytes, bytes]:
        """Hash the subject and the public key, by which an OCSP request identifies this issuer (RFC 6960, 4.1.1).

        Raises ValueError for an algorithm that OCSP does not use.
        """
        digests = self._hashes.get(algorithm.name)
        if digests is None:
            # The library hashes the *issuer* name of its first argument, so only the key hash is usable.
            stub = self.ocsp_stub_certificate
            request = ocsp.OCSPRequestBuilder().add_certificate(stub, stub, algorithm).build()
            name_hash = hashlib.new(algorithm.name, self.certificate.subject.public_bytes(), usedforsecurity=False)
            digests = self._hashes[algorithm.name] = name_hash.digest(), request.issuer_key_hash
        return digests

    @cached_property
    def dns_constraints(self) -> DNSConstraints:
        """Return the issuer's DNS name constraints."""
        return decode_dns_constraints(self.certificate.extensions)

    @cached_property
    def path_length(self) -> int | None:
        """Return the path length constraint: how many CAs may follow this one, or None for any number."""
        constraints = decode_basic_constraints(self.certificate.extensions)
        return None if constraints is None else constraints.path_length


class PKIEngine(CachingEngine):
    """A PKI mount."""

    def __init__(self, context: MountContext) -> None:
        """Initialize the caches, and the locks that let concurrent revocations share one CRL rebuild."""
        super().__init__(context)
        self.crl_publish_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """One lock per CA, so that a slow HSM of one CA does not delay the revocations of another."""
        self.ocsp_signing_semaphore = asyncio.Semaphore(OCSP_SIGNATURES_MAX)
        self.ocsp_waiter_count = 0
        self.batch_scheduler = BatchScheduler()
        self.ocsp_cache: dict[bytes, Any] = {}
        """Cached OCSP responses by request, each with the inputs that it was built from."""
        self.empty_delta_crls: dict[str, tuple[CRLManifest, DeltaCRL]] = {}
        """For each CA without a stored delta CRL: its complete CRL, and the empty delta CRL signed for it."""
        self.encoded_crls: dict[tuple[str, str], tuple[CRLManifest | None, bytes]] = {}
        """The complete CRLs that were served since the last sweep, by CA and content type."""
        self.file_versions: dict[str, Any] = {}
        """For If-Modified-Since: the version of each CA certificate or CRL by path, and when this node first saw it."""

    def sweep_caches(self) -> None:
        """Evict the encoded CRLs, and the OCSP responses, which would retain the key of a deleted issuer."""
        self.encoded_crls.clear()
        self.ocsp_cache.clear()

    def now(self) -> int:
        """Return the current time in Unix seconds."""
        return int(self.system.now())

    @property
    def is_time_disputed(self) -> bool:
        """Return whether `now` may be far ahead, so that a certificate that seems expired may still be valid."""
        return self.system._is_time_disputed()  # noqa: SLF001 -- not part of the plugin API

    def get_role(self, name: str) -> Role:
        """Return the role with this name. Raises BadRequest."""
        role = ROLES.get(self.view, name)
        if role is None:
            raise BadRequest(f"unknown role: {name}")
        return role

    def get_key_directory(self) -> NameDirectory:
        """Return the IDs and names of the mount's keys, and the default key."""
        return load_directory(self.view, KEY_DIRECTORY)

    def get_issuer_directory(self) -> NameDirectory:
        """Return the IDs and names of the mount's issuers, and the default issuer."""
        return load_directory(self.view, ISSUER_DIRECTORY)

    def get_issuer(self, issuer_id: str) -> LoadedIssuer:
        """Return the issuer with this ID. Raise BadRequest if it has since been deleted."""
        return load_issuer(self.view, issuer_id)

    def get_chain(self, issuer: LoadedIssuer) -> list[LoadedIssuer]:
        """Return an issuer's chain, from the issuer itself up to the root if the mount has it."""
        return [self.get_issuer(issuer_id) for issuer_id in issuer.stored.effective_chain]

    def find_issuer(self, reference: str) -> str:
        """Resolve an issuer reference to its ID. Raises BadRequest."""
        return find_issuer(self.get_issuer_directory(), reference)

    def find_issuer_or_raise_500(self, reference: str) -> str:
        """Resolve a reference like `find_issuer`, but fail with 500, by which Terraform recognizes a deleted issuer."""
        try:
            return self.find_issuer(reference)
        except BadRequest as error:
            raise BadRequestAs500(*error.messages) from None

    def get_signer(self, issuer_id: str, issuer: LoadedIssuer, usage: str) -> CASigner:
        """Return an issuer's signer. Raise BadRequest if the issuer lacks the usage or its key."""
        if usage not in issuer.stored.usage:
            is_revoked = issuer.stored.revoked_at and usage == ISSUING_CERTIFICATES
            advice = "it is revoked: name another in `config/issuers` or the role" if is_revoked else "see its `usage`"
            raise BadRequest(f"issuer {issuer_id} may not be used for {usage}; {advice}")
        key = self.view.get_cached(KEY_PREFIX + issuer.stored.key, LoadedKey) if issuer.stored.key else None
        if key is None:
            raise BadRequest(
                "could not fetch the CA certificate (was one set?): unable to fetch corresponding key for issuer "
                f"{issuer_id}; unable to use this issuer for signing"
            )
        return issuer.get_signer(key.signing_key)

    def get_validity_limits(self, issuer: LoadedIssuer | None = None) -> ValidityLimits:
        """Return the validity limits that the mount and an issuer impose."""
        default_ttl, max_ttl = int(self.system.default_lease_ttl()), int(self.system.max_lease_ttl())
        if issuer is None:
            return ValidityLimits(default_ttl, max_ttl)
        return ValidityLimits(default_ttl, max_ttl, issuer.not_after, issuer.stored.leaf_not_after_behavior)

    def get_mount_urls(self) -> CertificateURLs:
        """Return the mount's URLs, with their templates unexpanded."""
        return URLS.get(self.view) or _NO_URLS

    def get_crl_config(self) -> CRLConfig:
        """Return the CRL and OCSP configuration."""
        return CRL_CONFIG.get(self.view) or DEFAULT_CRL_CONFIG

    def get_cluster_config(self) -> ClusterURLs:
        """Return the mount's external URLs."""
        return CLUSTER_CONFIG.get(self.view) or _NO_CLUSTER_URLS

    def run_steps[T](self, key: object, steps: Steps[T]) -> Awaitable[T]:
        """Run a job that uses a key. `steps` is a generator that yields between the steps of the job.

        If the key is slow to use, the job runs in a thread. Otherwise it is interleaved with other requests' jobs.
        With an external key, this waits for the HSM and raises the errors of `ExternalKeys.sign`.
        """
        if isinstance(key, ExternalKey):
            return self._run_external_steps(key, steps)
        return (
            self.system.run_blocking(run_unbatched, steps)
            if is_slow_key(key)
            else self.batch_scheduler.run_steps(steps)
        )

    async def _run_external_steps[T](self, key: ExternalKey, steps: Steps[T]) -> T:
        external_keys = self.system.external_keys
        signature = None
        while True:
            try:
                request = steps.send(signature)
            except StopIteration as stop:
                result: T = stop.value
                return result
            signature = None
            if request is not None:
                signature = await external_keys.sign(key.reference, key.public, request.data, request.scheme)

    def run[T](self, key: object, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run a single function that uses a key, scheduled as in `run_steps`."""
        return self.run_steps(key, wrap_as_job(work, *args))

    def require_active(self) -> None:
        """Raise NotActive on a node that may not write. Call this before slow or non-repeatable work."""
        self.view.transaction()


def load_directory(store: StorageView | Transaction, path: str) -> NameDirectory:
    """Read the directory (IDs, names and default) of issuers or keys from a view or a transaction."""
    return store.get_cached(path, records.decode_directory) or _EMPTY_DIRECTORY


def load_issuer(store: StorageView | Transaction, issuer_id: str) -> LoadedIssuer:
    """Load the issuer with this ID. Raises BadRequest."""
    issuer = store.get_cached(ISSUER_PREFIX + issuer_id, LoadedIssuer)
    if issuer is None:
        raise BadRequest(f"unable to find PKI issuer for reference: {issuer_id}")
    return issuer


def find_issuer(directory: NameDirectory, reference: str) -> str:
    """Resolve an issuer reference to its ID; an empty reference means the default. Raises BadRequest."""
    issuer_id = directory.find(reference or "default")
    if issuer_id is None:
        if reference in {"", "default"}:
            raise BadRequest(
                "could not fetch the CA certificate (was one set?): no default issuer currently configured"
            )
        raise BadRequest(f"unable to find PKI issuer for reference: {reference[:64]}")
    return issuer_id
