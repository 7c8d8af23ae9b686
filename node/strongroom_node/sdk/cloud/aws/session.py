"""The session of AWS' SDK, through which seals, buckets, takeovers and mounts find this machine's identity."""

import logging
import os
import re
from typing import Any

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_client.common.extras import format_install_hint
from strongroom_node.sdk.cloud.aws.partitions import REGION
from strongroom_node.sdk.cloud.environment import read_variable
from strongroom_node.sdk.errors import UpstreamFailed


def select_sts_region(service_region: str) -> str:
    """Return the region, and thus the partition, in which roles are assumed; "" if there is none.

    The API can set `service_region`. Unchecked, `s3` would send a web identity token to a third party's bucket.
    """
    regions = (service_region, read_variable("AWS_REGION", "AWS_DEFAULT_REGION"))
    return next((region for region in regions if re.fullmatch(REGION, region)), "")


def create_session(*, region: str = "", profile: str = "", credentials_file: str = "") -> Any:
    """Create a session, which caches and refreshes credentials. Blocks. Raises UpstreamFailed without the SDK."""
    try:
        from aiobotocore.config import AioConfig  # noqa: PLC0415 - slow to import
        from aiobotocore.session import AioSession  # noqa: PLC0415

        from strongroom_node.sdk.cloud.aws.transport import SDKTransport  # noqa: PLC0415
    except ModuleNotFoundError:  # only Linux has it by default
        raise UpstreamFailed(f"the AWS SDK is missing: {format_install_hint('awskms')}") from None
    logging.getLogger("aiobotocore.credentials").setLevel(logging.ERROR)  # its warnings quote providers' responses
    # The SDK takes an empty variable, as templates leave it, for the name of a profile.
    profile_variables = [name for name in ("AWS_DEFAULT_PROFILE", "AWS_PROFILE") if os.environ.get(name)]
    session = AioSession({"profile": (None, profile_variables, None, None)}, profile=profile or None)
    session.set_default_client_config(AioConfig(http_session_cls=SDKTransport))
    overrides = {
        "region": select_sts_region(region),
        "credentials_file": credentials_file,
        "ec2_metadata_service_endpoint": find_metadata_endpoint(),
    }
    for name, value in overrides.items():
        if value:
            session.set_config_variable(name, value)
    return session


def find_metadata_endpoint() -> str:
    """Return the configured address of the instance metadata service, under the SDK's name or obstore's, or ""."""
    return read_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT")


async def resolve_keys(session: Any) -> AWSKeys | None:
    """Return the current keys of a session, if any. Raises UpstreamFailed if their provider fails."""
    from botocore.exceptions import BotoCoreError, ClientError  # noqa: PLC0415 - slow to import

    try:
        credentials = await session.get_credentials()
        keys = None if credentials is None else await credentials.get_frozen_credentials()
    except (BotoCoreError, ClientError, OSError, ValueError, KeyError, RuntimeError) as error:
        # Its message may quote a response that holds credentials.
        raise UpstreamFailed(f"the AWS SDK cannot load this node's credentials: {type(error).__name__}") from None
    return None if keys is None else AWSKeys(keys.access_key, keys.secret_key, keys.token or "")


async def has_expired_keys(session: Any) -> bool:
    """Return whether the keys that a session has loaded are expired, so that the session must be replaced.

    After a failed refresh, the SDK returns the expired keys for 60 to 90 seconds without trying again. The keys of a
    new session are usable even if expired: during an outage of its own, EC2 serves such keys, and AWS accepts them.
    """
    credentials = await session.get_credentials()
    return hasattr(credentials, "refresh_needed") and credentials.refresh_needed(0)
