"""Parse and validate the `seal "transit"` stanza."""

import ssl
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote, urlsplit

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_client.common.urls import is_https
from strongroom_node.sdk.crypto.certificates import load_certificate_files, trust_file
from strongroom_node.seals.stanza import SealStanza

_TLS_FILES: Final = ("tls_ca_cert", "tls_client_cert", "tls_client_key")


@dataclass(frozen=True, slots=True)
class TransitSettings:
    """The transit key's location and the connection settings. The `repr` omits the token."""

    address: str
    mount_path: str
    key_name: str
    token: str = field(default="", repr=False)
    namespace: str = ""
    key_id_prefix: str = ""
    is_renewal_enabled: bool = True
    tls: ssl.SSLContext | None = field(default=None, repr=False)
    """None for an address without TLS."""
    tls_server_name: str = ""

    def build_path(self, operation: str) -> str:
        """Return the path below `/v1/` of a transit operation with this key."""
        return f"{quote(self.mount_path)}/{operation}/{quote(self.key_name, safe='')}"


def read_settings(stanza: SealStanza) -> TransitSettings:
    """Parse the stanza and load its TLS files, which are never reloaded. Raises SealConfigInvalid."""
    address = _parse_address(stanza)
    mount_path = stanza.require_string("mount_path").strip("/")
    if not mount_path or ".." in mount_path.split("/"):
        raise stanza.build_error("mount_path is not a valid mount path")
    token = stanza.get_string("token")
    namespace = stanza.get_string("namespace").strip("/")
    for name, value in (("token", token), ("namespace", namespace)):
        if not value.isascii() or not value.isprintable():  # both are sent as HTTP headers
            raise stanza.build_error(f"{name} must be printable ASCII")
    return TransitSettings(
        address=address,
        mount_path=mount_path,
        key_name=stanza.require_string("key_name"),
        token=token,
        namespace=namespace,
        key_id_prefix=stanza.get_string("key_id_prefix"),
        is_renewal_enabled=not stanza.get_boolean("disable_renewal"),
        tls=_build_tls_context(stanza) if is_https(address) else None,
        tls_server_name=stanza.get_string("tls_server_name"),
    )


def _parse_address(stanza: SealStanza) -> str:
    address = stanza.require_string("address").rstrip("/")
    try:
        url_parts = urlsplit(address)
        is_valid = bool(url_parts.hostname) and (url_parts.port is None or url_parts.port > 0)
    except ValueError:
        raise stanza.build_error("address is not a URL") from None
    if url_parts.scheme not in ("http", "https") or not is_valid:
        raise stanza.build_error("address must be a URL that begins with https:// or http://")
    if url_parts.username is not None or url_parts.query or url_parts.fragment:
        raise stanza.build_error("address must not contain user info, a query or a fragment")
    return f"{url_parts.scheme}://{url_parts.netloc}{url_parts.path}"


def _build_tls_context(stanza: SealStanza) -> ssl.SSLContext:
    """Build a context for TLS 1.2 or later. A configured CA replaces the system's CAs."""
    ca_file, certificate, key = (stanza.get_string(name) for name in _TLS_FILES)
    if bool(certificate) != bool(key):
        raise stanza.build_error("tls_client_cert and tls_client_key must be set together")
    if "-----BEGIN" in key:
        raise stanza.build_error("tls_client_key must be, or refer to, the path of a key file, not its content")
    verification = Verification.NONE if stanza.get_boolean("tls_skip_verify") else Verification.FULL
    try:
        context = create_client_context(verification, has_own_cas=bool(ca_file))
        if ca_file and verification is Verification.FULL:
            trust_file(context, ca_file)
        if certificate:
            load_certificate_files(context, certificate, key)
    except OSError as error:  # includes ssl.SSLError
        raise stanza.build_error(f"cannot read a TLS file: {error.strerror or 'not PEM'}") from None
    except ValueError as error:
        raise stanza.build_error(f"tls_client_key: {error}") from None
    return context
