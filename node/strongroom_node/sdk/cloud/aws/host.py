"""This machine's AWS identity and settings, for a client that is not the SDK's own."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.sdk.cloud.aws.session import create_session, has_expired_keys, resolve_keys
from strongroom_node.sdk.cloud.environment import read_variable
from strongroom_node.sdk.errors import UpstreamFailed


@dataclass(frozen=True, slots=True)
class S3Settings:
    """Where AWS' own tools would find S3. `endpoint` is a configured URL, and replaces `host` unless it is empty."""

    region: str
    endpoint: str
    host: str
    ca_file: str


def load_s3_settings(*, on_warning: Callable[[str], None]) -> S3Settings:
    """Read the environment, and then the selected profile. Blocks. Raises UpstreamFailed."""
    try:
        profile = _read_profile(create_session())
    except UpstreamFailed as error:
        if not read_variable("AWS_ACCESS_KEY_ID"):
            raise
        # A container often gets a shell's variables without its files.
        on_warning(f"Using only the environment's AWS settings: {error}")
        profile = {}

    def read(setting: str, *variables: str) -> str:
        return read_variable(*variables or [f"AWS_{setting.upper()}"]) or profile.get(setting, "")

    region = read("region", "AWS_REGION", "AWS_DEFAULT_REGION") or "us-east-1"
    endpoint = read("endpoint_url", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT").rstrip("/")
    if read("ignore_configured_endpoint_urls").lower() == "true":
        endpoint = ""
    service = "s3-fips" if read("use_fips_endpoint").lower() == "true" else "s3"
    if read("use_dualstack_endpoint").lower() == "true":
        service += ".dualstack"
    return S3Settings(region, endpoint, build_service_host(service, region), read("ca_bundle"))


def _read_profile(session: Any) -> dict[str, str]:
    from botocore.exceptions import BotoCoreError, ProfileNotFound  # noqa: PLC0415 - slow to import

    try:
        profile = session.get_scoped_config()
        service = session.full_config.get("services", {}).get(profile.get("services"), {}).get("s3")
    except ProfileNotFound:
        raise UpstreamFailed(f"the AWS profile {session.profile} does not exist") from None
    except BotoCoreError as error:
        raise UpstreamFailed(f"cannot parse {error.kwargs.get('path', 'the AWS configuration')}") from None
    return {**profile, **(service if isinstance(service, dict) else {})}


class HostKeys:
    """Caches and refreshes this machine's keys for a service in `region`."""

    def __init__(self, region: str) -> None:
        self._region = region
        self._lock = asyncio.Lock()
        self._session: Any = None

    async def get(self) -> AWSKeys:
        """Return valid keys. Raises UpstreamFailed."""
        async with self._lock:
            keys = await self._resolve()
        if keys is None or not (keys.access_key and keys.secret_key):
            self.invalidate()
            raise UpstreamFailed("no variable, profile or role provides AWS credentials")
        return keys

    def invalidate(self) -> None:
        """Search all sources again at the next call, because a profile's keys may have been replaced."""
        self._session = None

    async def _resolve(self) -> AWSKeys | None:
        if access_key := read_variable("AWS_ACCESS_KEY_ID"):  # it precedes all other sources, and needs no import
            token = read_variable("AWS_SECURITY_TOKEN", "AWS_SESSION_TOKEN", "AWS_TOKEN")  # the last is obstore's name
            return AWSKeys(access_key, read_variable("AWS_SECRET_ACCESS_KEY"), token)
        if read_variable("AWS_STS_ENDPOINT") and read_variable("AWS_WEB_IDENTITY_TOKEN_FILE"):
            # The SDK ignores obstore's name, and would send a web identity token that is meant for another STS to AWS.
            raise UpstreamFailed("AWS_STS_ENDPOINT is not supported: rename it to AWS_ENDPOINT_URL_STS")
        if (session := self._session) is not None:
            keys = await resolve_keys(session)
            if keys is None or not await has_expired_keys(session):
                return keys
        self._session = await asyncio.to_thread(create_session, region=self._region)
        return await resolve_keys(self._session)
