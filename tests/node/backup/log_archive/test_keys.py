"""Which keys open an archive after rotations, rekeys and seal changes."""

import base64

import pytest
from support.harness.clusters.log_archive import recover

from strongroom_node.backup.log_archive.errors import ArchiveError, ArchiveGap
from strongroom_node.backup.log_archive.key_set import decode_key_set, encode_key_set
from strongroom_node.backup.log_archive.names import parse_key_set_name, parse_segment_name
from strongroom_node.backup.log_archive.segment import Segment, compute_digest, decrypt_segment, encrypt_segment
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealError

pytestmark = pytest.mark.integration


def create_static_seal(number: int):
    return create_seal("static", {"current_key_id": f"key-{number}", "current_key": bytes([number] * 32).hex()})


def create_unwrapper(seal):
    async def unwrap(get_plain):
        return await StoredKeys(get_plain).unwrap_with_seal(seal)

    return unwrap


async def change_seal(node, seal) -> None:
    manager = node.core.seal_manager
    manager.stage_seal(seal)
    status = await manager.seal_change.start()
    status, _ = await manager.seal_change.submit_share(base64.b64decode(node.share), status["nonce"])
    assert status["complete"]


def split_name(object_name: str) -> tuple[str, str]:
    *prefix, path = object_name.split("/", 4)
    return "/".join(prefix) + "/", path


async def test_current_key_recovers_a_time_before_a_rekey_and_a_rotation(node):
    indexes = []
    for change in (node.rekey, lambda: node.request("update", "sys/rotate"), node.rekey):
        indexes.append(await node.put(f"secret-{len(indexes)}"))
        await node.archive()
        await change()
    indexes.append(await node.put("last"))
    await node.archive()
    for index in indexes:
        recovery = await node.recover(time=node.times[index])
        assert (recovery.state, recovery.warnings) == (node.states[index], [])
        assert recovery.root_key == node.store.barrier.keys.root_key()
        assert recovery.decrypt()


@pytest.mark.guarantee(label="G24")
async def test_key_from_before_a_rekey_recovers_only_up_to_the_rekey(node):
    before = await node.put("a")
    await node.archive()
    archived_time = node.clock()
    await node.rekey()
    await node.put("b")
    await node.archive()
    old_key = node.create_unwrapper(is_current=False)
    with pytest.raises(ArchiveGap, match="needs key term 2") as raised:
        await recover(node.bucket, old_key)
    assert raised.value.reachable_time == archived_time
    recovery = await recover(node.bucket, old_key, time=archived_time)
    assert (recovery.state, bool(recovery.decrypt())) == (node.states[before], True)


async def test_either_seal_recovers_every_time_around_a_seal_change(node):
    old_seal, new_seal = create_static_seal(1), create_static_seal(2)
    await change_seal(node, old_seal)
    await node.take_snapshot()
    before = await node.put("a")
    await node.archive()
    await change_seal(node, new_seal)
    await node.request("update", "sys/rotate")
    after = await node.put("b")
    await node.archive()
    for seal, index in [(new_seal, before), (new_seal, after), (old_seal, before), (old_seal, after)]:
        recovery = await recover(node.bucket, create_unwrapper(seal), index=index)
        assert (recovery.state, bool(recovery.decrypt())) == (node.states[index], True)
        assert await StoredKeys.from_backend(recovery.backend.get).unwrap_with_seal(seal) == recovery.root_key
        assert recovery.is_key_replaced == (seal is old_seal)
    with pytest.raises(SealError):
        await recover(node.bucket, create_unwrapper(create_static_seal(3)))


async def test_restore_that_reuses_a_key_term_leaves_both_timelines_readable(node):
    snapshot = await node.save()
    indexes = []
    for name in "ab":
        await node.request("update", "sys/rotate")
        indexes.append(await node.put(name))
        await node.archive()
        await node.restore(snapshot, is_forced=True)
        await node.take_snapshot()
    for index in indexes:
        recovery = await node.recover(index=index)
        assert (recovery.state, bool(recovery.decrypt())) == (node.states[index], True)


async def test_key_set_with_other_key_holders_is_rejected(node):
    [object_name] = node.list_objects(".keys")
    prefix, path = split_name(object_name)
    name = parse_key_set_name(path)
    key_set = decode_key_set(name, node.bucket.objects.pop(object_name))
    key_set.records[b"core/recovery-key-verifier"] = b"\x01other"
    name = name._replace(fingerprint=key_set.fingerprint)
    node.bucket.objects[prefix + name.path] = encode_key_set(name, key_set, bytes(32))
    with pytest.raises(ArchiveError, match=f"{name.path} cannot be used: it failed authentication"):
        await node.recover()


@pytest.mark.guarantee(label="G24")
@pytest.mark.parametrize("position", ["replaced", "appended"])
async def test_key_from_before_a_rekey_cannot_alter_the_chain(node, position):
    await node.put("a")
    await node.archive()
    await node.rekey()
    await node.archive()
    keyring = node.store.barrier.keys.require_keyring()
    object_name = node.list_objects(".seg")[1 if position == "replaced" else 2]
    prefix, path = split_name(object_name)
    name, data = parse_segment_name(path), node.bucket.objects[object_name]
    segment = Segment(decrypt_segment(name, data, keyring).parent_digest, [])
    if position == "appended":
        name = name._replace(
            time_micros=name.time_micros + 1, after_index=name.last_index, parent_id=name.id, id="0" * 16
        )
        segment = Segment(compute_digest(data), [])
    node.bucket.objects[prefix + name.path] = encrypt_segment(name, segment, keyring.terms[0])
    with pytest.raises(
        ArchiveGap, match="does not continue" if position == "replaced" else "had been replaced"
    ) as raised:
        await node.recover()
    assert name.path in str(raised.value)


async def test_equal_segments_are_encrypted_under_different_keys(node):
    name = parse_segment_name(split_name(node.list_objects(".seg")[0])[1])
    key_term = node.store.barrier.keys.require_keyring().active
    first, second = (encrypt_segment(name, Segment(b"", []), key_term) for _ in range(2))
    assert first[12:44] != second[12:44]


@pytest.mark.parametrize("damage", ["version", "keyring", "root key"])
async def test_key_set_of_another_version_or_with_an_unusable_key_is_rejected(node, damage):
    [object_name] = node.list_objects(".keys")
    name = parse_key_set_name(split_name(object_name)[1])
    key_set = decode_key_set(name, node.bucket.objects[object_name])
    root_key = node.store.barrier.keys.root_key()
    if damage == "keyring":
        key_set.records[b"core/keyring"] += b"x"
    data = encode_key_set(name, key_set, root_key)
    node.bucket.objects[object_name] = data[:7] + b"\x02" + data[8:] if damage == "version" else data

    async def unwrap(_get_plain):
        return root_key + b"\x00" if damage == "root key" else root_key

    with pytest.raises(ArchiveError, match="newer version" if damage == "version" else "failed authentication"):
        await recover(node.bucket, unwrap)
