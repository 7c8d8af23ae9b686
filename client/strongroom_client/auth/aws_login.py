"""AWS IAM logins: a signed STS GetCallerIdentity request, which the server sends to identify the caller."""

import json
import os
from base64 import b64encode
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from strongroom_client.auth.method import LoginMethod, send_login
from strongroom_client.auth.requests import LoginRequest, build_login
from strongroom_client.common.aws_signature import AWSKeys, sign_request
from strongroom_client.errors import CredentialsUnavailable, SettingsInvalid
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:
    from strongroom_client.session import Session

STS_BODY: Final = b"Action=GetCallerIdentity&Version=2011-06-15"
REGION_DEFAULT: Final = "us-east-1"


def build_aws_login(
    mount: str, keys: AWSKeys, now: float, *, role: str = "", region: str = "", header_value: str = ""
) -> LoginRequest:
    """Build a login. The secret key signs the STS request and is not sent."""
    region = region or REGION_DEFAULT
    host = "sts.amazonaws.com" if region == REGION_DEFAULT else f"sts.{region}.amazonaws.com"
    url = f"https://{host}{'.cn' if region.startswith('cn-') else ''}/"
    server_id = {"X-Vault-AWS-IAM-Server-ID": header_value} if header_value else {}
    headers = sign_request(keys, "sts", region, url, STS_BODY, now, server_id)
    request = build_login(
        mount,
        iam_http_request_method="POST",
        iam_request_url=b64encode(url.encode()).decode(),
        iam_request_body=b64encode(STS_BODY).decode(),
        iam_request_headers=b64encode(json.dumps(headers).encode()).decode(),
    )
    return request._replace(body={"role": role, **request.body})


def find_aws_keys(environment: Mapping[str, str]) -> AWSKeys:
    """Find AWS credentials in the environment, then through botocore if it is installed.

    Blocks while botocore queries the instance. Raises CredentialsUnavailable.
    """
    access_key, secret_key = environment.get("AWS_ACCESS_KEY_ID"), environment.get("AWS_SECRET_ACCESS_KEY")
    if access_key and secret_key:
        return AWSKeys(access_key, secret_key, environment.get("AWS_SESSION_TOKEN", ""))
    try:
        from botocore.exceptions import BotoCoreError, ClientError  # noqa: PLC0415  -- optional, and large

        from strongroom_client.auth._host_cas import create_botocore_session  # noqa: PLC0415
    except ImportError:
        message = "no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or install botocore"
        raise CredentialsUnavailable(message) from None
    try:
        credentials = create_botocore_session().get_credentials()
        keys = None if credentials is None else credentials.get_frozen_credentials()
    except (BotoCoreError, ClientError, OSError) as error:
        raise CredentialsUnavailable(f"cannot obtain AWS credentials: {error}") from None
    if keys is None:
        raise CredentialsUnavailable("no AWS credentials in the environment, in files or on this instance")
    return AWSKeys(keys.access_key, keys.secret_key, keys.token or "")


class _AWSLogin:
    def __init__(self, mount: str, keys: AWSKeys | None, options: Mapping[str, str]) -> None:
        self._mount, self._keys, self._options = mount, keys, options

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        import asyncio  # noqa: PLC0415  -- the CLI imports this module

        if (keys := self._keys) is None:
            keys = await asyncio.to_thread(find_aws_keys, os.environ)
        request = build_aws_login(self._mount, keys, session.clock.time(), **self._options)
        return await send_login(session, request, wrap_ttl)


def aws(
    role: str = "",
    *,
    mount: str = "aws",
    region: str = "",
    header_value: str = "",
    access_key: str = "",
    secret_key: str = "",
    session_token: str = "",
) -> LoginMethod:
    """Log in as an AWS IAM principal. Without keys, each login uses those of the environment or of botocore."""
    if bool(access_key) != bool(secret_key):
        raise SettingsInvalid("set both the AWS access key and its secret key, or neither")
    keys = AWSKeys(access_key, secret_key, session_token) if access_key else None
    return _AWSLogin(mount, keys, {"role": role, "region": region, "header_value": header_value})
