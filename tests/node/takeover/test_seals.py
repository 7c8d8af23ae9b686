"""Sources with the seal of a cloud, in the blob format of Vault's wrappers, against the fake clouds."""

import asyncio
import base64
import os

import pytest
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.hashes import SHA256
from support.fakes.azure.tenant import TENANT
from support.fakes.gcp import PROJECT
from support.samples.seal_sets import create_static_seals, format_static_seals
from support.takeover.command import assert_unseals, write_files
from support.takeover.storage import encode_protobuf, encrypt

from strongroom_cluster.store import open_store
from strongroom_node.assembly import create_core
from strongroom_node.core.config import CoreConfig

pytestmark = pytest.mark.integration


def test_each_of_several_target_seals_unseals_the_converted_storage(command, tmp_path):
    async def unseal(name):
        core = create_core(open_store(tmp_path / "data"), create_static_seals(name), CoreConfig())
        await core.start()
        try:
            await core.auto_unseal()
            assert "kv/" in core.components.mounts.all()
        finally:
            await core.stop()

    assert command("-yes", seal=format_static_seals("main", "other"))[0] == 0
    for name in ("main", "other"):
        asyncio.run(unseal(name))


def encode_envelope(plaintext, wrap_key, key_info):
    data_key = os.urandom(32)
    data = encrypt(data_key, plaintext)
    return encode_protobuf({1: data[12:], 2: data[:12], 5: key_info | {5: wrap_key(data_key)}})


@pytest.mark.parametrize("is_envelope", [True, False])
def test_recovery_keys_of_a_gcpckms_source_unseal_the_converted_storage(command, storage, tmp_path, gcp, is_envelope):
    key = gcp.kms.add_key("unseal")
    account = gcp.iam.add_account("unsealer", ["cloudkms.cryptoKeyVersions.useToDecrypt"])
    (tmp_path / "key.json").write_text(gcp.iam.add_key(account).file)

    def wrap(plaintext):
        nonce = os.urandom(12)
        return nonce + key.versions[0].encrypt(nonce, plaintext, None)

    key.rotate()
    storage.use_seal(
        "gcpckms",
        lambda plain: encode_envelope(plain, wrap, {1: 1}) if is_envelope else encode_protobuf({1: wrap(plain)}),
    )
    settings = f'project = "{PROJECT}"\nkey_ring = "ring"\ncrypto_key = "unseal"\ncredentials = "{tmp_path}/key.json"'
    old = write_files(storage, tmp_path / "files") + f'seal "gcpckms" {{\n{settings}\n}}'
    key.is_enabled = False
    assert "the old seal gcpckms cannot decrypt" in command("-yes", keys=[], old=old)[2]
    key.is_enabled = True
    assert command("-yes", keys=[], old=old)[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


@pytest.mark.parametrize("encode", [bytes, lambda key: base64.urlsafe_b64encode(key).rstrip(b"=")], ids=["raw", "text"])
def test_recovery_keys_of_an_azure_source_unseal_the_converted_storage(command, storage, tmp_path, azure, encode):
    application = azure.add_application()
    vault = azure.key_vaults.add_vault("unseal")
    vault.rotate_key("root")
    vault.allow(application, "keys/unwrapKey")
    ((version, key),) = vault.keys["root"].items()
    oaep = padding.OAEP(padding.MGF1(SHA256()), SHA256(), None)

    def wrap(data_key):
        return encode(key.public_key().encrypt(data_key, oaep))

    storage.use_seal("azurekeyvault", lambda plain: encode_envelope(plain, wrap, {3: version}))
    login = f'client_id = "{application.client_id}"\nclient_secret = "{application.client_secret}"'
    seal = f'seal "azurekeyvault" {{\ntenant_id = "{TENANT}"\n{login}\nvault_name = "unseal"\nkey_name = "root"\n}}'
    assert command("-yes", keys=[], old=write_files(storage, tmp_path / "files") + seal)[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


def test_source_without_its_recovery_key_is_rejected(command, storage, tmp_path):
    key = os.urandom(32)
    storage.use_seal("static", lambda plain: encode_protobuf({1: encrypt(key, plain), 5: {3: "k"}}))
    seal = f'seal "static" {{\ncurrent_key_id = "k"\ncurrent_key = "{key.hex()}"\n}}'
    del storage.records["core/recovery-key"]
    assert "recovery key is missing" in command(old=write_files(storage, tmp_path / "a") + seal, seal=seal)[2]
    del storage.records["core/recovery-config"]
    old = write_files(storage, tmp_path / "b") + seal
    assert "configure a seal" in command(old=old)[2]
    assert "It has no recovery keys" in command("-yes", old=old, seal=seal)[1]
