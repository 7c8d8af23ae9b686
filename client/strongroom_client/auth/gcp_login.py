"""GCP logins: a JWT that Google signs for a service account, or the identity token of this instance."""

import json
import os
import re
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, urlencode

from strongroom_client.auth.gcp_identity import (
    REASON_CHARACTERS_MAX,
    REQUEST_TIMEOUT_SECONDS,
    fetch_identity,
    open_transport,
)
from strongroom_client.auth.method import LoginMethod, send_login
from strongroom_client.auth.requests import build_jwt_login
from strongroom_client.errors import CredentialsUnavailable, SettingsInvalid
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:
    from strongroom_client.session import Session

METADATA_HOST: Final = "169.254.169.254"
SIGNING_API: Final = "https://iamcredentials.googleapis.com/v1/projects/-/serviceAccounts"
JWT_TTL_SECONDS_DEFAULT: Final = 900.0
JWT_TTL_SECONDS_MAX: Final = 3600.0
TOKEN_BYTES_MAX: Final = 64 << 10
_JWT: Final = re.compile(rb"[\w-]+\.[\w-]+\.[\w-]+")


class GCPLoginSettings(NamedTuple):
    """How to obtain the JWT. `type` is `iam` or `gce`.

    An empty `type` means `iam` if a service account or credentials are set, here or in the environment, else `gce`.
    """

    role: str
    type: str = ""
    service_account: str = ""
    credentials: str = ""
    """The content of a key file. Defaults to `GOOGLE_CREDENTIALS`, and then to Application Default Credentials."""
    jwt_ttl_seconds: float = JWT_TTL_SECONDS_DEFAULT

    def validate(self) -> None:
        """Raise SettingsInvalid for settings that cannot work."""
        if self.type not in {"", "iam", "gce"}:
            raise SettingsInvalid('the type of a GCP login must be "iam" or "gce"')
        if not 0 < self.jwt_ttl_seconds <= JWT_TTL_SECONDS_MAX:
            raise SettingsInvalid("jwt_exp must be positive and at most 60 minutes")
        if self.type == "gce" and self.credentials:
            raise SettingsInvalid('a GCP login of type "gce" uses the instance\'s identity, and takes no credentials')

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<GCPLoginSettings {self.role}>"


def fetch_gcp_jwt(settings: GCPLoginSettings, now: float) -> str:
    """Obtain the JWT for a login. Blocks. Raises CredentialsUnavailable."""
    audience = f"http://vault/{settings.role}"
    key_json = settings.credentials or os.environ.get("GOOGLE_CREDENTIALS", "")
    has_account = settings.service_account or key_json or os.environ.get("GOOGLE_APPLICATION_CREDENTIALS")
    if settings.type == "gce" or not (settings.type or has_account):
        host = os.environ.get("GCE_METADATA_HOST") or METADATA_HOST
        return _fetch_identity_token(host, settings.service_account or "default", audience)
    identity = fetch_identity(key_json)
    account = identity.email if settings.service_account in {"", "default"} else settings.service_account
    if not account:
        raise CredentialsUnavailable("the GCP credentials do not belong to a service account: set service_account")
    claims = {"aud": audience, "sub": account, "exp": int(now + settings.jwt_ttl_seconds)}
    return _sign_jwt(identity.token, account, claims)


def _fetch_identity_token(host: str, account: str, audience: str) -> str:
    """Request a token from the metadata server, never through a proxy."""
    path = f"/computeMetadata/v1/instance/service-accounts/{quote(account, safe='@')}/identity"
    query = urlencode({"audience": audience, "format": "full"})
    try:
        connection = HTTPConnection(host, timeout=REQUEST_TIMEOUT_SECONDS)
        try:
            connection.request("GET", f"{path}?{query}", headers={"Metadata-Flavor": "Google"})
            with connection.getresponse() as response:
                status, token = response.status, response.read(TOKEN_BYTES_MAX).strip()
        finally:
            connection.close()
    except (OSError, HTTPException) as error:
        message = f"cannot reach GCP's metadata server ({error}); outside GCP, log in with a service account"
        raise CredentialsUnavailable(message) from None
    if status != 200 or not _JWT.fullmatch(token):
        raise CredentialsUnavailable(f"GCP's metadata server has no identity token for {account} (status {status})")
    return token.decode()


def _sign_jwt(access_token: str, account: str, claims: Mapping[str, object]) -> str:
    url = f"{SIGNING_API}/{quote(account, safe='@')}:signJwt"
    headers = {"Authorization": f"Bearer {access_token}", "Content-Type": "application/json"}
    with open_transport() as transport:
        response = transport(url, "POST", json.dumps({"payload": json.dumps(claims)}), headers)
    try:
        document = json.loads(response.data)
        if response.status == 200:
            return str(document["signedJwt"])
        reason = " ".join(str(document["error"]["message"]).split())[:REASON_CHARACTERS_MAX]
    except ValueError, KeyError, TypeError, RecursionError:
        reason = "unexpected response"
    raise CredentialsUnavailable(f"unable to sign a JWT for {account} (status {response.status}): {reason}")


class _GCPLogin:
    def __init__(self, mount: str, settings: GCPLoginSettings) -> None:
        self._mount, self._settings = mount, settings

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        import asyncio  # noqa: PLC0415  -- the CLI imports this module

        jwt = await asyncio.to_thread(fetch_gcp_jwt, self._settings, session.clock.time())
        return await send_login(session, build_jwt_login(self._mount, jwt, self._settings.role), wrap_ttl)


def gcp(
    role: str,
    *,
    mount: str = "gcp",
    type: str = "",  # noqa: A002  -- Vault's name
    service_account: str = "",
    credentials: str = "",
    jwt_ttl_seconds: float = JWT_TTL_SECONDS_DEFAULT,
) -> LoginMethod:
    """Log in as this GCP instance (`gce`), or as a service account (`iam`, which needs google-auth).

    `credentials` is the content of a key file. `type` defaults to `iam` if credentials or a service account are set,
    and to `gce` otherwise.
    """
    settings = GCPLoginSettings(role, type, service_account, credentials, jwt_ttl_seconds)
    settings.validate()
    return _GCPLogin(mount, settings)
