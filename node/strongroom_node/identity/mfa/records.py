"""Stored records of login MFA, under `mfa/`. Times are Unix seconds.

method/<id>                         an MFA method
enforcement/<name>                  which logins require MFA
secret/<method>/<entity>            an entity's TOTP secret; later changes to the method do not affect it
tries/<method>/<entity>             failed attempts, and the time step of the last accepted passcode
login/<id>, due/<time>/<id>         logins that are waiting for MFA validation
"""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.namespace import Namespace

METHOD_PREFIX: Final = "method/"
ENFORCEMENT_PREFIX: Final = "enforcement/"
SECRET_PREFIX: Final = "secret/"
ATTEMPTS_PREFIX: Final = "tries/"
LOGIN_PREFIX: Final = "login/"
LOGIN_EXPIRY_PREFIX: Final = "due/"


class TOTPSettings(msgspec.Struct, frozen=True, kw_only=True, tag="totp"):
    """Settings of a TOTP method (RFC 6238). `period` is in seconds, `qr_size` in pixels."""

    issuer: str
    period: int = 30
    key_size: int = 20
    qr_size: int = 200
    algorithm: str = "SHA1"
    digits: int = 6
    skew: int = 1
    max_validation_attempts: int = 5

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format."""
        return msgspec.structs.asdict(self)


class _ServiceSettings(msgspec.Struct, frozen=True, kw_only=True):
    def __repr__(self) -> str:
        """Omit the settings, which contain keys."""
        return f"<{type(self).__name__}>"


class DuoSettings(_ServiceSettings, frozen=True, kw_only=True, tag="duo"):
    """Settings for Duo's Auth API. `push_info` is a query string that the device displays."""

    secret_key: str
    integration_key: str
    api_hostname: str
    push_info: str = ""
    use_passcode: bool = False
    username_format: str = ""

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format, without the keys."""
        return {
            "api_hostname": self.api_hostname,
            "mount_accessor": "",
            "pushinfo": self.push_info,
            "use_passcode": self.use_passcode,
            "username_format": self.username_format,
        }


class OktaSettings(_ServiceSettings, frozen=True, kw_only=True, tag="okta"):
    """Settings for Okta's Factors API. With `primary_email`, the username must be the user's primary email address."""

    org_name: str
    api_token: str
    base_url: str = "okta.com"
    primary_email: bool = False
    username_format: str = ""

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format, without the API token."""
        return {
            "base_url": self.base_url,
            "mount_accessor": "",
            "org_name": self.org_name,
            "username_format": self.username_format,
        }


class PingIDSettings(_ServiceSettings, frozen=True, kw_only=True, tag="pingid"):
    """The settings of PingID's API, from its settings file; `key` signs requests."""

    key: bytes
    token: str
    org_alias: str
    idp_url: str
    admin_url: str = ""
    authenticator_url: str = ""
    use_signature: bool = False
    username_format: str = ""

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format, without the key and the token."""
        public_fields = ("admin_url", "authenticator_url", "idp_url", "org_alias", "use_signature")
        return {name: getattr(self, name) for name in public_fields}


MethodSettings = TOTPSettings | DuoSettings | OktaSettings | PingIDSettings


def get_method_type(settings: MethodSettings) -> str:
    """Return the method type: `totp`, `duo`, `okta` or `pingid`."""
    return str(settings.__struct_config__.tag)


class MFAMethod(msgspec.Struct, frozen=True, kw_only=True):
    """An MFA method. `name` may be empty."""

    id: str
    name: str
    settings: MethodSettings

    def __repr__(self) -> str:
        """Omit the settings, which contain keys."""
        return f"<MFAMethod {self.type} {self.id}>"

    @property
    def type(self) -> str:
        """Return the method type, which the settings determine."""
        return get_method_type(self.settings)

    @property
    def uses_passcode(self) -> bool:
        """Return True if the user enters a passcode, and False if the service sends a push notification."""
        return isinstance(self.settings, TOTPSettings) or getattr(self.settings, "use_passcode", False)

    def describe(self, namespace: Namespace) -> dict[str, Any]:
        """Return the method in API format."""
        common = {
            "id": self.id,
            "name": self.name,
            "type": self.type,
            "namespace_id": namespace.id,
            "namespace_path": namespace.path,
        }
        return {**self.settings.describe(), **common}


class Enforcement(msgspec.Struct, frozen=True, kw_only=True):
    """A login enforcement: logins that match any of the four target lists must pass one of the MFA methods."""

    id: str
    name: str
    mfa_method_ids: tuple[str, ...]
    auth_method_accessors: tuple[str, ...] = ()
    auth_method_types: tuple[str, ...] = ()
    identity_group_ids: tuple[str, ...] = ()
    identity_entity_ids: tuple[str, ...] = ()

    def describe(self, namespace: Namespace) -> dict[str, Any]:
        """Return the enforcement in API format."""
        return {**msgspec.structs.asdict(self), "namespace_id": namespace.id, "namespace_path": namespace.path}


class MFAAttempts(msgspec.Struct, frozen=True, kw_only=True):
    """An entity's failed attempts with a method, and the TOTP time step of the entity's last accepted passcode."""

    failures: int = 0
    last_failure_at: float = msgspec.field(default=0.0, name="last")
    last_used_time_step: int = msgspec.field(default=-1, name="used")


encode = msgspec.msgpack.Encoder().encode
decode_method = msgspec.msgpack.Decoder(MFAMethod).decode
decode_enforcement = msgspec.msgpack.Decoder(Enforcement).decode
decode_secret = msgspec.msgpack.Decoder(TOTP).decode
decode_attempts = msgspec.msgpack.Decoder(MFAAttempts).decode
