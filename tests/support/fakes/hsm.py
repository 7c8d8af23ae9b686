"""An in-process provider of external keys, `plugin=fake`, that can be stopped, blocked and made to sign wrongly."""

import os

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.external_keys import registry
from strongroom_node.external_keys.provider import Provider
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text

PROVIDER = None


def sign_digest(key, digest, algorithm, salt_bytes=None):
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return key.sign(digest, ec.ECDSA(utils.Prehashed(algorithm)))
    scheme = padding.PKCS1v15() if salt_bytes is None else padding.PSS(padding.MGF1(algorithm), salt_bytes)
    return key.sign(digest, scheme, utils.Prehashed(algorithm))


class FakeHSM:
    """`keys` holds private keys and `AESGCM` objects by name. While `gate` is an unset event, calls wait for it."""

    def __init__(self):
        self.keys = {}
        self.is_down = False
        self.corrupts_signatures = False
        self.gate = None
        self.calls = 0

    @classmethod
    def install(cls, monkeypatch):
        hsm = cls()
        provider = Provider({"pin": Text(secret=True)}, {"name": Text(required=True)}, lambda *_: hsm)
        monkeypatch.setitem(globals(), "PROVIDER", provider)
        monkeypatch.setitem(registry.BUILTIN, "fake", __name__)
        return hsm

    async def register(self, node, name, key, grants=(), *, config="hsm", prefix=""):
        """Add a key, grant it to existing mounts, and return its reference. `prefix` is a namespace's path."""
        self.keys[name] = key
        path = f"{prefix}sys/external-keys/configs/{config}"
        await node.request("update", path, plugin="fake")
        await node.request("update", f"{path}/keys/{name}", name=name)
        for mount in grants:
            await node.request("update", f"{path}/keys/{name}/grants/{mount}")
        return f"{config}:{name}"

    async def check_login(self):
        pass

    async def close(self):
        pass

    async def fetch_public_key(self, settings):
        key = await self._find_key(settings)
        return None if isinstance(key, AESGCM) else key.public_key()

    async def sign(self, settings, signing_input):
        key = await self._find_key(settings)
        if isinstance(key, AESGCM) or type(key.public_key()) is not type(signing_input.public_key):
            raise BadRequest("the key does not support the mechanism")
        if isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
            signature = sign_digest(key, signing_input.digest, signing_input.hash, signing_input.pss_salt_bytes)
        else:
            signature = key.sign(signing_input.message)
        return signature[:-1] + bytes([signature[-1] ^ self.corrupts_signatures])

    async def encrypt(self, settings, plaintext, associated_data):
        key, nonce = await self._find_key(settings), os.urandom(12)
        if not isinstance(key, AESGCM):
            raise BadRequest("the key does not encrypt")
        return nonce + key.encrypt(nonce, plaintext, associated_data)

    async def decrypt(self, settings, ciphertext, associated_data):
        key = await self._find_key(settings)
        try:
            return key.decrypt(ciphertext[:12], ciphertext[12:], associated_data)
        except InvalidTag, ValueError, AttributeError:
            raise BadRequest("the ciphertext is invalid") from None

    async def _find_key(self, settings):
        self.calls += 1
        if self.gate is not None:
            await self.gate.wait()
        if self.is_down:
            raise ConnectionRefusedError(111, "Connection refused")
        if settings["name"] not in self.keys:
            raise BadRequest("no such key")
        return self.keys[settings["name"]]
