"""The settings of a client: address, TLS, headers, limits."""

import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import SplitResult, urlsplit

from strongroom_client.common.durations import SECOND, parse_duration
from strongroom_client.environment import get_variable, is_true
from strongroom_client.errors import SettingsInvalid

ADDRESS_DEFAULT = "https://127.0.0.1:8200"
TIMEOUT_SECONDS_DEFAULT = 60.0
OVERLOAD_RETRIES_DEFAULT = 4
RESERVED_HEADER_PREFIX = "x-vault-"


class Settings(NamedTuple):
    """Connection settings. This is a named tuple because importing dataclasses adds 10 ms to each CLI start."""

    address: str = ADDRESS_DEFAULT
    namespace: str = ""
    ca_cert: str = ""
    ca_cert_pem: str = ""
    ca_path: str = ""
    client_cert: str = ""
    client_key: str = ""
    tls_server_name: str = ""
    skip_verify: bool = False
    timeout_seconds: float = TIMEOUT_SECONDS_DEFAULT
    retries_max: int = 0
    wrap_ttl: str = ""
    proxy: str = ""
    disable_redirects: bool = False
    headers: tuple[tuple[str, str], ...] = ()
    overload_retries_max: int = 0
    """How often the blocking client repeats a request that had no effect and got a 503 with Retry-After."""

    def __repr__(self) -> str:
        """Omit the headers, which can hold MFA credentials."""
        return f"<settings for {redact_address(self.address)}>"


def settings_from_environment(environment: Mapping[str, str]) -> Settings:
    """Read every `BAO_*`/`VAULT_*` client variable. Raises SettingsInvalid for one that cannot be parsed."""
    headers: list[tuple[str, str]] = []
    mfa = get_variable(environment, "MFA")
    if mfa:
        headers.append(("X-Vault-MFA", mfa))
    return Settings(
        address=get_variable(environment, "AGENT_ADDR") or get_variable(environment, "ADDR") or ADDRESS_DEFAULT,
        namespace=get_variable(environment, "NAMESPACE"),
        ca_cert=get_variable(environment, "CACERT"),
        ca_cert_pem=get_variable(environment, "CACERT_BYTES"),
        ca_path=get_variable(environment, "CAPATH"),
        client_cert=get_variable(environment, "CLIENT_CERT"),
        client_key=get_variable(environment, "CLIENT_KEY"),
        tls_server_name=get_variable(environment, "TLS_SERVER_NAME"),
        skip_verify=is_true(environment, "SKIP_VERIFY"),
        timeout_seconds=_parse_timeout(get_variable(environment, "CLIENT_TIMEOUT")),
        retries_max=_parse_retries(get_variable(environment, "MAX_RETRIES")),
        wrap_ttl=get_variable(environment, "WRAP_TTL"),
        proxy=get_variable(environment, "PROXY_ADDR") or get_variable(environment, "HTTP_PROXY"),
        disable_redirects=is_true(environment, "DISABLE_REDIRECTS"),
        headers=tuple(headers),
        overload_retries_max=0 if get_variable(environment, "MAX_RETRIES") else OVERLOAD_RETRIES_DEFAULT,
    )


def _parse_timeout(text: str) -> float:
    if not text:
        return TIMEOUT_SECONDS_DEFAULT
    try:
        return max(parse_duration(text), 0) / SECOND or TIMEOUT_SECONDS_DEFAULT
    except ValueError as error:
        raise SettingsInvalid("could not parse VAULT_CLIENT_TIMEOUT") from error


def _parse_retries(text: str) -> int:
    """Parse the retry count. The default is 0, as in Vault's CLI; only its Go library defaults to 2."""
    if not text:
        return 0
    try:
        return max(int(text), 0)
    except ValueError as error:
        raise SettingsInvalid("could not parse VAULT_MAX_RETRIES") from error


def redact_address(address: str) -> str:
    """Remove the user name and password, if any, from an address."""
    return re.sub("//[^/]*@", "//", address, count=1)


def split_address(address: str) -> SplitResult:
    """Split an http, https or unix address into its parts. Raises SettingsInvalid."""
    reason = "first path segment in URL cannot contain colon"
    try:
        parts = urlsplit(address)
        _ = parts.port  # raises for a non-numeric port
    except ValueError:  # its message quotes a part of the address, which may be a password
        parts, reason = SplitResult("", "", "", "", ""), "invalid host or port"
    if parts.scheme not in {"http", "https", "unix"} or not (parts.hostname or parts.scheme == "unix"):
        if "://" not in address:
            reason += "; http:// or https:// is missing"
        # Quote only what is certainly a host. Any other text may be a password, or a token in the wrong variable.
        match = re.fullmatch(r"([\w.-]*:[0-9]{1,5})|\w+://.*@([\w.-]+):[^@:]*", address)
        subject = f'"{match[1] or match[2]}"' if match else "the address"
        raise SettingsInvalid(f"parse {subject}: {reason}")
    return parts


def check_header(name: str, value: str) -> None:
    """Raise SettingsInvalid for a reserved header, or for one that would allow request splitting."""
    if name.lower().startswith(RESERVED_HEADER_PREFIX):
        raise SettingsInvalid(
            f"failed to setup Headers[{name}]: Header starting by 'X-Vault-' are for internal usage only",
        )
    if not name.isascii() or not name.isprintable() or not is_header_value(value):
        raise SettingsInvalid(f"failed to setup Headers[{name!r}]: not a valid header")


def is_header_value(value: str) -> bool:
    """Return whether `value` contains only printable Latin-1 characters."""
    return value.isprintable() and all(ord(character) < 256 for character in value)
