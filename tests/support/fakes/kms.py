"""A fake in-memory KMS that can be unreachable, reject calls and rotate its key. It counts its calls."""

import asyncio

from strongroom_node.seals.kms import KMSSeal
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.seal.errors import UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey


class FakeKMS:
    """While `failure` is set, every call raises it."""

    def __init__(self, name="key"):
        self.name = name
        self.versions = [AEAD(bytes([len(name)]) * 31 + b"\x01")]
        self.failure = None
        self.call_count = 0
        self.runs = 0

    async def encrypt(self, data_key):
        self._admit()
        version = len(self.versions)
        return WrappedKey(f"{self.name}:v{version}", bytes([version]) + self.versions[-1].seal(data_key, b""))

    async def decrypt(self, wrapped):
        self._admit()
        version = wrapped.ciphertext[0] if wrapped.ciphertext else 0
        if not 1 <= version <= len(self.versions):
            raise UnwrapFailed("no such key")
        try:
            return self.versions[version - 1].open(wrapped.ciphertext, b"", 1)
        except FrameInvalid:
            raise UnwrapFailed("not of this key") from None

    async def run(self):
        self.runs += 1
        await asyncio.Event().wait()

    def rotate(self):
        number = len(self.versions) + 1
        self.versions.append(AEAD(bytes([len(self.name)]) * 31 + bytes([number])))

    def seal(self, kind="fakekms"):
        return KMSSeal(kind, self)

    def _admit(self):
        self.call_count += 1
        if self.failure is not None:
            raise self.failure
