"""The awskms seal against moto's server, which simulates AWS over real HTTP."""

import base64

import pytest
from support.fakes.vault import running_fake
from support.servers.moto import ACCOUNT, REGION
from support.servers.server import free_port
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.seals.awskms.keys import ENCRYPTION_CONTEXT, AWSKeyService
from strongroom_node.seals.awskms.settings import is_same_key, read_settings, replace_arn_region
from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealRefused, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey, encrypt_envelope, read_wrapped_key

pytestmark = pytest.mark.integration

FOREIGN = "arn:aws:kms:eu-west-1:999999999999:key/00000000-0000-0000-0000-000000000000"


@pytest.fixture
def seal(settings):
    return create_seal("awskms", settings)


class ForeignSeal:
    """Produces a blob that an attacker with their own AWS account could write to our disk."""

    async def wrap(self, key):
        return encrypt_envelope(bytes(32), WrappedKey(FOREIGN, b"under a key of theirs"), key)


class TestAWSKMS(SealSuite):
    stranger = pytest.fixture(lambda _self: ForeignSeal())

    @pytest.fixture
    def settings(self, moto, settings):
        moto.make_key("alias/unseal")
        return {**settings, "kms_key_id": "alias/unseal"}

    @pytest.fixture
    def away(self, settings):
        return create_seal("awskms", {**settings, "endpoint": f"http://127.0.0.1:{free_port()}"})

    @pytest.fixture
    def rotate(self, moto, seal):
        """Rotate manually, in AWS's terms: point the alias at a new key."""

        async def rotated():
            moto.make_key("alias/unseal")
            return seal

        return rotated


def create_service(settings, **overrides):
    return AWSKeyService(read_settings(SealStanza("awskms", {**settings, **overrides})))


async def test_stored_key_id_is_the_key_arn(moto, settings):
    arn = moto.make_key("alias/named")
    wrapped = read_wrapped_key(await create_seal("awskms", {**settings, "kms_key_id": "alias/named"}).wrap(KEY))
    assert wrapped.key_id == arn
    assert f":{ACCOUNT}:" in arn


async def test_ciphertext_without_our_encryption_context_is_rejected(moto, settings):
    foreign = moto.kms("Encrypt", KeyId=settings["kms_key_id"], Plaintext=base64.b64encode(bytes(32)).decode())
    wrapped = WrappedKey(foreign["KeyId"], base64.b64decode(foreign["CiphertextBlob"]))
    with pytest.raises(UnwrapFailed, match="InvalidCiphertextException"):
        await create_service(settings).decrypt(wrapped)
    assert ENCRYPTION_CONTEXT == {
        "application": "strongroom",
        "purpose": "seal",
    }  # stored keys decrypt only with this context


@pytest.mark.parametrize("key_id", ["", "alias/unseal", "00000000-0000-0000-0000-000000000000", FOREIGN, "a:b:c:d::f"])
async def test_stored_kms_key_id_of_another_aws_account_is_rejected(settings, key_id):
    with pytest.raises(UnwrapFailed, match="another AWS account"):
        await create_service(settings).decrypt(WrappedKey(key_id, b"x"))


async def test_multi_region_replica_decrypts_a_key_wrapped_in_another_region(settings):
    """Each Region accepts only the ARN of its own replica. moto cannot decrypt across Regions, so this uses a fake."""
    arn = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/mrk-1234abcd12ab34cd56ef1234567890ab"
    replica = arn.replace(REGION, "us-west-2")
    with running_fake() as kms:
        kms.add_response("POST", "/", {"KeyId": replica, "Plaintext": base64.b64encode(KEY).decode()})
        service = create_service(settings, endpoint=kms.address, kms_key_id=arn, region="us-west-2")
        assert await service.decrypt(WrappedKey(arn, b"wrapped in the other Region")) == KEY
        assert kms.requests[0].json["KeyId"] == replica
    assert is_same_key(arn, replica)
    single = settings["kms_key_id"]
    assert replace_arn_region(single, "us-west-2") == single  # no replica, so KMS decides
    assert not is_same_key(single, single.replace(REGION, "us-west-2"))


async def test_region_defaults_to_that_of_the_instance(settings, monkeypatch):
    """The region comes from a fake metadata service."""
    without_region = {name: value for name, value in settings.items() if name != "region"}
    assert await create_service(without_region)._resolve_region() == "us-east-1"
    with running_fake() as metadata:
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.address)
        metadata.add_response("PUT", "/latest/api/token", b"token")
        metadata.add_response("GET", "/latest/meta-data/placement/availability-zone/", b"eu-west-1b")
        service = create_service(without_region)
        assert await service._resolve_region() == "eu-west-1"
        assert await create_service(settings, region="eu-north-1")._resolve_region() == "eu-north-1"
        assert await service._resolve_region() == "eu-west-1"
        assert len(metadata.requests) == 2


@pytest.mark.parametrize("key_id", ["alias/missing", "00000000-0000-0000-0000-000000000000"])
async def test_missing_key_is_rejected_with_the_aws_error_code(settings, key_id):
    with pytest.raises(SealRefused, match="AWS rejected Encrypt: NotFoundException: there is no such key"):
        await create_service(settings, kms_key_id=key_id).encrypt(KEY)


async def test_missing_credentials_are_reported(settings):
    without = {name: value for name, value in settings.items() if name not in ("access_key", "secret_key")}
    with pytest.raises(SealRefused, match="no AWS credentials were found"):
        await create_service(without).encrypt(KEY)
    with pytest.raises(SealRefused, match="shared_creds_profile was not found in the AWS config or credentials file"):
        await create_service(without, shared_creds_profile="absent").encrypt(KEY)


async def test_profile_in_a_credentials_file_is_used(settings, tmp_path):
    file = tmp_path / "credentials"
    file.write_text("[seals]\naws_access_key_id = AKPROFILE\naws_secret_access_key = s\n")
    without = {name: value for name, value in settings.items() if name not in ("access_key", "secret_key")}
    profile = {"shared_creds_filename": str(file), "shared_creds_profile": "seals"}
    service = create_service(without, **profile)
    assert await service.decrypt(await service.encrypt(KEY)) == KEY


async def test_repr_omits_the_credentials(settings):
    service = create_service(settings, session_token="token-of-aws", access_key="AKIDEXAMPLE")
    assert settings["secret_key"] not in repr(service)
    assert "token-of-aws" not in repr(vars(service))
    assert settings["secret_key"] not in repr(vars(service))
