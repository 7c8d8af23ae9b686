"""Listener certificates that the node renews itself: through a role of a `pki` mount, or from a `CertificateSource`.

Each listener has one file with its key, certificate and chain. A sealed node serves from that file, and a crash leaves
either the old pair or the new one. The private key is generated locally and is never part of a request.
"""

import asyncio
import datetime as dt
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Protocol

import structlog
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.crypto.x509 import COMMON_NAME_CHARACTERS_MAX
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.server.development import VALIDITY, build_san, create_certificate_builder
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.errors import StorageError
from strongroom_storage.files import replace_file

POLICY: Final = "listener"
"""The policy with which operators allow nodes to request their certificates."""

TOKEN_TTL_SECONDS: Final = 60.0
"""TTL of the token for one signing request, which may have to wait for an active node."""

CHECK_INTERVAL_SECONDS_MIN: Final = 0.25
CHECK_INTERVAL_SECONDS_MAX: Final = 60.0
_CHECKS_PER_LIFETIME: Final = 60
"""Number of renewal checks over a certificate's lifetime, within the bounds of the check interval."""

_EXPIRED_AGE: Final = VALIDITY + dt.timedelta(minutes=1)
_log = structlog.get_logger("server")


class CertificateSource(Protocol):
    """An external CA, which `server/acme` implements. It does not need the core."""

    def configure(self, listeners: Sequence[ListenerConfig]) -> None:
        """Apply the listeners' settings. Raises ConfigInvalid, and then changes nothing."""

    async def renew(self) -> float:
        """Renew the certificates that are due, and return the seconds until the next check."""

    def list_errors(self) -> Mapping[str, str]:
        """Return why each certificate was not renewed, by the label of its listener."""

    def close(self) -> None:
        """Close the source's sockets. A later `renew` reopens them."""


def compute_renewal_time(certificate: x509.Certificate) -> float:
    """Return the start of the last third of a certificate's lifetime, in Unix seconds."""
    not_after = certificate.not_valid_after_utc
    return (not_after - (not_after - certificate.not_valid_before_utc) / 3).timestamp()


def is_renewal_due(certificate: x509.Certificate, names: Sequence[str], now: float) -> bool:
    """Return whether a certificate is due for renewal.

    It is due in the last third of its lifetime, if it is self-signed, or if its SANs differ from `names`. Empty `names`
    skips the SAN comparison.
    """
    return (
        now >= compute_renewal_time(certificate)
        or is_self_signed(certificate)
        or (bool(names) and _read_sans(certificate) != set(_build_sans(names)))
    )


def compute_check_delay(certificate: x509.Certificate) -> float:
    """Return the number of seconds until the certificate's next check."""
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    return min(
        CHECK_INTERVAL_SECONDS_MAX, max(CHECK_INTERVAL_SECONDS_MIN, lifetime.total_seconds() / _CHECKS_PER_LIFETIME)
    )


def create_bootstrap_certificate(config: ListenerConfig) -> None:
    """Create a self-signed bootstrap certificate for a `tls_pki_path` or ACME listener without a usable file.

    That of an ACME listener has already expired. No public client would trust it, so the node's health and metrics
    must report an invalid certificate. Raises TLSInvalid.
    """
    path = Path(config.tls_cert_file)
    if not (config.tls_pki_path or config.uses_acme) or config.tls_disable or load_stored_certificate(path) is not None:
        return
    names = config.acme_names if config.uses_acme else config.tls_pki_names
    issued_at = dt.datetime.now(dt.UTC) - (_EXPIRED_AGE if config.uses_acme else dt.timedelta())
    key = ec.generate_private_key(ec.SECP256R1())
    subject = _build_subject(names)
    builder = create_certificate_builder(subject, subject, key, key, issued_at, is_ca=False).add_extension(
        x509.SubjectAlternativeName(_build_sans(names)), critical=False
    )
    try:
        if config.uses_acme:
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
        store_key_pair(path, key, builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode())
    except OSError as error:
        raise TLSInvalid(f"{path}: {error.strerror}") from error
    _log.warning(
        "listener has no signed certificate yet", listener=config.address, path=config.tls_pki_path or str(path)
    )


class ListenerCertificateRenewer:
    """Renewal of this node's listener certificates.

    Signing requests carry a token, and are authorized and audited like any client's request.
    """

    def __init__(self, core: Core, reload: Callable[[], bool], now: Callable[[], float] = time.time) -> None:
        """Initialize the renewal. `reload` makes the listeners reread their files; `now` returns Unix seconds."""
        self._core = core
        self._reload = reload
        self._now = now
        self._wake_event = asyncio.Event()
        self._requested_names: dict[str, tuple[str, ...]] = {}
        """The names last requested, by certificate file. A role may issue a certificate with different names."""
        self._source: CertificateSource | None = None

    def configure(self, listeners: Sequence[ListenerConfig], create_source: Callable[[], CertificateSource]) -> None:
        """Pass the settings to the source, which is created once a listener needs it. Raises ConfigInvalid."""
        if self._source is None and any(listener.uses_acme for listener in listeners):
            self._source = create_source()
        if self._source is not None:
            self._source.configure(listeners)

    def list_errors(self) -> Mapping[str, str]:
        """Return why the source has not renewed each certificate, by the label of its listener."""
        return {} if self._source is None else self._source.list_errors()

    def wake(self) -> None:
        """Trigger an immediate check, as after a SIGHUP."""
        self._wake_event.set()

    async def run(self, listeners: Callable[[], Sequence[ListenerConfig]]) -> None:
        """Renew certificates as they become due. Runs until canceled."""
        try:
            await self._renew_repeatedly(listeners)
        finally:
            if self._source is not None:
                self._source.close()

    async def _renew_repeatedly(self, listeners: Callable[[], Sequence[ListenerConfig]]) -> None:
        while True:
            managed_listeners = [config for config in listeners() if config.tls_pki_path and not config.tls_disable]
            delays = [await self._renew_if_due(config) for config in managed_listeners]
            if self._source is not None:
                delays.append(await self._source.renew())
            with suppress(TimeoutError):
                async with asyncio.timeout(min(delays, default=CHECK_INTERVAL_SECONDS_MAX)):
                    await self._wake_event.wait()
            self._wake_event.clear()

    async def _renew_if_due(self, config: ListenerConfig) -> float:
        """Renew one certificate if it is due, and return the seconds until the next check."""
        path = Path(config.tls_cert_file)
        stored_certificate = load_stored_certificate(path)
        names = () if self._requested_names.get(config.tls_cert_file) == config.tls_pki_names else config.tls_pki_names
        delay = CHECK_INTERVAL_SECONDS_MAX if stored_certificate is None else compute_check_delay(stored_certificate)
        if self._core.seal_manager.is_sealed or (
            stored_certificate is not None and not is_renewal_due(stored_certificate, names, self._now())
        ):
            return delay
        key = ec.generate_private_key(ec.SECP256R1())
        try:
            chain_pem = await self._request_certificate(config, key)
            await asyncio.to_thread(store_key_pair, path, key, chain_pem)
        except (RequestError, StorageError, OSError) as error:
            expiry = "" if stored_certificate is None else stored_certificate.not_valid_after_utc.isoformat()
            _log.warning("certificate was not renewed", listener=config.address, reason=str(error), not_after=expiry)
            return delay
        self._requested_names[config.tls_cert_file] = config.tls_pki_names
        self._reload()
        _log.info("certificate renewed", listener=config.address)
        return compute_check_delay(x509.load_pem_x509_certificate(chain_pem.encode()))

    async def _request_certificate(self, config: ListenerConfig, key: ec.EllipticCurvePrivateKey) -> str:
        """Request a certificate for a key, and return it with its chain as PEM. Raises RequestError or StorageError."""
        names = _build_sans(config.tls_pki_names)
        csr = (
            x509.CertificateSigningRequestBuilder()
            .subject_name(_build_subject(config.tls_pki_names))
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(key, hashes.SHA256())
        )
        token, _ = await self._core.components.tokens.create(
            TokenEntry(
                key="",
                type="batch",
                policies=(POLICY,),
                no_default_policy=True,
                path=f"auth/token/{POLICY}",
                display_name=f"{POLICY}-{config.address}",
                creation_time=self._now(),
                creation_ttl=TOKEN_TTL_SECONDS,
            )
        )
        data: dict[str, Any] = {
            "csr": csr.public_bytes(serialization.Encoding.PEM).decode(),
            "remove_roots_from_chain": True,
        }
        request = Request(
            Operation.UPDATE, config.tls_pki_path, data, id=random_uuid(), token=token, remote_address="127.0.0.1"
        )
        response = await self._core.dispatcher.handle(request)
        response_data = {} if response is None or response.data is None else response.data
        if "certificate" not in response_data:
            raise BadRequest(f"{config.tls_pki_path} returned no certificate")
        return "\n".join([response_data["certificate"], *response_data.get("ca_chain", ())]) + "\n"


def load_stored_certificate(path: Path) -> x509.Certificate | None:
    """Load the certificate from a file that also holds its key. Return None if the file is missing or corrupt."""
    try:
        content = path.read_bytes()
        certificate = x509.load_pem_x509_certificate(content)
        # The key is the node's own, and validating a large RSA key would block the event loop for seconds.
        key = serialization.load_pem_private_key(content, None, unsafe_skip_rsa_key_validation=True)
    except (OSError, *PARSE_ERRORS):
        return None
    return certificate if key.public_key() == certificate.public_key() else None


def is_self_signed(certificate: x509.Certificate) -> bool:
    """Return whether the certificate's own key signed it. Names are not enough: a CA may have the same subject."""
    try:
        certificate.verify_directly_issued_by(certificate)
    except (InvalidSignature, *PARSE_ERRORS):
        return False
    return True


def store_key_pair(path: Path, key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey, certificates: str) -> None:
    """Replace a file with a key and its PEM certificates, with mode 0600. Raises OSError."""
    key_pem = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    replace_file(path, key_pem + certificates.encode())


def _build_subject(names: Sequence[str]) -> x509.Name:
    """Build a subject whose CN is the first name of at most 64 characters. Longer names appear only as SANs."""
    common_names = [name for name in names if len(name) <= COMMON_NAME_CHARACTERS_MAX][:1]
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name) for name in common_names])


def _build_sans(names: Sequence[str]) -> list[x509.GeneralName]:
    return [build_san(name) for name in dict.fromkeys(names)]


def _read_sans(certificate: x509.Certificate) -> set[x509.GeneralName]:
    try:
        return set(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return set()
