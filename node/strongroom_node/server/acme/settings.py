"""Validation of the listeners' `tls_acme_*` settings, and of the files that they name."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import combinations
from pathlib import Path
from typing import Final

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.sdk.acme.client import check_directory_url
from strongroom_node.sdk.acme.keys import ExternalAccountBinding, encode_key, parse_key
from strongroom_node.sdk.acme.resources import IDENTIFIERS_MAX
from strongroom_node.sdk.names.hosts import is_hostname, parse_ip_address
from strongroom_node.sdk.web import create_tls_context

DEFAULT_DIRECTORY_URL: Final = "https://acme-v02.api.letsencrypt.org/directory"

_HTTP_PORT: Final = 80
_PORTS: Final = range(1 << 16)
_KEY_TYPES: Final = {
    "p256": "ec-256",
    "p384": "ec-384",
    "rsa2048": "rsa-2048",
    "rsa4096": "rsa-4096",
    "rsa8192": "rsa-8192",
}
"""The client's name for each of OpenBao's key types, except `ed25519`, which browsers reject."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ACMESettings:
    """How one certificate is ordered. Listeners with equal settings share it."""

    names: tuple[str, ...]
    key_type: str
    certificate_file: Path
    directory_url: str
    ca_root_pem: str
    email: str
    binding: ExternalAccountBinding | None
    shared_account_key: bytes = field(repr=False)
    """The key of `tls_acme_account_key_file` in DER, or empty."""
    challenge_address: tuple[str, int]

    @property
    def state_file(self) -> Path:
        """Return the file of the `OrderState`."""
        return self.certificate_file.with_suffix(".json")

    @property
    def account_key_file(self) -> Path:
        """Return the file of the node's own account key, which is used unless a key is shared."""
        return self.certificate_file.with_name("acme-account.key")


def load_acme_settings(listeners: Iterable[ListenerConfig]) -> dict[str, ACMESettings]:
    """Return the settings of the listeners that use ACME, by address. Raises ConfigInvalid."""
    settings_by_address = {}
    for listener in listeners:
        if listener.uses_acme:
            try:
                settings_by_address[listener.address] = _load_settings(listener)
            except ValueError as error:
                raise ConfigInvalid(f"listener {listener.address}: {error}") from None
    for (address, settings), (other_address, other) in combinations(settings_by_address.items(), 2):
        if _is_conflicting(settings, other):
            raise ConfigInvalid(
                f"listeners {address} and {other_address} share a name in tls_acme_domains, so their other tls_acme_*"
                " settings must be equal, except for tls_acme_key_type"
            )
    return settings_by_address


def _is_conflicting(settings: ACMESettings, other: ACMESettings) -> bool:
    """Return whether a name would have two accounts, between which the responder could not choose."""
    if set(settings.names).isdisjoint(other.names):
        return False
    file = settings.certificate_file.with_name(other.certificate_file.name)
    return replace(settings, names=other.names, key_type=other.key_type, certificate_file=file) != other


def _load_settings(listener: ListenerConfig) -> ACMESettings:
    if listener.tls_acme_disable_http_challenge:
        raise ValueError(
            "tls_acme_disable_http_challenge leaves no challenge, because TLS-ALPN-01 is not supported; remove it, let"
            " an agent or an ACME client write tls_cert_file and set tls_auto_reload, or use tls_pki_path"
        )
    key_type = _KEY_TYPES.get(listener.tls_acme_key_type or "p256")
    if key_type is None:
        raise ValueError(f"tls_acme_key_type must be one of {', '.join(_KEY_TYPES)}")
    if listener.tls_acme_http_challenge_port not in _PORTS:
        raise ValueError("tls_acme_http_challenge_port must be a port number")
    try:
        binding = ExternalAccountBinding.parse(listener.tls_acme_eab_key_id, listener.tls_acme_eab_mac_key)
    except ValueError as error:
        raise ValueError(f"tls_acme_eab_key_id and tls_acme_eab_mac_key: {error}") from None
    return ACMESettings(
        names=_parse_names(listener),
        key_type=key_type,
        certificate_file=Path(listener.tls_cert_file),
        directory_url=_parse_directory_url(listener.tls_acme_ca_directory),
        ca_root_pem=_load_ca_root(listener.tls_acme_ca_root),
        email=listener.tls_acme_email,
        binding=binding,
        shared_account_key=_load_shared_key(listener.tls_acme_account_key_file),
        challenge_address=(
            listener.tls_acme_challenge_host.strip("[]"),
            listener.tls_acme_http_challenge_port or _HTTP_PORT,
        ),
    )


def _parse_names(listener: ListenerConfig) -> tuple[str, ...]:
    names = listener.acme_names
    if not 0 < len(names) <= IDENTIFIERS_MAX:
        raise ValueError(f"tls_acme_domains must list the certificate's host names, at most {IDENTIFIERS_MAX}")
    for name in names:
        if "*" in name or not is_hostname(name) or parse_ip_address(name) is not None:
            raise ValueError("tls_acme_domains accepts only ASCII host names, and no wildcards or IP addresses")
    return names


def _parse_directory_url(text: str) -> str:
    url = text or DEFAULT_DIRECTORY_URL
    if "://" not in url:  # as in OpenBao
        url = f"https://{url}"
    try:
        check_directory_url(url)
    except ValueError as error:
        raise ValueError(f"tls_acme_ca_directory: {error}") from None
    return url


def _load_ca_root(file: str) -> str:
    if not file:
        return ""
    try:
        pem = Path(file).read_text(encoding="ascii", errors="ignore")
        create_tls_context(pem or "\n")  # an empty text would select the system's CAs
    except (OSError, ValueError) as error:
        raise ValueError(f"tls_acme_ca_root: {error}") from None
    return pem


def _load_shared_key(file: str) -> bytes:
    if not file:
        return b""
    try:
        return encode_key(parse_key(Path(file).read_text(encoding="ascii", errors="ignore")))
    except (OSError, ValueError) as error:
        raise ValueError(f"tls_acme_account_key_file: {error}") from None
