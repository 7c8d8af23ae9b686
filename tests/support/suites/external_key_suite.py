"""What every provider of external keys must do.

A subclass has a fixture `hsm`, which returns a `Driver`, and needs the fixture `node`.
"""

from abc import ABC, abstractmethod
from functools import cache

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.harness.external_keys import get_external_keys
from support.suites.ca_suite import ExternalCASuite

from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, SystemRejected, SystemUnreachable
from strongroom_node.sdk.external_keys import ExternalKeyReplaced, SignatureScheme

CONFIG = "sys/external-keys/configs/hsm"
SCHEMES = {
    "rsa": SignatureScheme(hashes.SHA256()),
    "rsa-pss": SignatureScheme(hashes.SHA256(), pss_salt_bytes=32),
    "p256": SignatureScheme(hashes.SHA256()),
    "p384": SignatureScheme(hashes.SHA384()),
    "p521": SignatureScheme(hashes.SHA512()),
    "ed25519": SignatureScheme(),
    "mldsa-44": SignatureScheme(),
}
CURVES = {"p256": ec.SECP256R1(), "p384": ec.SECP384R1(), "p521": ec.SECP521R1()}


@cache
def _generate_rsa_key():
    return rsa.generate_private_key(65537, 2048)


def generate_key(kind):
    """Generate a key for a fake service. `kind` is a key of `SCHEMES`, or "cipher"."""
    if kind in CURVES:
        return ec.generate_private_key(CURVES[kind])
    if kind == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    return AESGCM(AESGCM.generate_key(256)) if kind == "cipher" else _generate_rsa_key()


class Driver(ABC):
    """Controls the service behind a provider."""

    config: dict
    """The fields of a working configuration."""
    wrong_credentials: dict
    has_associated_data = True

    @abstractmethod
    def create_key(self, name, kind):
        """Create a key, or replace it, and return the fields that register it."""

    @abstractmethod
    def delete_key(self, name):
        """Delete a key."""

    def disable_key(self, name):
        """Disable a key, or delete it if the service has no such state."""
        self.delete_key(name)

    @abstractmethod
    def set_down(self, is_down):
        """Start or end an outage."""


async def register(node, hsm, kind, mount="app", name="k"):
    await node.request("update", CONFIG, "root", hsm.config)
    await node.request("update", f"{CONFIG}/keys/{name}", "root", hsm.create_key(name, kind))
    await node.request("update", f"{CONFIG}/keys/{name}/grants/{mount}")
    return get_external_keys(node, mount)


async def read_health(node):
    [health] = (await node.request("read", "sys/connections")).data["connections"]
    return health


class ExternalKeySuite(ExternalCASuite):
    kinds = ("rsa", "rsa-pss", "p256", "p384", "p521", "ed25519")

    async def test_signatures_of_every_key_type_verify(self, node, hsm):
        for kind in self.kinds:
            keys, scheme = await register(node, hsm, kind), SCHEMES[kind]
            public_key = await keys.fetch_public_key("hsm:k")
            signature = await keys.sign("hsm:k", public_key, b"data", scheme)
            arguments = {
                "rsa": (padding.PKCS1v15(), scheme.hash),
                "rsa-pss": (padding.PSS(padding.MGF1(hashes.SHA256()), 32), scheme.hash),
            }.get(kind) or ((ec.ECDSA(scheme.hash),) if kind in CURVES else ())
            public_key.verify(signature, b"data", *arguments)

    async def test_modified_ciphertext_is_rejected_and_the_original_still_decrypts(self, node, hsm):
        keys, context = await register(node, hsm, "cipher"), b"context" if hsm.has_associated_data else b""
        ciphertext = await keys.encrypt("hsm:k", b"plaintext", context)
        assert b"plaintext" not in ciphertext
        for wrong in (
            (ciphertext[:-1] + bytes([ciphertext[-1] ^ 1]), context),
            (b"x", context),
            (ciphertext, b"other"),
        ):
            with pytest.raises(BadRequest, match='"external-keys/hsm"'):
                await keys.decrypt("hsm:k", *wrong)
        assert await keys.decrypt("hsm:k", ciphertext, context) == b"plaintext"

    async def test_replaced_and_deleted_keys_are_rejected(self, node, hsm):
        keys = await register(node, hsm, "p256")
        public_key = await keys.fetch_public_key("hsm:k")
        for kind in ("p256", "p384"):
            hsm.create_key("k", kind)
            with pytest.raises(ExternalKeyReplaced):
                await keys.sign("hsm:k", public_key, b"data", SCHEMES["p256"])
        hsm.delete_key("k")
        with pytest.raises(ObjectUnusable, match='"external-keys/hsm"'):
            await keys.sign("hsm:k", public_key, b"data", SCHEMES["p256"])

    async def test_disabled_key_fails_alone_and_is_reported_until_it_works_or_is_removed(self, node, hsm):
        keys = await register(node, hsm, "p256", name="other")
        await register(node, hsm, "p256")
        public_key = await keys.fetch_public_key("hsm:k")
        hsm.disable_key("k")
        with pytest.raises(ObjectUnusable, match='"external-keys/hsm"'):
            await keys.sign("hsm:k", public_key, b"data", SCHEMES["p256"])
        assert await keys.sign("hsm:other", await keys.fetch_public_key("hsm:other"), b"data", SCHEMES["p256"])
        health = await read_health(node)
        assert (health["state"], health["error"].partition(":")[0]) == ("refused", 'key "k"')
        with pytest.raises(ObjectUnusable):
            await keys.fetch_public_key("hsm:k")
        await node.request("delete", f"{CONFIG}/keys/k")
        assert (await read_health(node))["error"] == ""

    async def test_outage_is_reported_with_the_config_name_and_signing_resumes_afterwards(self, node, hsm):
        keys = await register(node, hsm, "p256")
        public_key = await keys.fetch_public_key("hsm:k")
        hsm.set_down(is_down=True)
        with pytest.raises(SystemUnreachable, match='"external-keys/hsm" is unreachable'):
            await keys.sign("hsm:k", public_key, b"data", SCHEMES["p256"])
        hsm.set_down(is_down=False)
        node.time += 1
        assert await keys.sign("hsm:k", public_key, b"data", SCHEMES["p256"])

    async def test_rejected_credentials_are_reported_but_never_shown(self, node, hsm):
        keys = await register(node, hsm, "p256")
        await node.request("patch", CONFIG, "root", hsm.wrong_credentials, verify=False)
        with pytest.raises(SystemRejected, match='"external-keys/hsm"') as rejected:
            await keys.fetch_public_key("hsm:k")
        [(name, credential)] = hsm.wrong_credentials.items()
        assert credential not in str(rejected.value)
        assert (await node.request("read", CONFIG)).data[name] == "(redacted)"
        await node.request("update", CONFIG, "root", hsm.config)
        assert await keys.fetch_public_key("hsm:k")
