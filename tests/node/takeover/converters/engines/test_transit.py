"""The conversion of transit mounts, from records."""

from base64 import b64encode
from datetime import datetime

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over

from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

SECRET = b"s3cret".ljust(32)
CREATED = 1_700_000_000


def put_key(mount, name, count=1, version=(), **fields):
    """Store a key whose policy has only the latest version."""
    entry = {"key": b64encode(SECRET).decode(), "creation_time": CREATED, **dict(version)}
    policy = {"name": name, "type": 0, "keys": {str(count): entry}, "latest_version": count}
    mount.put(f"policy/{name}", policy | fields)
    mount.put(f"archive/{name}", {"keys": [{"key": None}, *[entry] * count]})


async def test_transit_key_is_converted_with_all_versions_or_reported_as_omitted(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("transit/", "transit")
    mount.put("config/keys", {"disable_upsert": True})
    put_key(mount, "old", 120, min_decryption_version=0, auto_rotate_period=7200 * 10**9)
    put_key(mount, "soft-deleted", soft_deleted=True)
    put_key(mount, "managed", type=10)
    put_key(mount, "restricted", key_usages=["encrypt"])
    put_key(mount, "external", version={"external_key_ref": "a"})
    put_key(mount, "convergent-v2", derived=True, kdf=1, convergent_encryption=True, convergent_version=2)
    mount.put("archive/deleted", {"keys": []})
    sealed = b64encode(bytes(12) + AESGCM(SECRET).encrypt(bytes(12), b"abc", None)).decode()
    async with taken_over(storage, tmp_path) as node:
        for number in (1, 51, 120):
            response = await node.request("update", "transit/decrypt/old", ciphertext=f"vault:v{number}:{sealed}")
            assert bytes(response.data["plaintext"]) == b'"YWJj"'
        for name, message in (("soft-deleted", "soft-deleted"), ("managed", "not found")):
            with pytest.raises(BadRequest, match=message):
                await node.request("update", f"transit/encrypt/{name}", plaintext="YWJj")
    omitted = ("convergent-v2", "external", "managed", "restricted")
    assert list(list_reasons(node.report)) == [f"transit/keys/{name}" for name in omitted]
    assert datetime.fromisoformat(node.report["due"]["next_rotation"]).timestamp() == CREATED + 7200
    assert "s3cret" not in str(node.report)


def test_invalid_key_name_wrapping_key_or_mount_config_causes_that_item_to_be_omitted(tmp_path):
    storage = SourceStorage()
    storage.mount("upsert/", "transit").put("config/keys", {"disable_upsert": "yes"})
    mount = storage.mount("transit/", "transit")
    put_key(mount, "a b")
    put_key(mount, "import/wrapping-key")
    assert list_reasons(plan(storage, tmp_path)).keys() == {"upsert/", "transit/keys/a b", "transit/wrapping_key"}
