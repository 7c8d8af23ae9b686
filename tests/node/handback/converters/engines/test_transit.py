"""Transit keys in a handback."""

import json

import pytest
from msgspec.structs import replace
from support.handback.result import hand_back_node
from support.handback.views import open_mount_view

from strongroom_node.engines.transit import versions
from strongroom_node.engines.transit.engine import KEYS, put_version
from strongroom_node.engines.transit.record import COUNTER_KDF


@pytest.mark.parametrize("target", ["vault", "openbao"])
async def test_key_returns_only_if_the_target_uses_it_as_we_do(node, tmp_path, target):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/mac", type="hmac", key_size=32)
    await node.request("update", "transit/keys/xchacha", type="xchacha20-poly1305")
    for name in ("deleted", "external", "imported"):
        await node.request("update", f"transit/keys/{name}", derived=True, auto_rotate_period="2h")
    await node.request("delete", "transit/keys/deleted/soft-delete")
    with open_mount_view(node, "transit/").transaction() as tx:
        KEYS.put(tx, "imported", None, replace(KEYS.get(tx, "imported"), imported=True, kdf=COUNTER_KDF))
        put_version(
            tx, KEYS.get(tx, "external"), 1, versions.VersionRecord(type="external-key", external_key_ref="a:b")
        )
    await tx.commit()
    returned = await hand_back_node(node, tmp_path, target)
    records = {key: json.loads(value) for key, value in returned.list_records("transit/").items()}
    is_vault = target == "vault"
    omitted = {"external", *("deleted", "xchacha") * is_vault}
    assert returned.omitted.keys() == {f"transit/keys/{name}" for name in omitted}
    assert "external_key_ref" in returned.omitted["transit/keys/external"]
    assert not {f"policy/{name}" for name in omitted} & records.keys()
    assert records["policy/mac"]["type"] == (11 if is_vault else 10)
    assert (records["policy/imported"]["kdf"], records["policy/imported"]["Imported"]) == (0, not is_vault)
    assert ("transit/keys/imported" in returned.changed) == is_vault


async def test_key_in_the_trash_stays_behind_and_is_reported(node, tmp_path):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/old")
    await node.request("update", "transit/keys/old/config", deletion_allowed=True)
    await node.request("delete", "transit/keys/old")
    returned = await hand_back_node(node, tmp_path, "openbao")
    assert (returned.list_records("transit/"), returned.omitted) == ({}, {})
    assert "deleted keys can no longer be restored" in str(returned.changed)
