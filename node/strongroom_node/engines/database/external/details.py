"""The `connection_details` of an external plugin: the settings that only the plugin interprets."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote, quote_plus, unquote

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.database.records import Config
from strongroom_node.engines.database.redaction import REDACTED
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.rotation.passwords import Account, Passwords

DETAILS_BYTES_MAX: Final = 256 * 1024
"""Maximum encoded size of a connection's settings; enough for several certificate chains and keys."""
DEPTH_MAX: Final = 16

_SUPPORTED_TYPES: Final = "supported_credential_types"
REDACTED_SETTINGS: Final = frozenset({"password", "private_key", "service_account_json", "tls_certificate_key"})
"""The settings that are omitted when a client reads the connection."""
_SECRET_NAME: Final = re.compile(r"passw|secret|token|key|credential(?!_types)|pem_|_json", re.IGNORECASE)
_URL_PASSWORD: Final = re.compile(r"(?:[a-z][\w+.:-]{0,63}://)?[^:/@]*[:/](?!/)(.+)@[^@]*", re.DOTALL)
"""Matches `scheme://user:password@host`, and Oracle's `user/password@host`."""


def build_connection_details(config: Config, password: str | None = None) -> dict[str, Any]:
    """Return the settings for `Initialize`, with the current root password or another one."""
    password = config.root.current_account.password if password is None else password
    return {**(config.details or {}), **({"password": password} if password else {})}


def apply_connection_details(config: Config, details: Mapping[str, Any]) -> Config:
    """Return a copy of the connection's configuration with these `details`.

    The password in `details` becomes the root password, unless it is the old password that a root rotation replaced.
    """
    check_details(details)
    username = details.get("username") or ""
    password = details.get("password") or ""
    if not (isinstance(username, str) and isinstance(password, str)):
        raise BadRequest("username and password must be strings")
    config = replace(config, details={name: value for name, value in details.items() if name != "password"})
    account = Account(username=username, password=password)
    if account == config.root.current_account or (
        username == config.username and config.is_rotated_out_password(password)
    ):
        return config
    return replace(config, root=Passwords.for_account(account), replaced_password_hash=b"")


def check_details(details: Mapping[str, Any]) -> None:
    """Raise BadRequest if the settings are too large or too deeply nested, or have an integer of over 63 bits."""
    level: list[Any] = [details]
    for _ in range(DEPTH_MAX):
        if any(isinstance(value, int) and value.bit_length() > 63 for value in level):
            raise BadRequest("a number in the connection's settings is out of range")
        containers = (value for value in level if isinstance(value, dict | list))
        level = [item for value in containers for item in (value.values() if isinstance(value, dict) else value)]
    if level or len(msgspec.msgpack.encode(details)) > DETAILS_BYTES_MAX:
        raise BadRequest(f"the connection's settings exceed {DETAILS_BYTES_MAX} bytes or {DEPTH_MAX} levels of nesting")


def describe_details(config: Config) -> dict[str, Any]:
    """Return the settings for a read, without passwords and private keys."""
    details = {name: value for name, value in (config.details or {}).items() if name not in REDACTED_SETTINGS}
    if match := _match_url_password(details):
        details["connection_url"] = match.string[: match.start(1)] + "xxxxx" + match.string[match.end(1) :]
    return details


def _match_url_password(details: Mapping[str, Any]) -> re.Match[str] | None:
    url = details.get("connection_url")
    match = _URL_PASSWORD.fullmatch(url) if isinstance(url, str) and "@" in url else None
    return match if match and "{{password}}" not in match[1] else None


def list_credential_types(config: Config) -> list[str]:
    """Return the credential types that the plugin has reported. Built-in plugins support only passwords."""
    reported = (config.details or {}).get(_SUPPORTED_TYPES)
    return reported if isinstance(reported, list) else ["password"]


def _iter_secrets(details: Mapping[str, Any]) -> Iterator[str]:
    for name, value in details.items():
        if isinstance(value, dict):
            yield from _iter_secrets(value)
        elif isinstance(value, str) and _SECRET_NAME.search(name):
            yield value
    if match := _match_url_password(details):
        yield from (match[1], unquote(match[1]))


def redact_error(message: str, config: Config, secrets: Iterable[str] = ()) -> str:
    """Remove a connection's secrets and `secrets` from a plugin's error, including their URL-encoded forms."""
    values = {*_iter_secrets(build_connection_details(config)), config.root.pending_password, *secrets} - {""}
    encoded_secrets = {
        encoded_secret for value in values for encoded_secret in (value, quote(value, safe=""), quote_plus(value))
    }
    for encoded_secret in sorted(encoded_secrets, key=len, reverse=True):
        message = message.replace(encoded_secret, REDACTED)
    return message
