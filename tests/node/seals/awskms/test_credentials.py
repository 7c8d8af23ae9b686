"""Assumed roles: with keys or a web identity, cached, and refreshed before they expire."""

import datetime as dt

import pytest
from aiobotocore.config import AioConfig
from aiobotocore.session import AioSession
from support.servers.moto import ACCOUNT, REGION
from support.suites.seal_suite import KEY

from strongroom_node.seals.awskms.credentials import KMSCredentialProvider
from strongroom_node.seals.awskms.keys import AWSKeyService
from strongroom_node.seals.awskms.settings import read_settings
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealRefused

pytestmark = pytest.mark.integration

ROLE = f"arn:aws:iam::{ACCOUNT}:role/unseal"
CONNECTION = {"region_name": REGION, "config": AioConfig()}


@pytest.fixture
def role(moto, settings, monkeypatch):
    """Return settings with a role, and point STS at moto."""
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", moto.address)
    return {**settings, "role_arn": ROLE}


def create_provider(settings, now):
    return KMSCredentialProvider(AioSession(), read_settings(SealStanza("awskms", settings)), now)


async def test_assumed_role_is_cached_and_refreshed_before_expiry(role):
    time = dt.datetime.now(dt.UTC).timestamp()
    provider = create_provider(role, lambda: time)
    first = await provider.get_client_arguments(CONNECTION)
    assert set(first) == {"aws_access_key_id", "aws_secret_access_key", "aws_session_token"}
    assert first["aws_access_key_id"] != role["access_key"]
    assert await provider.get_client_arguments(CONNECTION) is first
    time = dt.datetime.now(dt.UTC).timestamp() + 3600 - 299  # the session expires at most an hour after it was issued
    assert await provider.get_client_arguments(CONNECTION) != first
    assert first["aws_secret_access_key"] not in repr(provider)
    assert first["aws_secret_access_key"] not in repr(vars(provider))


async def test_assumed_role_can_encrypt_and_decrypt(role):
    service = AWSKeyService(read_settings(SealStanza("awskms", role)))
    assert await service.decrypt(await service.encrypt(KEY)) == KEY


async def test_web_identity_token_file_works_without_access_keys(role, tmp_path):
    file = tmp_path / "token"
    file.write_text("eyJ.web.identity\n")
    without = {name: value for name, value in role.items() if name not in ("access_key", "secret_key")}
    settings = {**without, "web_identity_token_file": str(file)}
    service = AWSKeyService(read_settings(SealStanza("awskms", settings)))
    assert await service.decrypt(await service.encrypt(KEY)) == KEY
    file.unlink()
    with pytest.raises(SealRefused, match="web_identity_token_file cannot be read"):
        await AWSKeyService(read_settings(SealStanza("awskms", settings))).encrypt(KEY)


async def test_without_a_role_the_stanza_keys_or_sdk_defaults_are_used(settings):
    own = create_provider({**settings, "session_token": "t"}, None)
    assert await own.get_client_arguments(CONNECTION) == {
        "aws_access_key_id": settings["access_key"],
        "aws_secret_access_key": settings["secret_key"],
        "aws_session_token": "t",
    }
    without = {name: value for name, value in settings.items() if name not in ("access_key", "secret_key")}
    assert await create_provider(without, None).get_client_arguments(CONNECTION) == {}
