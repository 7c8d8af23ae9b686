"""Stored records of login MFA, under `mfa/`. Times are Unix seconds.

method/<id>                         an MFA method
enforcement/<name>                  which logins require MFA
secret/<method>/<entity>            an entity's passkeys, or its TOTP secret, which changes to the method do not affect
tries/<method>/<entity>             failed attempts, and the last accepted passcode's time step or the used challenges
invitation/<method>/<entity>        an administrator's invitation to enroll a passkey
login/<id>, due/<time>/<id>         logins that are waiting for MFA validation
"""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.parsing.timestamps import format_rfc3339

METHOD_PREFIX: Final = "method/"
ENFORCEMENT_PREFIX: Final = "enforcement/"
SECRET_PREFIX: Final = "secret/"
ATTEMPTS_PREFIX: Final = "tries/"
INVITATION_PREFIX: Final = "invitation/"
ENTITY_PREFIXES: Final = (SECRET_PREFIX, ATTEMPTS_PREFIX, INVITATION_PREFIX)
"""The prefixes of the records that belong to one method and one entity."""
LOGIN_PREFIX: Final = "login/"
LOGIN_EXPIRY_PREFIX: Final = "due/"

WEBAUTHN_RESPONSE_CHARACTERS_MAX: Final = 16 << 10
"""Limit of an encoded credential or assertion. One with the longest ID and an RSA key has about 11,000 characters."""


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
    enable_self_enrollment: bool = False

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format. Self-enrollment appears only if enabled, as most Vaults lack the field."""
        settings = msgspec.structs.asdict(self)
        if not self.enable_self_enrollment:
            del settings["enable_self_enrollment"]
        return settings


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


class WebAuthnSettings(_ServiceSettings, frozen=True, kw_only=True, tag="webauthn"):
    """Settings of a WebAuthn relying party (RP). `challenge_key` authenticates the method's challenges."""

    rp_id: str
    rp_name: str
    allowed_origins: tuple[str, ...]
    challenge_key: bytes
    enrollment_method_ids: tuple[str, ...] = ()
    """The other methods that may authorize an entity's first passkey."""

    def describe(self) -> dict[str, Any]:
        """Return the settings in API format, without the key."""
        return {
            "rp_id": self.rp_id,
            "rp_name": self.rp_name,
            "allowed_origins": list(self.allowed_origins),
            "enrollment_method_ids": list(self.enrollment_method_ids),
        }


MethodSettings = TOTPSettings | DuoSettings | OktaSettings | PingIDSettings | WebAuthnSettings


def get_method_type(settings: MethodSettings) -> str:
    """Return the method type: `totp`, `duo`, `okta`, `pingid` or `webauthn`."""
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
        """Return True if the user enters a passcode, and False for a push notification or a passkey."""
        return isinstance(self.settings, TOTPSettings) or getattr(self.settings, "use_passcode", False)

    def summarize(self) -> dict[str, Any]:
        """Return what a client needs to prompt for the method."""
        return {"type": self.type, "id": self.id, "uses_passcode": self.uses_passcode, "name": self.name}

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


class Passkey(msgspec.Struct, frozen=True, kw_only=True):
    """A WebAuthn credential. `public_key` is in COSE form, and `last_used_time` is 0 until the first assertion."""

    id: str
    name: str
    credential_id: bytes
    public_key: bytes
    user_handle: bytes
    transports: tuple[str, ...]
    sign_count: int
    is_synced: bool
    creation_time: float
    last_used_time: float = 0.0

    def describe(self) -> dict[str, Any]:
        """Return the passkey in API format."""
        return {
            "id": self.id,
            "name": self.name,
            "synced": self.is_synced,
            "creation_time": format_rfc3339(self.creation_time),
            "last_used_time": format_rfc3339(self.last_used_time) if self.last_used_time else None,
        }


class Invitation(msgspec.Struct, frozen=True, kw_only=True):
    """An administrator's permission to add or remove one passkey. `digest` is the SHA-256 hash of its code."""

    digest: bytes
    expire_time: float
    entity_generation: int

    def is_valid(self, now: float, entity_generation: int) -> bool:
        """Return False if the invitation has expired, or its entity has been offboarded since."""
        return now < self.expire_time and entity_generation == self.entity_generation


class UsedChallenge(msgspec.Struct, frozen=True, array_like=True):
    """A WebAuthn challenge that must not be accepted again."""

    nonce: bytes
    expire_time: int


class MFAAttempts(msgspec.Struct, frozen=True, kw_only=True):
    """An entity's failed attempts with a method, and what prevents a replay of its passcodes or assertions."""

    failures: int = 0
    last_failure_at: float = msgspec.field(default=0.0, name="last")
    last_used_time_step: int = msgspec.field(default=-1, name="used")
    used_challenges: tuple[UsedChallenge, ...] = ()


encode = msgspec.msgpack.Encoder().encode
decode_method = msgspec.msgpack.Decoder(MFAMethod).decode
decode_enforcement = msgspec.msgpack.Decoder(Enforcement).decode
decode_secret = msgspec.msgpack.Decoder(TOTP).decode
decode_passkeys = msgspec.msgpack.Decoder(tuple[Passkey, ...]).decode
decode_invitation = msgspec.msgpack.Decoder(Invitation).decode
decode_attempts = msgspec.msgpack.Decoder(MFAAttempts).decode
