"""The cloud providers against the fake clouds, with only the permissions that the manual lists."""

import json

import pytest
from support.fakes.aws import kms as aws_kms
from support.fakes.azure.tenant import TENANT
from support.fakes.gcp import PROJECT
from support.fakes.vault import running_fake
from support.harness.namespaces import create_namespaces
from support.suites.external_key_suite import (
    CONFIG,
    SCHEMES,
    Driver,
    ExternalKeySuite,
    generate_key,
    read_health,
    register,
)

from strongroom_node.external_keys import service
from strongroom_node.sdk.cloud.azure.client import AzureClient
from strongroom_node.sdk.crypto.mldsa import PRIVATE_KEY_CLASSES
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed
from strongroom_node.system.external_keys import probe_configs

pytestmark = pytest.mark.integration

GCP_ALGORITHMS = {
    "rsa": "RSA_SIGN_PKCS1_2048_SHA256",
    "rsa-pss": "RSA_SIGN_PSS_2048_SHA256",
    "p256": "EC_SIGN_P256_SHA256",
    "p384": "EC_SIGN_P384_SHA384",
    "ed25519": "EC_SIGN_ED25519",
    "cipher": "GOOGLE_SYMMETRIC_ENCRYPTION",
}


class AWSDriver(Driver):
    def __init__(self, kms):
        self.kms = kms
        keys = {"access_key": aws_kms.CREDENTIALS.access_key, "secret_key": aws_kms.CREDENTIALS.secret_key}
        self.config = {"plugin": "awskms", "region": aws_kms.REGION, "endpoint": kms.address, **keys}
        self.wrong_credentials = {"secret_key": "wrong-secret"}

    def create_key(self, name, kind):
        self.kms.keys[f"alias/{name}"] = generate_key(kind)
        return {"kms_key_id": f"alias/{name}"}

    def delete_key(self, name):
        del self.kms.keys[f"alias/{name}"]

    def disable_key(self, name):
        self.kms.states[f"alias/{name}"] = "Disabled"

    def set_down(self, is_down):
        self.kms.is_down = is_down


class AzureDriver(Driver):
    has_associated_data = False

    def __init__(self, azure):
        self.azure, application = azure, azure.add_application()
        self.vault = azure.key_vaults.add_vault("hsm", "managedhsm.azure.net")
        self.vault.allow(application, "keys/get", "keys/sign", "keys/encrypt", "keys/decrypt")
        login = {"tenant_id": TENANT, "client_id": application.client_id, "client_secret": application.client_secret}
        self.config = {"plugin": "azurekeyvault", "vault_name": "hsm", "resource": "managedhsm.azure.net", **login}
        self.wrong_credentials = {"client_secret": "wrong-secret"}

    def create_key(self, name, kind):
        self.vault.keys[name] = {"a1": generate_key("rsa" if kind == "cipher" else kind), "b2": generate_key("p256")}
        return {"key_name": name, "version": "a1"}

    def delete_key(self, name):
        del self.vault.keys[name]

    def disable_key(self, name):
        self.vault.disabled_keys.add(name)

    def set_down(self, is_down):
        if is_down:
            self.azure.inject("/keys/", times=2)  # a lost connection is retried once


class GCPDriver(Driver):
    def __init__(self, gcp):
        self.gcp = gcp
        verbs = ("get", "viewPublicKey", "useToSign", "useToEncrypt", "useToDecrypt")
        account = gcp.iam.add_account("signer", [f"cloudkms.cryptoKeyVersions.{verb}" for verb in verbs])
        key_file = gcp.iam.add_key(account).file
        self.config = {"plugin": "gcpckms", "project": PROJECT, "key_ring": "ring", "credentials": key_file}
        unknown = {"client_email": f"unknown@{PROJECT}.iam.gserviceaccount.com"}
        self.wrong_credentials = {"credentials": json.dumps(json.loads(key_file) | unknown)}

    def create_key(self, name, kind):
        key = self.gcp.kms.add_key(name)
        key.algorithm, key.versions = GCP_ALGORITHMS[kind], [generate_key(kind), generate_key(kind)]
        return {"crypto_key": name, "version": 1}

    def delete_key(self, name):
        del self.gcp.kms.keys[self.gcp.kms.add_key(name).name]

    def disable_key(self, name):
        next(key for key in self.gcp.kms.keys.values() if key.name.endswith(f"/{name}")).is_enabled = False

    def set_down(self, is_down):
        if is_down:
            self.gcp.inject("cryptoKeys/", times=2)


class TestAWS(ExternalKeySuite):
    @pytest.fixture
    def hsm(self):
        with running_fake(vault=aws_kms.FakeAWSKMS()) as kms:
            yield AWSDriver(kms)

    async def test_mldsa_keys_sign_messages_of_any_size(self, node, hsm):
        keys = await register(node, hsm, "p256")
        for key_class in PRIVATE_KEY_CLASSES.values():
            hsm.kms.keys["alias/k"] = key_class.generate()
            public_key = await keys.fetch_public_key("hsm:k")
            for message in (b"", bytes(4096), bytes(4097)):
                public_key.verify(await keys.sign("hsm:k", public_key, message, SCHEMES["mldsa-44"]), message)

    async def test_input_above_4096_bytes_is_rejected_with_the_limit(self, node, hsm):
        keys = await register(node, hsm, "ed25519")
        await register(node, hsm, "cipher", name="aes")
        public_key = await keys.fetch_public_key("hsm:k")
        public_key.verify(await keys.sign("hsm:k", public_key, bytes(4096), SCHEMES["ed25519"]), bytes(4096))
        with pytest.raises(BadRequest, match="signs at most 4096 bytes with an Ed25519 key, and this message has 4097"):
            await keys.sign("hsm:k", public_key, bytes(4097), SCHEMES["ed25519"])
        assert await keys.decrypt("hsm:aes", await keys.encrypt("hsm:aes", bytes(4096))) == bytes(4096)
        with pytest.raises(BadRequest, match="encrypts at most 4096 bytes"):
            await keys.encrypt("hsm:aes", bytes(4097))

    async def test_probe_finds_an_unused_key_that_is_pending_deletion_and_its_repair(self, node, hsm, monkeypatch):
        monkeypatch.setattr(service, "PROBED_KEYS_MAX", 1)
        for name in "abc":
            await register(node, hsm, "cipher", name=name)
        components = node.core.components
        engine = components.router.get_route(components.mounts.get("sys/")).engine
        hsm.kms.states["alias/b"] = "PendingDeletion"
        for _ in range(3):
            await probe_configs(engine)
        assert (await read_health(node))["error"] == 'key "b": the key\'s state is PendingDeletion'
        hsm.kms.states.clear()
        await probe_configs(engine)
        assert (await read_health(node))["error"] == ""

    async def test_rejected_registration_of_a_missing_key_fires_no_alert(self, node, hsm):
        await register(node, hsm, "p256")
        assert isinstance(await node.expect_error("update", f"{CONFIG}/keys/typo", kms_key_id="typo"), BadRequest)
        assert (await read_health(node))["state"] == "ok"

    async def test_revocation_names_the_limit_that_the_crl_of_an_ed25519_ca_exceeds(self, node, hsm):
        await node.request("update", "sys/mounts/pki", type="pki")
        await register(node, hsm, "ed25519", "pki")
        await node.request("update", "pki/root/generate/kms", common_name="Root", external_key_ref="hsm:k", ttl="700h")
        await node.request("update", "pki/roles/web", allow_any_name=True, key_type="ed25519", ttl="1h")
        await node.request("update", "pki/config/crl", auto_rebuild=True)
        for count in range(110):
            issued = await node.request("update", "pki/issue/web", common_name="a.test")
            if count == 90:
                await node.request("update", "pki/config/crl", auto_rebuild=False)
            response = await node.request("update", "pki/revoke", serial_number=issued.data["serial_number"])
            assert count > 90 or not response.warnings
        assert "the CRL is not updated until an operator resolves this" in response.warnings[0]
        assert "at most 4096 bytes" in response.warnings[0]


class TestAzure(ExternalKeySuite):
    kinds = ("rsa", "rsa-pss", "p256", "p384", "p521")

    @pytest.fixture
    def hsm(self, azure):
        return AzureDriver(azure)

    async def test_key_that_only_wraps_is_rejected_at_once(self, node, hsm, monkeypatch):
        call = AzureClient.call_key_vault

        async def restrict_key(*arguments, **options):
            return {"key": (await call(*arguments, **options))["key"] | {"key_ops": ["wrapKey", "unwrapKey"]}}

        monkeypatch.setattr(AzureClient, "call_key_vault", restrict_key)
        with pytest.raises(BadRequest, match="permitted operations"):
            await register(node, hsm, "rsa")

    @pytest.mark.parametrize("fields", [{"resource": "example.com"}, {"vault_name": "example.com/"}])
    async def test_config_that_would_send_the_access_token_outside_azure_is_rejected(self, node, hsm, fields):
        assert f"{next(iter(fields))} must be" in str(
            await node.expect_error("update", CONFIG, "root", hsm.config | fields)
        )


class TestGCP(ExternalKeySuite):
    kinds = ("rsa", "rsa-pss", "p256", "p384", "ed25519")

    @pytest.fixture
    def hsm(self, gcp):
        return GCPDriver(gcp)

    async def test_signature_with_another_padding_than_requested_is_rejected(self, node, hsm):
        keys = await register(node, hsm, "rsa-pss")
        with pytest.raises(UpstreamFailed, match="another hash or padding"):
            await keys.sign("hsm:k", await keys.fetch_public_key("hsm:k"), b"data", SCHEMES["rsa"])

    async def test_key_with_an_unusable_algorithm_is_rejected_at_once(self, node, hsm, monkeypatch):
        for algorithm in ("RSA_DECRYPT_OAEP_2048_SHA256", "RSA_SIGN_RAW_PKCS1_2048", "HMAC_SHA256", "AES_256_GCM"):
            monkeypatch.setitem(GCP_ALGORITHMS, "rsa", algorithm)
            with pytest.raises(BadRequest, match=f"{algorithm} is not supported"):
                await register(node, hsm, "rsa")

    async def test_corrupted_ciphertext_is_not_returned(self, node, hsm, gcp):
        keys = await register(node, hsm, "cipher")
        gcp.kms.corrupts_responses = True
        with pytest.raises(UpstreamFailed, match="corrupted in transit"):
            await keys.encrypt("hsm:k", b"plaintext")


@pytest.mark.parametrize(
    "config",
    [
        {"plugin": "awskms", "region": "eu-west-1"},
        {"plugin": "azurekeyvault", "vault_name": "hsm"},
        {"plugin": "gcpckms", "project": PROJECT, "key_ring": "ring"},
        {"plugin": "pkcs11", "lib": "softhsm", "token_label": "ca", "pin": "1234"},
    ],
    ids=lambda config: config["plugin"],
)
async def test_only_the_root_namespace_may_use_the_cloud_identity_of_the_node(node, config):
    node.core.config.pkcs11_libraries["softhsm"] = "/nonexistent/libsofthsm2.so"
    await create_namespaces(node, "team")
    error = await node.expect_error("update", f"team/{CONFIG}", "root", config, verify=False)
    assert "only the root namespace may use the node's own" in str(error)
    await node.request("update", CONFIG, "root", config, verify=False)
