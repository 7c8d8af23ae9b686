"""The protobuf messages of login MFA in the target's storage."""

from dataclasses import dataclass
from typing import Annotated


@dataclass(frozen=True, slots=True, kw_only=True)
class TOTPConfigMessage:
    """`mfa.TOTPConfig`."""

    issuer: Annotated[str, 1]
    period: Annotated[int, 2]
    algorithm: Annotated[int, 3]
    digits: Annotated[int, 4]
    skew: Annotated[int, 5]
    key_size: Annotated[int, 6]
    qr_size: Annotated[int, 7]
    max_validation_attempts: Annotated[int, 8]


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class OktaConfigMessage:
    """`mfa.OktaConfig`."""

    org_name: Annotated[str, 1]
    api_token: Annotated[str, 2]
    base_url: Annotated[str, 4]
    primary_email: Annotated[bool, 5]


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class DuoConfigMessage:
    """`mfa.DuoConfig`."""

    integration_key: Annotated[str, 1]
    secret_key: Annotated[str, 2]
    api_hostname: Annotated[str, 3]
    push_info: Annotated[str, 4]
    use_passcode: Annotated[bool, 5]


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class PingIDConfigMessage:
    """`mfa.PingIDConfig`."""

    use_base64_key: Annotated[str, 1]
    use_signature: Annotated[bool, 2]
    token: Annotated[str, 3]
    idp_url: Annotated[str, 4]
    org_alias: Annotated[str, 5]
    admin_url: Annotated[str, 6]
    authenticator_url: Annotated[str, 7]


@dataclass(frozen=True, slots=True, kw_only=True)
class MethodMessage:
    """`mfa.Config`, which has the settings of one type."""

    type: Annotated[str, 1]
    name: Annotated[str, 2]
    id: Annotated[str, 3]
    username_format: Annotated[str, 5]
    totp: Annotated[TOTPConfigMessage | None, 6] = None
    okta: Annotated[OktaConfigMessage | None, 7] = None
    duo: Annotated[DuoConfigMessage | None, 8] = None
    pingid: Annotated[PingIDConfigMessage | None, 9] = None
    namespace_id: Annotated[str, 10]


@dataclass(frozen=True, slots=True, kw_only=True)
class TOTPSecretMessage:
    """`mfa.TOTPSecret`: the settings of an entity's seed. Its key is in a record of its own."""

    issuer: Annotated[str, 1]
    period: Annotated[int, 2]
    algorithm: Annotated[int, 3]
    digits: Annotated[int, 4]
    skew: Annotated[int, 5]
    key_size: Annotated[int, 6]
    account_name: Annotated[str, 8]


@dataclass(frozen=True, slots=True)
class SecretMessage:
    """`mfa.Secret`."""

    method_name: Annotated[str, 1]
    totp: Annotated[TOTPSecretMessage, 2]


@dataclass(frozen=True, slots=True, kw_only=True)
class EnforcementMessage:
    """`mfa.MFAEnforcementConfig`."""

    name: Annotated[str, 1]
    namespace_id: Annotated[str, 2]
    mfa_method_ids: Annotated[list[str], 3]
    auth_method_accessors: Annotated[list[str], 4]
    auth_method_types: Annotated[list[str], 5]
    identity_group_ids: Annotated[list[str], 6]
    identity_entity_ids: Annotated[list[str], 7]
    id: Annotated[str, 8]
