"""AWS KMS credentials: the stanza's keys, a role assumed with them or with a web identity, or the default chain."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from aiobotocore.session import AioSession

from strongroom_node.seals.awskms.settings import AWSKMSSettings
from strongroom_storage.seal.errors import SealRefused

_REFRESH_MARGIN_SECONDS: Final = 300.0
"""Assume the role again this long before its credentials expire, to allow for clock skew and call latency."""

_TOKEN_BYTES_MAX: Final = 64 << 10
"""Maximum bytes read from the web identity token file: more than the largest token that STS accepts."""


@dataclass(frozen=True, slots=True)
class _AssumedRole:
    """An assumed role's credentials as client arguments, and their expiry in Unix seconds."""

    arguments: dict[str, str] = field(repr=False)
    expires_at: float


class KMSCredentialProvider:
    """Provides the credential arguments of an AWS client. The `repr` omits them."""

    def __init__(self, session: AioSession, settings: AWSKMSSettings, now: Callable[[], float] = time.time) -> None:
        self._session = session
        self._settings = settings
        self._now = now
        self._assumed_role: _AssumedRole | None = None

    async def get_client_arguments(self, client_options: dict[str, Any]) -> dict[str, str]:
        """Return the credential arguments for `create_client`; empty to use the SDK's default credential chain.

        `client_options` holds the other client arguments. Raises SealRefused, and propagates AWS and SDK errors.
        """
        settings = self._settings
        if not settings.role_arn:
            return self._get_configured_keys()
        if self._assumed_role is None or self._assumed_role.expires_at - self._now() < _REFRESH_MARGIN_SECONDS:
            self._assumed_role = await self._assume_role(client_options)
        return self._assumed_role.arguments

    def _get_configured_keys(self) -> dict[str, str]:
        settings = self._settings
        if not settings.access_key:
            return {}
        configured_keys = {"aws_access_key_id": settings.access_key, "aws_secret_access_key": settings.secret_key}
        return configured_keys | ({"aws_session_token": settings.session_token} if settings.session_token else {})

    async def _assume_role(self, client_options: dict[str, Any]) -> _AssumedRole:
        settings = self._settings
        role = {"RoleArn": settings.role_arn, "RoleSessionName": settings.role_session_name}
        if settings.web_identity_token_file:
            from aiobotocore.config import AioConfig  # noqa: PLC0415 -- the SDK loads on use
            from botocore import UNSIGNED  # noqa: PLC0415 -- the SDK loads on use

            token = _read_token(settings.web_identity_token_file)
            unsigned_options = client_options | {
                "config": client_options["config"].merge(AioConfig(signature_version=UNSIGNED))
            }
            async with self._session.create_client("sts", **unsigned_options) as client:
                response = await client.assume_role_with_web_identity(**role, WebIdentityToken=token)
        else:
            async with self._session.create_client("sts", **client_options, **self._get_configured_keys()) as client:
                response = await client.assume_role(**role)
        credentials = response["Credentials"]
        arguments = {
            "aws_access_key_id": credentials["AccessKeyId"],
            "aws_secret_access_key": credentials["SecretAccessKey"],
            "aws_session_token": credentials["SessionToken"],
        }
        return _AssumedRole(arguments, credentials["Expiration"].timestamp())

    def __repr__(self) -> str:
        """Omit the credentials."""
        return "<Credentials>"


def _read_token(path: str) -> str:
    """Read the web identity token from a file that is renewed externally. Raises SealRefused."""
    try:
        with Path(path).open("rb") as file:
            return file.read(_TOKEN_BYTES_MAX).decode().strip()
    except OSError, ValueError:
        raise SealRefused("web_identity_token_file cannot be read") from None
