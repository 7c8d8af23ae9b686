"""A standby serves requests that write nothing, and rejects the others before doing any work."""

import pytest

from strongroom_node.engines.transit import ENGINE, versions, wrapping
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_node.sdk.path import Where
from strongroom_storage.errors import NotActive


@pytest.fixture
async def standby(transit, store, monkeypatch):
    """Create keys, then turn the node into a standby."""
    await transit.key(exportable=True, allow_plaintext_backup=True)
    await transit.key("d", derived=True, convergent_encryption=True)
    await transit.key("e", type="ed25519")
    await transit.key("r", type="rsa-2048", exportable=True)
    with transit.view.transaction() as tx:
        tx.put(wrapping.WRAPPING_KEY, versions.encode(versions.generate_key_material(KEY_TYPES["rsa-2048"], 0)))
    await tx.commit()
    transit.text = await transit.encrypt(b"hi")
    transit.signature = (await transit.post("sign/e", input="aGk="))["signature"]

    def require_writable(_prefix):
        raise NotActive("this node is a standby")

    monkeypatch.setattr(store.barrier, "require_writable", require_writable)
    transit.system.blocking_calls = 0
    return transit


@pytest.mark.integration
async def test_standby_serves_requests_that_write_nothing(standby):
    for path, fields in (
        ("encrypt/k", {"plaintext": "aGk="}),
        ("encrypt/k", {"batch_input": [{"plaintext": "aGk="}, {"plaintext": "%"}]}),
        ("encrypt/d", {"plaintext": "aGk=", "context": "YQ=="}),
        ("decrypt/k", {"ciphertext": standby.text}),
        ("rewrap/k", {"ciphertext": standby.text}),
        ("datakey/plaintext/k", {}),
        ("sign/e", {"input": "aGk="}),
        ("sign/r", {"input": "aGk="}),
        ("verify/e", {"input": "aGk=", "signature": standby.signature}),
        ("hmac/k", {"input": "aGk="}),
        ("hash", {"input": "aGk="}),
        ("random", {}),
        ("keys/k", {}),
        ("keys/r/csr", {}),
    ):
        assert await standby.request("update", path, fields) is not None, path
    for path in (
        "keys/k",
        "export/encryption-key/k",
        "byok-export/r/k",
        "wrapping_key",
        "config/keys",
        "cache-config",
    ):
        assert await standby.request("read", path) is not None, path
    assert await standby.request("list", "keys/") is not None


ANYWHERE = {
    "encrypt/{name}",
    "decrypt/{name}",
    "rewrap/{name}",
    "datakey/{plaintext}/{name}",
    "sign/{name}",
    "sign/{name}/{urlalgorithm}",
    "verify/{name}",
    "verify/{name}/{urlalgorithm}",
    "hmac/{name}",
    "hmac/{name}/{urlalgorithm}",
    "hash",
    "hash/{urlalgorithm}",
    "random",
    "random/{source_or_bytes}",
    "random/{source}/{urlbytes}",
    "keys/{name}/csr",
}


def test_key_operations_are_declared_to_run_on_any_node():
    assert {path.pattern for path in ENGINE.paths if path.where is Where.ANY_NODE} == ANYWHERE
    assert {path.pattern for path in ENGINE.paths if path.where is Where.ACTIVE} == {"backup/{name}", "wrapping_key"}
    assert {path.where for path in ENGINE.paths} == {Where.ANY_NODE, Where.DEFAULT, Where.ACTIVE}


@pytest.mark.integration
async def test_standby_rejects_a_write_before_generating_keys(standby, monkeypatch):
    calls = []
    monkeypatch.setattr(versions, "generate_key_material", lambda *arguments: calls.append(arguments))
    for operation, path, fields in (("update", "encrypt/new", {"plaintext": "aGk="}), ("read", "backup/k", {})):
        with pytest.raises(NotActive):
            await standby.request(operation, path, fields)
    assert calls == []
    assert standby.system.blocking_calls == 0


async def test_standby_generates_no_wrapping_key(transit, store, monkeypatch):
    def require_writable(_prefix):
        raise NotActive("this node is a standby")

    monkeypatch.setattr(store.barrier, "require_writable", require_writable)
    with pytest.raises(NotActive):
        await transit.request("read", "wrapping_key")
    assert transit.system.blocking_calls == 0


async def test_keys_and_ciphers_are_cached_between_requests(transit, monkeypatch):
    """An unchanged key is not decrypted or decoded again, but a change is visible immediately."""
    await transit.key()
    await transit.encrypt(b"hi")
    version = transit.engine.get_version(transit.engine.get_key("k"), 1)
    await transit.encrypt(b"hi")
    assert transit.engine.get_version(transit.engine.get_key("k"), 1) is version
    await transit.key("other")
    assert transit.engine.get_version(transit.engine.get_key("k"), 1) is version
    await transit.post("keys/k/rotate")
    assert (await transit.encrypt(b"hi")).startswith("vault:v2:")
    assert transit.engine.get_version(transit.engine.get_key("k"), 1) is version
