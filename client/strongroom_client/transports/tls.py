"""Loading of TLS certificates and keys from users' files. Errors name the file and the cause."""

import codecs
import os
import ssl
from typing import Final

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_client.decoding import decode_document
from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
lazy from strongroom_client.common.paths import is_file, path_exists, walk_files

_DER_SEQUENCE_TAG: Final = b"\x30"
"""The first byte of DER data; PEM never starts with it."""


def create_tls_context(settings: Settings) -> ssl.SSLContext:
    """Create a TLS 1.2+ client context. A configured CA replaces the system's CAs. Raises SettingsInvalid."""
    verification = Verification.NONE if settings.skip_verify else Verification.FULL
    has_own_cas = bool(settings.ca_cert or settings.ca_cert_pem or settings.ca_path)
    context = create_client_context(verification, has_own_cas=has_own_cas)
    if not settings.skip_verify:
        _load_cas(context, settings)
    if bool(settings.client_cert) != bool(settings.client_key):
        raise SettingsInvalid("both client cert and client key must be provided")
    if settings.client_cert:
        _load_client_certificate(context, settings.client_cert, settings.client_key)
    return context


def select_tls_settings(settings: Settings) -> Settings:
    """Return only the settings that a TLS context depends on."""
    return Settings(
        ca_cert=settings.ca_cert,
        ca_cert_pem=settings.ca_cert_pem,
        ca_path=settings.ca_path,
        client_cert=settings.client_cert,
        client_key=settings.client_key,
        skip_verify=settings.skip_verify,
    )


class TLSContextCache:
    """Creates each TLS context once, and parses the system's CA bundle only if needed.

    OpenSSL trusts a bundle and a hashed directory, which usually have the same CAs. Parsing the bundle takes longer
    than most commands, while only the needed CA is read from the directory.
    """

    def __init__(self) -> None:
        self._contexts: dict[Settings, ssl.SSLContext] = {}
        self._directory_context: ssl.SSLContext | None = None

    def load(self, settings: Settings) -> ssl.SSLContext:
        """Return a context that may lack the bundle. If verification fails with it, try `load_with_bundle`."""
        key = select_tls_settings(settings)
        if key in self._contexts or key != Settings():
            return self.load_with_bundle(settings)
        if self._directory_context is None and (directory := _find_hashed_directory()):
            context = create_client_context(Verification.FULL, has_own_cas=True)
            context.load_verify_locations(capath=directory)
            self._directory_context = context
        return self._directory_context or self.load_with_bundle(settings)

    def load_with_bundle(self, settings: Settings) -> ssl.SSLContext:
        """Return the context of `create_tls_context`. Raises SettingsInvalid."""
        key = select_tls_settings(settings)
        if key not in self._contexts:
            self._contexts[key] = create_tls_context(key)
        return self._contexts[key]


def _find_hashed_directory() -> str | None:
    """Return the system's CA directory if it contains the bundle, which shows that one tool maintains both."""
    bundle, directory, *_ = ssl.get_default_verify_paths()
    if not bundle or not directory:
        return None
    if os.path.dirname(os.path.realpath(bundle)) != os.path.realpath(directory):  # noqa: PTH120  -- pathlib costs 5 ms
        return None
    try:
        is_hashed = any(name.endswith(".0") for name in os.listdir(directory))  # noqa: PTH208
        may_distrust_cas = b"TRUSTED CERTIFICATE" in _read_file(bundle)  # such an entry overrides the directory
    except OSError, SettingsInvalid:
        return None
    return directory if is_hashed and not may_distrust_cas else None


def _load_cas(context: ssl.SSLContext, settings: Settings) -> None:
    if settings.ca_cert:
        _load_ca_file(context, settings.ca_cert)
    elif settings.ca_cert_pem:
        try:
            context.load_verify_locations(cadata=_strip_non_ascii(settings.ca_cert_pem))
        except ssl.SSLError as error:
            raise _build_ca_error(settings.ca_cert_pem, "VAULT_CACERT_BYTES") from error
    elif settings.ca_path:
        try:
            paths = list(walk_files(settings.ca_path))
        except OSError as error:
            raise _build_load_error(f"open {error.filename}: {(error.strerror or '').lower()}") from error
        for path in paths:
            _load_ca_file(context, path)


def _load_ca_file(context: ssl.SSLContext, path: str) -> None:
    """Trust the certificates in a file: DER, or PEM, which may have a byte-order mark."""
    content = _read_file(path)
    try:
        if content.startswith(_DER_SEQUENCE_TAG):
            context.load_verify_locations(cadata=content)
        elif content.startswith(codecs.BOM_UTF8):  # OpenSSL before 3.0 would skip the first certificate
            context.load_verify_locations(cadata=_strip_non_ascii(_decode_file(content, path)))
        else:
            context.load_verify_locations(cafile=path)
    except ssl.SSLError as error:
        raise _build_ca_error(_decode_file(content, path), path) from error
    except OSError as error:
        raise _build_load_error(f"open {path}: {(error.strerror or '').lower()}") from error


def _load_client_certificate(context: ssl.SSLContext, cert: str, key: str) -> None:
    """Load the client certificate and key, which OpenSSL can read only from files."""
    from strongroom_client.common.pem_files import CERTIFICATE, KEY, diagnose_pem  # noqa: PLC0415  -- rarely needed

    for path, label in ((cert, CERTIFICATE), (key, KEY)):
        content = _read_file(path)
        if b"\r" in content and b"\n" not in content and not content.startswith(_DER_SEQUENCE_TAG):
            raise _build_load_error(f"{path} has CR line endings: convert them to LF")
        if (diagnosis := diagnose_pem(content, path, label)) and is_file(path, on_error=False):
            raise _build_load_error(diagnosis)
    try:
        context.load_cert_chain(cert, key)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise _build_load_error(f"the private key in {key} does not match the certificate in {cert}") from error
        reason = (error.reason or "unknown").lower().replace("_", " ")
        raise _build_load_error(f"{cert} or {key} is corrupt: {reason}") from error
    except OSError as error:
        raise _build_load_error(f"open {cert} or {key}: {(error.strerror or '').lower()}") from error


def _read_file(path: str) -> bytes:
    """Read a file, but return no bytes for a pipe, which can be read only once. Raises SettingsInvalid."""
    if path_exists(path, on_error=False) and not is_file(path, on_error=True):  # `open` reports an error
        return b""
    try:
        with open(path, "rb") as file:  # noqa: PTH123
            return file.read()
    except OSError as error:
        from strongroom_client.common.pem_files import describe_path  # noqa: PLC0415  -- needed only for errors

        raise _build_load_error(f"open {describe_path(path)}: {(error.strerror or '').lower()}") from error


def _decode_file(content: bytes, path: str) -> str:
    try:
        return decode_document(content, path)
    except ValueError as error:
        raise _build_load_error(str(error)) from error


def _strip_non_ascii(text: str) -> str:
    """Drop non-ASCII characters, which `ssl` rejects and which PEM can contain only in comments."""
    return text.encode("ascii", "ignore").decode()


def _build_ca_error(text: str, name: str) -> SettingsInvalid:
    from strongroom_client.common.pem_files import CERTIFICATE, diagnose_pem  # noqa: PLC0415  -- needed only for errors

    return _build_load_error(
        diagnose_pem(text.encode(errors="replace"), name, CERTIFICATE) or f"{name}: the certificate is corrupt"
    )


def _build_load_error(reason: str) -> SettingsInvalid:
    return SettingsInvalid(f"Error loading TLS files: {reason}")
