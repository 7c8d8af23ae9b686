"""The client of AWS Secrets Manager.

The IAM policy in Vault's documentation allows no reads, so the ARN from `CreateSecret` proves ownership: its random
suffix distinguishes a secret from a later one with the same name. If that response is lost, the call is repeated with
the same idempotency token and value, and returns the ARN again. The ARN, and the token and value of an unconfirmed
call, are stored in the secret's `ProviderState`.

A secret in its recovery window is unreadable, but blocks its name. `put` learns of the window from AWS' error instead
of stored state, which a lost response or a restored snapshot would make wrong.
"""

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws import client as aws
from strongroom_node.sdk.cloud.aws.partitions import REGION, build_service_host
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.system import SystemView
from strongroom_node.sync.client import OWNER_TAG, ForeignSecret, ProviderState
from strongroom_node.sync.store import compute_digest
from strongroom_storage.crypto.entropy import random_uuid

SESSION_REUSE_SECONDS: Final = 1800.0
"""How long the credentials of an assumed role are cached: half the default lifetime of its session."""

_SERVICE: Final = "secretsmanager"
_NOT_FOUND_CODE: Final = "ResourceNotFoundException"
_INVALID_CREDENTIALS_CODES: Final = frozenset(
    {"UnrecognizedClientException", "InvalidSignatureException", "InvalidClientTokenId", "ExpiredTokenException"}
)
_PENDING_DELETION_REASON: Final = re.compile(r"(?:scheduled|marked) for deletion|(?:marked|was) deleted")
"""AWS has no error code for a pending deletion, and words the message differently for each action."""
_INVALID_TAG_CHARACTERS: Final = re.compile(r"[^\w .:/=+@-]")


async def create_client(settings: Mapping[str, Any], tags: dict[str, str], system: SystemView) -> SecretsManager:
    """Validate the settings and create the client. Raises BadRequest."""
    if bool(settings.get("access_key_id")) != bool(settings.get("secret_access_key")):
        raise BadRequest("access_key_id and secret_access_key must be set together")
    if not re.fullmatch(r"\w*", settings.get("access_key_id", ""), re.ASCII):
        raise BadRequest("access_key_id must consist of letters and digits")
    if not settings.get("access_key_id"):
        system.require_host_identity("set access_key_id and secret_access_key")
    if settings.get("external_id") and not settings.get("role_arn"):
        raise BadRequest("external_id requires role_arn")
    region = settings.get("region", "")
    if not region:
        system.require_host_identity("set region")
        region = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION", "")
    if not re.fullmatch(REGION, region):
        raise BadRequest("region must be the name of an AWS region, such as us-east-1")
    if any(len(key) > 128 or len(value) > 256 or key.lower().startswith("aws:") for key, value in tags.items()):
        raise BadRequest(
            'custom_tags: AWS limits keys to 128 characters and values to 256, and reserves the prefix "aws:"'
        )
    return SecretsManager(settings, region, tags, system)


class SecretsManager:
    """Implements `DestinationClient` for one region."""

    def __init__(self, settings: Mapping[str, Any], region: str, tags: dict[str, str], system: SystemView) -> None:
        self._endpoint = aws.build_endpoint_url(aws.resolve_endpoint(_SERVICE, region)[0])
        # An empty URL skips the address check: an endpoint that the operator set in the environment is trusted.
        self.url = self._endpoint if self._endpoint == f"https://{build_service_host(_SERVICE, region)}" else ""
        self.location = region
        self._settings = settings
        self._system = system
        self._owner_tag = {"Key": OWNER_TAG, "Value": tags[OWNER_TAG]}
        normalized = {_normalize_tag(key): _normalize_tag(value) for key, value in tags.items()}
        self._tags = [{"Key": key, "Value": value} for key, value in sorted(normalized.items())]
        self._tags_digest = compute_digest(repr(self._tags))
        self._web = web.WebClient()
        self._session: tuple[float, AWSKeys] | None = None

    async def put(self, name: str, value: str, provider_state: ProviderState) -> None:
        """Create a secret or update it.

        Updates use `UpdateSecret`, because the IAM policy in Vault's documentation does not allow `PutSecretValue`.
        """
        try:
            if provider_state.get("arn") and await self._update_or_restore(value, provider_state):
                return
            is_written = await self._create(name, value, provider_state) == value
            if is_written or await self._update_or_restore(value, provider_state):
                return
            if await self._create(name, value, provider_state) != value:
                await self._update(value, provider_state)  # fails while AWS is still erasing the former secret
        except aws.AWSErrorResponse as error:
            raise _translate_error(error) from error

    async def delete(self, name: str, provider_state: ProviderState, *, is_recoverable: bool) -> bool:
        """Delete a secret, with AWS' default recovery window of 30 days if `is_recoverable`.

        A policy may deny either kind of deletion. The other kind is used then, so that the secret is never readable.
        """
        try:
            if provider_state.get("token"):
                await self._create(name, "", provider_state)
            if not (arn := provider_state.get("arn")):
                return False
            try:
                return await self._delete(arn, has_window=is_recoverable)
            except aws.AWSErrorResponse as error:
                if not _is_denied(error):
                    raise
            return await self._delete(arn, has_window=not is_recoverable)
        except aws.AWSErrorResponse as error:
            if error.code != _NOT_FOUND_CODE and not _is_pending_deletion(error):
                raise _translate_error(error) from error
            return error.code != _NOT_FOUND_CODE and bool(provider_state.get("arn"))

    async def close(self) -> None:
        """Close the connections."""
        await self._web.close()

    async def _create(self, name: str, value: str, provider_state: ProviderState) -> str | None:
        """Create the secret or repeat its creation, and store its ARN. Return its value, or None if that is unknown."""
        is_retry = bool(provider_state.get("token"))
        if not is_retry:
            await provider_state.save(token=random_uuid(), value=value)
        parameters = {"ClientRequestToken": provider_state.get("token"), "SecretString": provider_state.get("value")}
        try:
            response = await self._call("CreateSecret", Name=name, Tags=self._tags, **parameters)
        except aws.AWSErrorResponse as error:
            already_exists = error.code == "ResourceExistsException"
            if not is_retry:
                await provider_state.save(token="", value="")
            if _is_pending_deletion(error):
                with suppress(ForeignSecret, aws.AWSErrorResponse):  # AWS' error says why the name is taken
                    await provider_state.save(arn=await self._find_own_arn(name), token="", value="")
                    return None
            if not already_exists:
                raise
            await provider_state.save(arn=await self._find_own_arn(name), token="", value="")
            return None
        await provider_state.save(
            arn=_read_arn(response), tags="" if is_retry else self._tags_digest, token="", value=""
        )
        return None if is_retry else value

    async def _find_own_arn(self, name: str) -> str:
        """Return the ARN of an existing secret that has our owner tag. Needs permission for `DescribeSecret`.

        This recovers an ARN that is no longer stored, for example after a snapshot was restored.
        """
        try:
            description = await self._call("DescribeSecret", SecretId=name)
        except aws.AWSErrorResponse as error:
            if not _is_denied(error):
                raise
            hint = "delete it in AWS, or allow secretsmanager:DescribeSecret if this destination created it"
            raise ForeignSecret(name, hint) from error
        if self._owner_tag not in (description.get("Tags") or ()):
            raise ForeignSecret(name)
        return _read_arn(description)

    async def _delete(self, arn: str, *, has_window: bool) -> bool:
        await self._call("DeleteSecret", SecretId=arn, **({} if has_window else {"ForceDeleteWithoutRecovery": True}))
        return has_window

    async def _update_or_restore(self, value: str, provider_state: ProviderState) -> bool:
        """Update the secret, also in its recovery window. Return False, and drop its ARN, if it has to be created."""
        try:
            try:
                await self._update(value, provider_state)
            except aws.AWSErrorResponse as error:
                if not _is_pending_deletion(error):
                    raise
                await self._restore_or_erase(provider_state)
                if provider_state.get("arn"):
                    await self._update(value, provider_state)
        except aws.AWSErrorResponse as error:
            if error.code != _NOT_FOUND_CODE:
                raise
            await provider_state.save(arn="", tags="")
        return bool(provider_state.get("arn"))

    async def _restore_or_erase(self, provider_state: ProviderState) -> None:
        """End the secret's recovery window. The IAM policy in Vault's documentation does not allow `RestoreSecret`."""
        arn = provider_state.get("arn")
        try:
            await self._call("RestoreSecret", SecretId=arn)
        except aws.AWSErrorResponse as restore_error:
            if not _is_denied(restore_error):
                raise
            try:
                await self._delete(arn, has_window=False)
            except aws.AWSErrorResponse as error:
                raise (restore_error if _is_denied(error) else error) from None
            await provider_state.save(arn="", tags="")

    async def _update(self, value: str, provider_state: ProviderState) -> None:
        arn = provider_state.get("arn")
        await self._call("UpdateSecret", SecretId=arn, SecretString=value, ClientRequestToken=random_uuid())
        if provider_state.get("tags") != self._tags_digest:
            await self._call("TagResource", SecretId=arn, Tags=self._tags)
            await provider_state.save(tags=self._tags_digest)

    async def _call(self, action: str, **parameters: object) -> dict[str, Any]:
        try:
            client = aws.AWS(await self._load_keys(), self._system.now)
            return await client.call_json(_SERVICE, self._endpoint, self.location, action, parameters, client=self._web)
        except aws.AWSUnavailable as error:
            raise error.classify() from error

    async def _load_keys(self) -> AWSKeys:
        settings, now = self._settings, self._system.now()
        if self._session is not None and now < self._session[0]:
            return self._session[1]
        if settings.get("access_key_id"):
            keys = AWSKeys(settings["access_key_id"], settings["secret_access_key"])
        else:
            try:
                keys = await aws.load_node_credentials(self._system)
            except UpstreamFailed as error:  # the SDK does not distinguish a missing role from an outage
                raise SystemUnreachable(*error.messages) from None
        if not settings.get("role_arn"):
            return keys
        parameters = {"RoleArn": settings["role_arn"], "RoleSessionName": "strongroom-secrets-sync"}
        if settings.get("external_id"):
            parameters["ExternalId"] = settings["external_id"]
        url, region = aws.resolve_endpoint("sts", self.location)
        try:
            response = await aws.AWS(keys, self._system.now).call("sts", url, region, "AssumeRole", **parameters)
        except aws.AWSErrorResponse as error:
            raise SystemRejected(aws.describe_aws_error(error)) from error
        self._session = (now + SESSION_REUSE_SECONDS, aws.parse_temporary_credentials(response))
        return self._session[1]


def _is_pending_deletion(error: aws.AWSErrorResponse) -> bool:
    """Return whether a call failed because the secret is in its recovery window, or is still being erased."""
    return error.code == "InvalidRequestException" and _PENDING_DELETION_REASON.search(error.reason) is not None


def _is_denied(error: aws.AWSErrorResponse) -> bool:
    return error.code.startswith("AccessDenied")


def _normalize_tag(text: str) -> str:
    return _INVALID_TAG_CHARACTERS.sub("_", text)


def _read_arn(response: Mapping[str, Any]) -> str:
    arn = response.get("ARN")
    if not isinstance(arn, str) or not arn.startswith("arn:"):
        raise SystemUnreachable("AWS responded without the secret's ARN")
    return arn


def _translate_error(error: aws.AWSErrorResponse) -> BadRequest | SystemRejected:
    # The message of a validation error may quote the value.
    message = error.messages[0] if error.code == "ValidationException" else aws.describe_aws_error(error)
    return SystemRejected(message) if error.code in _INVALID_CREDENTIALS_CODES else BadRequest(message)
