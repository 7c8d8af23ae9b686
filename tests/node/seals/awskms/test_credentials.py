"""Roles: taken on with keys or with a web identity, kept for their time, taken on again before it ends."""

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
def role(moto, given, monkeypatch):
    """A stanza with a role; STS is moto's too."""
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", moto.address)
    return {**given, "role_arn": ROLE}


def credentials(given, now):
    return KMSCredentialProvider(AioSession(), read_settings(SealStanza("awskms", given)), now)


async def test_a_role_is_taken_on_once_and_again_before_its_end(role):
    time = dt.datetime.now(dt.UTC).timestamp()
    taken = credentials(role, lambda: time)
    first = await taken.get_client_arguments(CONNECTION)
    assert set(first) == {"aws_access_key_id", "aws_secret_access_key", "aws_session_token"}
    assert first["aws_access_key_id"] != role["access_key"]
    assert await taken.get_client_arguments(CONNECTION) is first
    time = dt.datetime.now(dt.UTC).timestamp() + 3600 - 299  # the role ends an hour after it was given, or earlier
    assert await taken.get_client_arguments(CONNECTION) != first
    assert first["aws_secret_access_key"] not in repr(taken)
    assert first["aws_secret_access_key"] not in repr(vars(taken))


async def test_a_role_signs(role):
    service = AWSKeyService(read_settings(SealStanza("awskms", role)))
    assert await service.decrypt(await service.encrypt(KEY)) == KEY


async def test_a_web_identity_needs_no_keys(role, tmp_path):
    file = tmp_path / "token"
    file.write_text("eyJ.web.identity\n")
    without = {name: value for name, value in role.items() if name not in ("access_key", "secret_key")}
    given = {**without, "web_identity_token_file": str(file)}
    service = AWSKeyService(read_settings(SealStanza("awskms", given)))
    assert await service.decrypt(await service.encrypt(KEY)) == KEY
    file.unlink()
    with pytest.raises(SealRefused, match="web_identity_token_file cannot be read"):
        await AWSKeyService(read_settings(SealStanza("awskms", given))).encrypt(KEY)


async def test_without_a_role_the_stanzas_keys_sign_or_the_sdk_decides(given):
    own = credentials({**given, "session_token": "t"}, None)
    assert await own.get_client_arguments(CONNECTION) == {
        "aws_access_key_id": given["access_key"],
        "aws_secret_access_key": given["secret_key"],
        "aws_session_token": "t",
    }
    without = {name: value for name, value in given.items() if name not in ("access_key", "secret_key")}
    assert await credentials(without, None).get_client_arguments(CONNECTION) == {}
