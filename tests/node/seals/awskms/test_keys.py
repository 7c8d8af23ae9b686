"""The awskms seal against moto's server, which is a stand-in for AWS over real HTTP."""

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
from strongroom_storage.seal.wrapped import WrappedKey, read_wrapped_key, seal_wrapped

pytestmark = pytest.mark.integration

FOREIGN = "arn:aws:kms:eu-west-1:999999999999:key/00000000-0000-0000-0000-000000000000"


@pytest.fixture
def seal(given):
    return create_seal("awskms", given)


class Stranger:
    """What somebody with an account of their own could put on our disk."""

    async def wrap(self, key):
        return seal_wrapped(bytes(32), WrappedKey(FOREIGN, b"under a key of theirs"), key)


class TestAWSKMS(SealSuite):
    stranger = pytest.fixture(lambda _self: Stranger())

    @pytest.fixture
    def given(self, moto, given):
        moto.make_key("alias/unseal")
        return {**given, "kms_key_id": "alias/unseal"}

    @pytest.fixture
    def away(self, given):
        return create_seal("awskms", {**given, "endpoint": f"http://127.0.0.1:{free_port()}"})

    @pytest.fixture
    def rotate(self, moto, seal):
        """What AWS calls manual rotation: the alias is led to a new key."""

        async def rotated():
            moto.make_key("alias/unseal")
            return seal

        return rotated


def keys(given, **more):
    return AWSKeyService(read_settings(SealStanza("awskms", {**given, **more})))


async def test_the_key_id_is_the_keys_own_arn(moto, given):
    arn = moto.make_key("alias/named")
    wrapped = read_wrapped_key(await create_seal("awskms", {**given, "kms_key_id": "alias/named"}).wrap(KEY))
    assert wrapped.key_id == arn
    assert f":{ACCOUNT}:" in arn


async def test_what_was_encrypted_without_our_context_is_refused(moto, given):
    foreign = moto.kms("Encrypt", KeyId=given["kms_key_id"], Plaintext=base64.b64encode(bytes(32)).decode())
    wrapped = WrappedKey(foreign["KeyId"], base64.b64decode(foreign["CiphertextBlob"]))
    with pytest.raises(UnwrapFailed, match="InvalidCiphertextException"):
        await keys(given).decrypt(wrapped)
    assert ENCRYPTION_CONTEXT == {"application": "strongroom", "purpose": "seal"}  # stored keys open with this one only


@pytest.mark.parametrize("key_id", ["", "alias/unseal", "00000000-0000-0000-0000-000000000000", FOREIGN, "a:b:c:d::f"])
async def test_a_stored_key_names_a_key_of_our_account(given, key_id):
    with pytest.raises(UnwrapFailed, match="another AWS account"):
        await keys(given).decrypt(WrappedKey(key_id, b"x"))


async def test_a_replica_of_a_multi_region_key_opens_what_another_wrapped(given):
    """Each Region knows its own replica by an ARN of its own, and refuses that of another. moto opens nothing of theirs."""
    arn = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/mrk-1234abcd12ab34cd56ef1234567890ab"
    replica = arn.replace(REGION, "us-west-2")
    with running_fake() as kms:
        kms.answer("POST", "/", {"KeyId": replica, "Plaintext": base64.b64encode(KEY).decode()})
        service = keys(given, endpoint=kms.address, kms_key_id=arn, region="us-west-2")
        assert await service.decrypt(WrappedKey(arn, b"wrapped in the other Region")) == KEY
        assert kms.asked[0].json["KeyId"] == replica
    assert is_same_key(arn, replica)
    single = given["kms_key_id"]
    assert replace_arn_region(single, "us-west-2") == single  # no replica, so KMS decides
    assert not is_same_key(single, single.replace(REGION, "us-west-2"))


async def test_the_region_of_the_instance_counts_if_nobody_names_one(given, monkeypatch):
    """Asked of a stand-in for the metadata service."""
    nowhere = {name: value for name, value in given.items() if name != "region"}
    assert await keys(nowhere)._resolve_region() == "us-east-1"
    with running_fake() as metadata:
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.address)
        metadata.answer("PUT", "/latest/api/token", b"token")
        metadata.answer("GET", "/latest/meta-data/placement/availability-zone/", b"eu-west-1b")
        service = keys(nowhere)
        assert await service._resolve_region() == "eu-west-1"
        assert await keys(given, region="eu-north-1")._resolve_region() == "eu-north-1"
        assert await service._resolve_region() == "eu-west-1"
        assert len(metadata.asked) == 2


@pytest.mark.parametrize("key_id", ["alias/missing", "00000000-0000-0000-0000-000000000000"])
async def test_a_key_that_is_not_there_is_refused_by_code(given, key_id):
    with pytest.raises(SealRefused, match="AWS rejected Encrypt: NotFoundException: there is no such key"):
        await keys(given, kms_key_id=key_id).encrypt(KEY)


async def test_without_credentials_nothing_is_asked(given):
    without = {name: value for name, value in given.items() if name not in ("access_key", "secret_key")}
    with pytest.raises(SealRefused, match="no AWS credentials were found"):
        await keys(without).encrypt(KEY)
    with pytest.raises(SealRefused, match="shared_creds_profile is not in the AWS files"):
        await keys(without, shared_creds_profile="absent").encrypt(KEY)


async def test_a_profile_of_a_credentials_file_signs(given, tmp_path):
    file = tmp_path / "credentials"
    file.write_text("[seals]\naws_access_key_id = AKPROFILE\naws_secret_access_key = s\n")
    without = {name: value for name, value in given.items() if name not in ("access_key", "secret_key")}
    profile = {"shared_creds_filename": str(file), "shared_creds_profile": "seals"}
    service = keys(without, **profile)
    assert await service.decrypt(await service.encrypt(KEY)) == KEY


async def test_nothing_secret_is_printed(given):
    service = keys(given, session_token="token-of-aws", access_key="AKIDEXAMPLE")
    assert given["secret_key"] not in repr(service)
    assert "token-of-aws" not in repr(vars(service))
    assert given["secret_key"] not in repr(vars(service))
