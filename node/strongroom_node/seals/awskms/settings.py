"""Parse and validate the `seal "awskms"` stanza."""

from dataclasses import dataclass, field
from typing import Final
from urllib.parse import urlsplit

from strongroom_node.sdk.cloud.aws.client import build_endpoint_url
from strongroom_node.seals.stanza import SealStanza

REGION_DEFAULT: Final = "us-east-1"
ROLE_SESSION_NAME_DEFAULT: Final = "strongroom-seal"


@dataclass(frozen=True, slots=True)
class AWSKMSSettings:
    """The KMS key and the credentials.

    For empty fields, the AWS SDK falls back to environment variables, profiles and the instance metadata service.
    """

    key_id: str
    region: str = ""
    endpoint: str = ""
    access_key: str = field(default="", repr=False)
    secret_key: str = field(default="", repr=False)
    session_token: str = field(default="", repr=False)
    credentials_file: str = ""
    profile: str = ""
    role_arn: str = ""
    role_session_name: str = ROLE_SESSION_NAME_DEFAULT
    web_identity_token_file: str = ""

    @property
    def account(self) -> str:
        """Return the key's AWS account if the key ID is an ARN, otherwise an empty string."""
        return parse_arn_account(self.key_id)


def read_settings(stanza: SealStanza) -> AWSKMSSettings:
    """Parse the stanza. Raises SealConfigInvalid for invalid settings."""
    settings = AWSKMSSettings(
        key_id=stanza.require_string("kms_key_id"),
        region=stanza.get_string("region"),
        endpoint=build_endpoint_url(stanza.get_string("endpoint")),
        access_key=stanza.get_string("access_key"),
        secret_key=stanza.get_string("secret_key"),
        session_token=stanza.get_string("session_token"),
        credentials_file=stanza.get_string("shared_creds_filename"),
        profile=stanza.get_string("shared_creds_profile"),
        role_arn=stanza.get_string("role_arn"),
        role_session_name=stanza.get_string("role_session_name", ROLE_SESSION_NAME_DEFAULT),
        web_identity_token_file=stanza.get_string("web_identity_token_file"),
    )
    if bool(settings.access_key) != bool(settings.secret_key):
        raise stanza.build_error("access_key and secret_key must be set together")
    if settings.session_token and not settings.access_key:
        raise stanza.build_error("session_token requires access_key")
    if settings.web_identity_token_file and not settings.role_arn:
        raise stanza.build_error("web_identity_token_file requires role_arn")
    if settings.endpoint:
        _check_endpoint(stanza, settings.endpoint)
    return settings


def parse_arn_account(key: str) -> str:
    """Return the account of an ARN such as `arn:aws:kms:eu-west-1:111122223333:key/...`; "" for a key ID or alias."""
    components = key.split(":")
    return components[4] if len(components) > 5 and components[0] == "arn" else ""


def replace_arn_region(key: str, region: str) -> str:
    """Return the ARN of a multi-Region key's replica in `region`. Return any other key ID unchanged."""
    components = key.split(":")
    if len(components) == 6 and components[5].startswith("key/mrk-"):
        components[3] = region
    return ":".join(components)


def is_same_key(first: str, second: str) -> bool:
    """Return whether two ARNs identify the same key or replicas of it."""
    return replace_arn_region(first, "") == replace_arn_region(second, "")


def _check_endpoint(stanza: SealStanza, endpoint: str) -> None:
    try:
        components = urlsplit(endpoint)
    except ValueError:
        components = urlsplit("")
    if components.scheme not in ("http", "https") or not components.hostname:
        raise stanza.build_error("endpoint must be a URL that begins with https:// or http://, or a host")
