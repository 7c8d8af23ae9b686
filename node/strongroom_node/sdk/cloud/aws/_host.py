"""This machine's AWS identity and settings, for a client that is not the SDK's own."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk.cloud._environment import read_variable
from strongroom_node.sdk.cloud.aws import _basic_chain
from strongroom_node.sdk.cloud.aws._session import create_session, resolve_keys
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.sdk.errors import UpstreamFailed

_BASIC_KEYS_TTL_SECONDS: Final = 240.0
"""The metadata services publish new keys at least five minutes before the old ones expire."""


@dataclass(frozen=True, slots=True)
class S3Settings:
    """Where AWS' own tools would find S3. `endpoint` is a configured URL, and replaces `host` unless it is empty."""

    region: str
    endpoint: str
    host: str
    ca_file: str


def load_s3_settings(*, on_warning: Callable[[str], None]) -> S3Settings:
    """Read the environment, and then the selected profile. Blocks. Raises UpstreamFailed."""
    session = create_session()
    try:
        profile = _basic_chain.read_profile() if session is None else _read_sdk_profile(session)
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


def _read_sdk_profile(session: Any) -> dict[str, str]:
    from botocore.exceptions import BotoCoreError, ProfileNotFound  # noqa: PLC0415 - optional dependency

    try:
        profile = session.get_scoped_config()
        service = session.full_config.get("services", {}).get(profile.get("services"), {}).get("s3")
    except ProfileNotFound:
        raise UpstreamFailed(f"the AWS profile {session.profile} does not exist") from None
    except BotoCoreError as error:
        raise UpstreamFailed(f"cannot parse {error.kwargs.get('path', 'the AWS configuration')}") from None
    return {**profile, **(service if isinstance(service, dict) else {})}


class HostKeys:
    """Caches and refreshes this machine's keys for a service in `region`, through the SDK if it is installed."""

    def __init__(self, region: str) -> None:
        self._region = region
        self._lock = asyncio.Lock()
        self._session: Any = None
        self._keys: AWSKeys | None = None
        self._refresh_at = 0.0

    async def get(self) -> AWSKeys:
        """Return valid keys. Raises UpstreamFailed."""
        async with self._lock:
            keys = await self._resolve()
        if keys is None or not (keys.access_key and keys.secret_key):
            self.invalidate()
            raise UpstreamFailed("no variable, profile or role provides AWS credentials")
        if not keys.session_token and keys.access_key == read_variable("AWS_ACCESS_KEY_ID"):
            return replace(keys, session_token=read_variable("AWS_TOKEN"))  # obstore's name
        return keys

    def invalidate(self) -> None:
        """Search all sources again at the next call, because a profile's keys may have been replaced."""
        self._session = None
        self._keys = None

    async def _resolve(self) -> AWSKeys | None:
        if self._keys is not None and time.monotonic() < self._refresh_at:
            return self._keys
        # Keys in the environment precede all other sources, and need no import. The SDK lacks obstore's variable.
        if self._session is None and not read_variable("AWS_ACCESS_KEY_ID", "AWS_STS_ENDPOINT"):
            self._session = await asyncio.to_thread(create_session, region=self._region)
        if self._session is not None:
            return await resolve_keys(self._session)
        self._keys = await _basic_chain.fetch_keys(self._region)
        self._refresh_at = time.monotonic() + _BASIC_KEYS_TTL_SECONDS
        return self._keys
