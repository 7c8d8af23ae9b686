"""Parse the settings of each MFA method type from requests. No I/O."""

import re
from collections.abc import Callable
from typing import Any, Final

from strongroom_node.engines.identity.mfa import webauthn_settings
from strongroom_node.identity.mfa.records import DuoSettings, MethodSettings, OktaSettings, PingIDSettings, TOTPSettings
from strongroom_node.policy.template import TemplateInvalid, check_template
from strongroom_node.sdk.crypto.qr import PIXELS_MAX
from strongroom_node.sdk.crypto.totp import ALGORITHMS, SECRET_BYTES_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64, decode_base64url
from strongroom_node.sdk.request import Request

PERIOD_SECONDS_MAX: Final = 3600
ATTEMPTS_MAX: Final = 100
_ATTEMPTS_DEFAULT: Final = 5
"""Vault's default for `max_validation_attempts`, which also applies if the request sets 0."""

_HOST_CHARACTERS_MAX: Final = 260
"""Maximum length of an MFA service's host: enough for a DNS name and a port."""
_HOST: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?(?::\d{1,5})?")


def parse_totp_settings(request: Request) -> MethodSettings:
    """Parse TOTP settings. Raise BadRequest for values that authenticator apps cannot use."""
    issuer = _require_field(request, "issuer", "issuer must be set")
    period, key_size = int(request.get("period")), request.get("key_size")
    if not 0 < period <= PERIOD_SECONDS_MAX:
        raise BadRequest("period must be greater than zero" if period <= 0 else "period must be at most 1 hour")
    if not 0 < key_size <= SECRET_BYTES_MAX:
        raise BadRequest(
            "key_size must be greater than zero" if key_size <= 0 else f"key_size must be at most {SECRET_BYTES_MAX}"
        )
    if request.get("algorithm") not in ALGORITHMS:
        raise BadRequest("unrecognized algorithm")
    if request.get("digits") not in {6, 8}:
        raise BadRequest("digits can only be 6 or 8")
    if request.get("skew") not in {0, 1}:
        raise BadRequest("skew must be 0 or 1")
    if not 0 <= request.get("qr_size") <= PIXELS_MAX:
        raise BadRequest(f"qr_size must be between 0 and {PIXELS_MAX}")
    attempts = request.get("max_validation_attempts") or _ATTEMPTS_DEFAULT
    if not 0 < attempts <= ATTEMPTS_MAX:
        raise BadRequest(
            "max_validation_attempts must be greater than zero"
            if attempts < 0
            else f"max_validation_attempts must be at most {ATTEMPTS_MAX}"
        )
    return TOTPSettings(
        issuer=issuer,
        period=period,
        key_size=key_size,
        qr_size=request.get("qr_size"),
        algorithm=request.get("algorithm"),
        digits=request.get("digits"),
        skew=request.get("skew"),
        max_validation_attempts=attempts,
        enable_self_enrollment=request.get("enable_self_enrollment", False),
    )


def parse_duo_settings(request: Request) -> MethodSettings:
    """Parse Duo settings. Raise BadRequest if they are incomplete or invalid."""
    return DuoSettings(
        secret_key=_require_field(request, "secret_key", "secret_key is empty"),
        integration_key=_require_field(request, "integration_key", "integration_key is empty"),
        api_hostname=_validate_host(_require_field(request, "api_hostname", "api_hostname is empty")),
        push_info=request.get("push_info", ""),
        use_passcode=request.get("use_passcode", False),
        username_format=_parse_username_format(request),
    )


def parse_okta_settings(request: Request) -> MethodSettings:
    """Parse Okta settings. Raise BadRequest if they are incomplete or invalid."""
    is_production = request.get("production", True)
    return OktaSettings(
        org_name=_validate_host(_require_field(request, "org_name", "org_name must be set")),
        api_token=_require_field(request, "api_token", "api_token must be set"),
        base_url=_validate_host(request.get("base_url", "") or ("okta.com" if is_production else "oktapreview.com")),
        primary_email=request.get("primary_email", False),
        username_format=_parse_username_format(request),
    )


def parse_pingid_settings(request: Request) -> MethodSettings:
    """Parse the settings file that PingID administrators download. Raise BadRequest if it is invalid."""
    encoded = _require_field(request, "settings_file_base64", "settings_file_base64 is empty")
    try:
        lines = decode_base64(encoded).decode().splitlines()
    except (Base64Invalid, UnicodeDecodeError) as error:
        raise BadRequest(
            str(error) if isinstance(error, Base64Invalid) else "the settings file is not valid UTF-8"
        ) from None
    properties: dict[str, str] = {}
    for line in lines:
        name, equals, value = line.strip().partition("=")
        if equals:
            properties[name] = value
        elif name and not name.startswith("#"):
            raise BadRequest(
                "pingid settings file contains a non-empty non-comment line that is not in key=value format"
            )
    missing = [name for name in ("use_base64_key", "token", "org_alias", "idp_url") if not properties.get(name)]
    if missing:
        raise BadRequest(f"the settings file is missing {', '.join(missing)}")
    if not properties["idp_url"].startswith("https://"):
        raise BadRequest("idp_url of the settings file must begin with https://")
    return PingIDSettings(
        key=_decode_pingid_key(properties["use_base64_key"]),
        token=properties["token"],
        org_alias=properties["org_alias"],
        idp_url=properties["idp_url"],
        admin_url=properties.get("admin_url", ""),
        authenticator_url=properties.get("authenticator_url", ""),
        use_signature=properties.get("use_signature") == "true",
        username_format=_parse_username_format(request),
    )


def _decode_pingid_key(text: str) -> bytes:
    """Decode the key from a settings file, in standard or URL-safe base64."""
    try:
        return decode_base64url(text.rstrip("=").replace("+", "-").replace("/", "_"))
    except Base64Invalid:
        raise BadRequest("use_base64_key of the settings file is not valid base64") from None


def _require_field(request: Request, name: str, error_message: str) -> str:
    value: str = request.get(name, "")
    if not value:
        raise BadRequest(error_message)
    return value


def _validate_host(name: str) -> str:
    """Accept only a host name with an optional port, so that the credentials cannot be sent elsewhere."""
    if len(name) > _HOST_CHARACTERS_MAX or _HOST.fullmatch(name) is None:
        raise BadRequest("invalid host name: expected a host with an optional port")
    return name


def _parse_username_format(request: Request) -> str:
    template: str = request.get("username_format", "")
    try:
        check_template(template)
    except TemplateInvalid as error:
        raise BadRequest(f"username_format: {error}") from None
    return template


_NAME: Final = {"method_name": Text("Optional name of the method; must be unique.")}
_USERNAME: Final = {
    "username_format": Text("Template for the username at the MFA service. Default: the entity's name."),
}

FIELDS: Final[dict[str, dict[str, Field]]] = {
    "totp": {
        **_NAME,
        "issuer": Text("Name that authenticator apps show."),
        "period": Duration("How long a passcode is valid.", default=30),
        "key_size": Int("Size of each secret in bytes.", default=20),
        "qr_size": Int("Size of the QR code in pixels; 0 for none.", default=200),
        "algorithm": Text(
            "Hash algorithm: SHA1, SHA256 or SHA512.", default="SHA1", options=("SHA1", "SHA256", "SHA512")
        ),
        "digits": Int("Number of digits in a passcode: 6 or 8.", default=6),
        "skew": Int("Number of periods before and after the current one that are accepted: 0 or 1.", default=1),
        "max_validation_attempts": Int(
            "Maximum number of consecutive failed validation attempts before a backoff applies.",
            default=_ATTEMPTS_DEFAULT,
        ),
        "enable_self_enrollment": Bool(
            "Whether a person who has no second factor yet may enroll during a login, with the first factor alone."
        ),
    },
    "duo": {
        **_NAME,
        **_USERNAME,
        "secret_key": Text("Secret key.", secret=True),
        "integration_key": Text("Integration key."),
        "api_hostname": Text("Host name of Duo's API."),
        "push_info": Text("Additional information to show in a push notification, as a query string."),
        "use_passcode": Bool("Whether callers enter a passcode instead of confirming a push notification."),
    },
    "okta": {
        **_NAME,
        **_USERNAME,
        "org_name": Text("Name of the Okta organization."),
        "api_token": Text("API token.", secret=True),
        "base_url": Text("Domain of Okta's API."),
        "primary_email": Bool("Whether to match users by their primary email address only."),
        "production": Bool("Replaced by base_url; false selects oktapreview.com.", default=True, deprecated=True),
    },
    "pingid": {**_NAME, **_USERNAME, "settings_file_base64": Text("PingID's settings file, in base64.", secret=True)},
    "webauthn": {**_NAME, **webauthn_settings.FIELDS},
}

PARSERS: Final[dict[str, Callable[[Request], Any]]] = {
    "totp": parse_totp_settings,
    "duo": parse_duo_settings,
    "okta": parse_okta_settings,
    "pingid": parse_pingid_settings,
    "webauthn": webauthn_settings.parse_webauthn_settings,
}
