"""Harnesses in the states that ceremonies start from, and people with OpenPGP keys."""

import base64

import pytest
from support.harness.ceremonies import STATIC, CeremonyHarness


@pytest.fixture
async def harness():
    made = CeremonyHarness()
    await made.store.start()
    yield made
    await made.store.close()


@pytest.fixture
async def static_harness():
    made = CeremonyHarness("static", STATIC)
    await made.store.start()
    yield made
    await made.store.close()


@pytest.fixture
async def opened(harness):
    """An unsealed harness of five shares and threshold three; its shares are `harness.keys`."""
    harness.keys = (await harness.init())["keys"]
    assert (await harness.unseal(*harness.keys[:3]))["sealed"] is False
    return harness


@pytest.fixture
async def opened_static(static_harness):
    """An unsealed harness with a static seal and recovery shares 3/2 in `static_harness.keys`."""
    made = await static_harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    static_harness.keys = made["recovery_keys"]
    return static_harness


@pytest.fixture
def person():
    """Someone with an OpenPGP key: their public key as sent, its fingerprint, and how they read."""
    pysequoia = pytest.importorskip("pysequoia")
    secret = pysequoia.Tsk.generate("Someone <someone@example.test>")
    public = bytes(secret.extract_certificate())

    class Person:
        key = base64.b64encode(public).decode()
        fingerprint = pysequoia.Cert.from_bytes(public).fingerprint

        @staticmethod
        def read(message):
            return bytes(pysequoia.decrypt(message, decryptor=secret.decryptor()).bytes)

    return Person
