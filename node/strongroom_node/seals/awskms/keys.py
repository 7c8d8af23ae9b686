"""Wrap and unwrap data keys with an AWS KMS key."""

import asyncio
from typing import Any, Final

from aiobotocore.config import AioConfig
from aiobotocore.utils import AioIMDSRegionProvider
from botocore.exceptions import BotoCoreError, ClientError

from strongroom_node.sdk.cloud.aws.session import create_session, has_expired_keys
from strongroom_node.sdk.cloud.aws.transport import SDKTransport
from strongroom_node.seals.awskms.credentials import KMSCredentialProvider
from strongroom_node.seals.awskms.failures import classify_error
from strongroom_node.seals.awskms.settings import REGION_DEFAULT, AWSKMSSettings, parse_arn_account, replace_arn_region
from strongroom_storage.seal.errors import SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

CALL_TIMEOUT_SECONDS: Final = 20.0
"""Timeout for an entire call: any requests to the metadata service and to STS, then up to two attempts at KMS."""

_TIMEOUT_AND_RETRY_CONFIG: Final = {
    "connect_timeout": 5,
    "read_timeout": 10,
    "retries": {"mode": "standard", "total_max_attempts": 2},
}

ENCRYPTION_CONTEXT: Final = {"application": "strongroom", "purpose": "seal"}
"""The encryption context, which KMS authenticates. An IAM policy can require it, and CloudTrail logs it."""


class AWSKeyService:
    """An AWS KMS key service.

    It needs `kms:Encrypt` and `kms:Decrypt` on the key, and `kms:DescribeKey` unless the key is specified by ARN.
    """

    def __init__(self, settings: AWSKMSSettings) -> None:
        self._settings = settings
        self._open_session()
        self._account = settings.account
        self._cached_region = ""

    def _open_session(self) -> None:
        settings = self._settings
        self._session = create_session(
            region=settings.region, profile=settings.profile, credentials_file=settings.credentials_file
        )
        self._credentials = KMSCredentialProvider(self._session, settings)

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt a data key. Raises SealUnavailable or SealRefused.

        The result's key ID is the ARN of the key itself, even if an alias is configured. Pointing the alias at another
        key therefore makes `is_current` false for earlier blobs.
        """
        response = await self._call_kms(
            "Encrypt", KeyId=self._settings.key_id, Plaintext=data_key, EncryptionContext=ENCRYPTION_CONTEXT
        )
        return WrappedKey(_require_field(response, "KeyId", str), _require_field(response, "CiphertextBlob", bytes))

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a data key. Raises UnwrapFailed, SealUnavailable or SealRefused.

        The request names the key explicitly. Otherwise KMS would use whichever key the ciphertext names, and an
        attacker with write access to the disk could make the node use the attacker's key. The key may differ from the
        configured one, for example after an alias has changed, but it must belong to the same account.
        """
        await self._require_own_account(wrapped.key_id)
        response = await self._call_kms(
            "Decrypt", KeyId=wrapped.key_id, CiphertextBlob=wrapped.ciphertext, EncryptionContext=ENCRYPTION_CONTEXT
        )
        return _require_field(response, "Plaintext", bytes)

    async def decrypt_for_takeover(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a key that Vault wrapped. It has no encryption context, and may lack the KMS key's ARN."""
        key_id = self._settings.key_id
        if parse_arn_account(wrapped.key_id):
            key_id = wrapped.key_id
            await self._require_own_account(key_id)
        response = await self._call_kms("Decrypt", KeyId=key_id, CiphertextBlob=wrapped.ciphertext)
        return _require_field(response, "Plaintext", bytes)

    async def run(self) -> None:
        """Do nothing, because the credentials of an assumed IAM role are refreshed on demand, not in the background."""

    async def _require_own_account(self, key_id: str) -> None:
        if not parse_arn_account(key_id) or parse_arn_account(key_id) != await self._resolve_account():
            raise UnwrapFailed("the stored key was wrapped by a key of another AWS account")

    async def _resolve_account(self) -> str:
        if not self._account:
            response = await self._call_kms("DescribeKey", KeyId=self._settings.key_id)
            self._account = parse_arn_account(str(response.get("KeyMetadata", {}).get("Arn", "")))
        return self._account

    async def _call_kms(self, operation: str, *, KeyId: str, **parameters: Any) -> dict[str, Any]:  # noqa: N803 -- AWS' name
        """Call KMS with a new client. Calls are rare, so no client needs to be kept alive or closed later."""
        try:
            async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                region = await self._resolve_region()
                config = AioConfig(http_session_cls=SDKTransport, **_TIMEOUT_AND_RETRY_CONFIG)
                client_options = {"region_name": region, "config": config}
                credentials = await self._credentials.get_client_arguments(client_options)
                endpoint = {"endpoint_url": self._settings.endpoint} if self._settings.endpoint else {}
                async with self._session.create_client("kms", **client_options, **credentials, **endpoint) as client:
                    call = {"Encrypt": client.encrypt, "Decrypt": client.decrypt, "DescribeKey": client.describe_key}
                    response: dict[str, Any] = await call[operation](
                        KeyId=replace_arn_region(KeyId, region), **parameters
                    )
                    return response
        except (BotoCoreError, ClientError, TimeoutError, ValueError) as error:
            if await self._is_refresh_failure(error):
                self._open_session()
                raise SealUnavailable("this node's AWS credentials have expired, and were not refreshed") from None
            raise classify_error(operation, error) from None  # the AWS message may disclose too much

    async def _is_refresh_failure(self, error: Exception) -> bool:
        """Return whether AWS rejected keys that the SDK has failed to refresh."""
        if self._settings.access_key or self._settings.web_identity_token_file or not isinstance(error, ClientError):
            return False
        is_expired = error.response.get("Error", {}).get("Code") in {"ExpiredToken", "ExpiredTokenException"}
        return is_expired and await has_expired_keys(self._session)

    async def _resolve_region(self) -> str:
        """Return the region from the stanza, the AWS files or the instance metadata, or else Vault's default."""
        if not self._cached_region:
            self._cached_region = self._settings.region or self._session.get_config_variable("region") or ""
        if not self._cached_region:
            self._cached_region = await AioIMDSRegionProvider(self._session).provide() or ""
        return self._cached_region or REGION_DEFAULT

    def __repr__(self) -> str:
        """Show the key ID and the region."""
        return f"{self._settings.key_id} in {self._settings.region or 'the default region'}"


def _require_field[V](response: dict[str, Any], name: str, kind: type[V]) -> V:
    value = response.get(name)
    if not isinstance(value, kind):
        raise SealUnavailable("the response is not a valid AWS KMS response")
    return value
