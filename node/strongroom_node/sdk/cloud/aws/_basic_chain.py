"""The credential sources of AWS that work without its SDK, in the SDK's order. The functions raise UpstreamFailed.

Source: "Standardized credential providers" in the AWS SDKs and Tools Reference Guide.
"""

import asyncio
import configparser
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlencode

import msgspec

from strongroom_client.common.aws_signature import FORM, AWSKeys
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud._environment import is_variable_true, read_variable
from strongroom_node.sdk.cloud.aws._session import find_metadata_endpoint, select_sts_region
from strongroom_node.sdk.cloud.aws.client import parse_temporary_credentials, resolve_endpoint, send
from strongroom_node.sdk.cloud.aws.partitions import REGION
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

_INSTANCE_METADATA_URL: Final = "http://169.254.169.254"
_CONTAINER_METADATA_URL: Final = "http://169.254.170.2"
_METADATA_TIMEOUT_SECONDS: Final = 2.0
_SDK_SETTINGS: Final = ("role_arn", "credential_process", "sso_session", "sso_start_url", "login_session", "services")


def read_profile() -> Mapping[str, str]:
    """Return the settings of the selected profile in AWS' two files. Blocks."""
    name = read_variable("AWS_DEFAULT_PROFILE", "AWS_PROFILE") or "default"
    config = _read_sections(read_variable("AWS_CONFIG_FILE") or "~/.aws/config")
    credentials = _read_sections(read_variable("AWS_SHARED_CREDENTIALS_FILE") or "~/.aws/credentials")
    pattern = re.compile(rf"""profile\s+(["']?){re.escape(name)}\1\s*""")
    sections = [section for title, section in config.items() if pattern.fullmatch(title)]
    if name == "default" and name in config:
        sections.append(config[name])
    if name in credentials:
        sections.append(credentials[name])
    if not sections and name != "default":
        raise UpstreamFailed(f"the AWS profile {name} does not exist")
    return {setting: value for section in sections for setting, value in section.items()}


def _read_sections(path: str) -> Mapping[str, Mapping[str, str]]:
    parser = configparser.RawConfigParser()
    expanded_path = os.path.expanduser(os.path.expandvars(path))  # noqa: PTH111 - pathlib raises without a home
    try:
        parser.read(expanded_path, encoding="utf-8-sig")
    except (configparser.Error, UnicodeError):  # its message quotes the line
        raise UpstreamFailed(f"cannot parse {path}") from None
    return {title: parser[title] for title in parser.sections()}


async def fetch_keys(region: str) -> AWSKeys | None:
    """Return the keys of the first source that is configured. If it fails, no other identity takes its place."""
    if access_key := read_variable("AWS_ACCESS_KEY_ID"):
        token = read_variable("AWS_SECURITY_TOKEN", "AWS_SESSION_TOKEN")
        return AWSKeys(access_key, read_variable("AWS_SECRET_ACCESS_KEY"), token)
    if token_file := read_variable("AWS_WEB_IDENTITY_TOKEN_FILE"):
        return await _assume_role(await asyncio.to_thread(_read_token, token_file), region)
    profile = await asyncio.to_thread(read_profile)
    if setting := next(filter(profile.get, _SDK_SETTINGS), None):
        raise UpstreamFailed(f'an AWS profile with {setting} needs the optional dependency group "awskms"')
    if access_key := profile.get("aws_access_key_id", ""):
        token = profile.get("aws_session_token") or profile.get("aws_security_token", "")
        return AWSKeys(access_key, profile.get("aws_secret_access_key", ""), token)
    path = read_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
    if url := _CONTAINER_METADATA_URL + path if path else read_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
        return await _fetch_container_keys(url)
    return None if is_variable_true("AWS_EC2_METADATA_DISABLED") else await _fetch_instance_keys()


def _read_token(path: str) -> str:
    try:
        return Path(path).read_text().strip()
    except (OSError, UnicodeError):
        raise UpstreamFailed(f"cannot read the token in {path}") from None


async def _assume_role(token: str, region: str) -> AWSKeys:
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "RoleArn": read_variable("AWS_ROLE_ARN"),
        "RoleSessionName": read_variable("AWS_ROLE_SESSION_NAME") or "strongroom",
        "WebIdentityToken": token,
    }
    url = read_variable("AWS_STS_ENDPOINT") or resolve_endpoint("sts", select_sts_region(region) or "us-east-1")[0]
    return parse_temporary_credentials(
        await send(url, {"Content-Type": FORM}, urlencode(form).encode(), form["Action"])
    )


async def _fetch_container_keys(url: str) -> AWSKeys:
    token = read_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")
    if token_file := read_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"):
        token = await asyncio.to_thread(_read_token, token_file)
    return _parse_keys(await _query_metadata("GET", url, {"Authorization": token} if token else {}))


async def fetch_host_region() -> str:
    """Return the region of this ECS task or EC2 instance, from its metadata service."""
    if task_url := read_variable("ECS_CONTAINER_METADATA_URI_V4"):
        task = _parse_document(await _query_metadata("GET", f"{task_url}/task", {}))
        region = str(task.get("TaskARN")).partition(":ecs:")[2].partition(":")[0]
    elif is_variable_true("AWS_EC2_METADATA_DISABLED"):
        raise UpstreamFailed("AWS_EC2_METADATA_DISABLED disables the metadata service")
    else:
        url, headers = await _open_metadata_session()
        identity = _parse_document(await _query_metadata("GET", f"{url}/dynamic/instance-identity/document", headers))
        region = str(identity.get("region"))
    if not re.fullmatch(REGION, region):
        raise UpstreamFailed("the metadata service names no region")
    return region


async def _open_metadata_session() -> tuple[str, dict[str, str]]:
    """Return the base URL of the instance metadata service, and the headers that it requires."""
    url = (find_metadata_endpoint() or _INSTANCE_METADATA_URL).rstrip("/") + "/latest"
    headers = {}
    try:
        lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
        headers["X-aws-ec2-metadata-token"] = await _query_metadata("PUT", f"{url}/api/token", lifetime)
    except UpstreamFailed as error:
        if not is_variable_true("AWS_IMDSV1_FALLBACK"):
            raise UpstreamFailed(f"{error}; if it supports only IMDSv1, set AWS_IMDSV1_FALLBACK=true") from error
    return url, headers


async def _fetch_instance_keys() -> AWSKeys:
    url, headers = await _open_metadata_session()
    roles_url = f"{url}/meta-data/iam/security-credentials/"
    role = await _query_metadata("GET", roles_url, headers)
    return _parse_keys(await _query_metadata("GET", roles_url + quote(role, safe="+=,@"), headers))


async def _query_metadata(method: str, url: str, headers: Mapping[str, str]) -> str:
    try:
        response = await web.send_request(method, url, headers=headers, timeout_seconds=_METADATA_TIMEOUT_SECONDS)
    except web.WebRequestFailed as error:
        raise UpstreamFailed(f"the metadata service is unreachable: {error}") from error
    if response.status != 200:
        raise UpstreamFailed(f"the metadata service responded with status {response.status}")
    return response.body.decode(errors="replace").strip()


def _parse_document(text: str) -> dict[str, object]:
    try:
        return msgspec.json.decode(text, type=dict[str, object])
    except JSON_ERRORS:
        raise UpstreamFailed("the response of the metadata service is not JSON") from None


def _parse_keys(text: str) -> AWSKeys:
    fields = _parse_document(text)
    return AWSKeys(*(str(fields.get(name) or "") for name in ("AccessKeyId", "SecretAccessKey", "Token")))
