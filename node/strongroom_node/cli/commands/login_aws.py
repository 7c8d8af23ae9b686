"""`login -method=aws`: sign an STS GetCallerIdentity request, which the server sends to identify the caller."""

import json
import time
from base64 import b64encode
from typing import Final

from strongroom_client.aws_signature import AWSKeys, sign_request
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import Credentials, LoginFailed

QUESTION: Final = b"Action=GetCallerIdentity&Version=2011-06-15"


def authenticate(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    """Sign a GetCallerIdentity request and log in with it."""
    values, region = credentials.values, credentials.values.get("region") or "us-east-1"
    host = "sts.amazonaws.com" if region == "us-east-1" else f"sts.{region}.amazonaws.com"
    url = f"https://{host}{'.cn' if region.startswith('cn-') else ''}/"
    more = {"X-Vault-AWS-IAM-Server-ID": values["header_value"]} if values.get("header_value") else {}
    headers = sign_request(_find_aws_keys(credentials), "sts", region, url, QUESTION, time.time(), more)
    body = {
        "role": values.get("role", ""),
        "iam_http_request_method": "POST",
        "iam_request_url": b64encode(url.encode()).decode(),
        "iam_request_body": b64encode(QUESTION).decode(),
        "iam_request_headers": b64encode(json.dumps(headers).encode()).decode(),
    }
    return client.call("PUT", f"auth/{credentials.path}/login", body).envelope()


def _find_aws_keys(credentials: Credentials) -> AWSKeys:
    """Find AWS credentials in the arguments, then in the environment, then through botocore if it is installed."""
    for given, names in (
        (credentials.values, ("aws_access_key_id", "aws_secret_access_key", "aws_security_token")),
        (credentials.environment, ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")),
    ):
        if given.get(names[0]) and given.get(names[1]):
            return AWSKeys(*(given.get(name, "") for name in names))
    try:
        from botocore.session import get_session
    except ImportError:
        raise LoginFailed("no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY") from None
    found = get_session().get_credentials()
    if found is None:
        raise LoginFailed("no AWS credentials in the environment, in files or on this instance")
    keys = found.get_frozen_credentials()
    return AWSKeys(keys.access_key, keys.secret_key, keys.token or "")
