"""Harnesses in the states that ceremonies start from, and a key holder with an OpenPGP key."""

import base64

import pytest
from support.harness.ceremonies import STATIC, CeremonyHarness


@pytest.fixture
async def harness():
    ceremony = CeremonyHarness()
    await ceremony.store.start()
    yield ceremony
    await ceremony.store.close()


@pytest.fixture
async def static_harness():
    ceremony = CeremonyHarness("static", STATIC)
    await ceremony.store.start()
    yield ceremony
    await ceremony.store.close()


@pytest.fixture
async def unsealed(harness):
    """Return an unsealed harness with five shares in `harness.keys` and a threshold of three."""
    harness.keys = (await harness.init())["keys"]
    assert (await harness.unseal(*harness.keys[:3]))["sealed"] is False
    return harness


@pytest.fixture
async def unsealed_static(static_harness):
    """Return an unsealed harness with a static seal, three recovery shares in `keys`, and a threshold of two."""
    response = await static_harness.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    static_harness.keys = response["recovery_keys"]
    return static_harness


@pytest.fixture
def key_holder():
    """Return a holder of an OpenPGP key, with the encoded public key, its fingerprint and a decryption function."""
    pysequoia = pytest.importorskip("pysequoia")
    secret = pysequoia.Tsk.generate("Someone <someone@example.test>")
    public = bytes(secret.extract_certificate())

    class KeyHolder:
        key = base64.b64encode(public).decode()
        fingerprint = pysequoia.Cert.from_bytes(public).fingerprint

        @staticmethod
        def read(message):
            return bytes(pysequoia.decrypt(message, decryptor=secret.decryptor()).bytes)

    return KeyHolder


@pytest.fixture
async def start_node():
    """Return a function that starts a node with a seal. The first call initializes, and later ones restart the node."""
    nodes = []

    async def start(seal, **init_fields):
        if nodes:
            await nodes[-1].seal_manager.stop()
            node = CeremonyHarness(seal=seal, store=nodes[0].store)
            node.keys = nodes[-1].keys
            nodes.append(node)
            node.seal_manager.key_store.check_configuration()
            await node.seal_manager.start()
            return node
        node = CeremonyHarness(seal=seal)
        nodes.append(node)
        await node.store.start()
        response = await node.request("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2, **init_fields})
        node.keys = response["recovery_keys"]
        await node.write(b"secret")
        return node

    yield start
    await nodes[-1].seal_manager.stop()
    await nodes[0].store.close()
