"""A recovered store's root key is wrapped for the configured seals, without a node."""

import pytest
from support.fakes.kms import FakeKMS
from support.samples.seal_sets import UNREACHABLE, combine_seals

from strongroom_node.core.ceremonies.rewrap import rewrap_for_target
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealConfigInvalid, SealUnavailable
from strongroom_storage.seal.shares import combine_shares


def copy_stored_keys(node):
    return StoredKeys(StoredKeys.from_backend(node.store.barrier.backend.get).export().get)


def combine_keys(keys):
    return combine_shares([bytes.fromhex(key) for key in keys], len(keys))


async def rewrap(node, seal, combined_key=None):
    """Recover the root key from shares or else the seal, store it for `seal`, and return the warnings."""
    stored = copy_stored_keys(node)
    root_key = await (stored.unwrap_with_shares(combined_key) if combined_key else stored.unwrap_with_seal(seal))
    result = await rewrap_for_target(stored, root_key, seal, combined_key)
    await node.store.barrier.put_plain(result.records)
    return result.warnings


async def test_recovery_keys_replace_every_old_seal(start_node):
    node = await start_node(combine_seals(FakeKMS("main"), FakeKMS("other")), recovery_unseal=True)
    warnings = await rewrap(node, FakeKMS("new").seal(), combine_keys(node.keys[:2]))
    assert warnings == [f'seal "{name}" is not configured, and was removed' for name in ("main", "other")]
    node = await start_node(FakeKMS("new").seal())
    assert (node.read(), (await node.status())["recovery_unseal"]) == (b"secret", True)


async def test_unreachable_seal_keeps_its_copy(start_node):
    main, other = FakeKMS("main"), FakeKMS("other")
    node = await start_node(combine_seals(main, other))
    main.failure = UNREACHABLE
    assert "keeps its earlier copy" in (await rewrap(node, combine_seals(main, other)))[0]
    main.failure = None
    assert (await start_node(combine_seals(main))).read() == b"secret"


@pytest.mark.parametrize("failure", [None, UNREACHABLE])
async def test_recovery_keys_of_a_single_seal_still_authorize_under_the_target_seals(start_node, failure):
    main, other = FakeKMS("main"), FakeKMS("other")
    node = await start_node(main.seal())
    other.failure = failure
    assert len(await rewrap(node, combine_seals(other, main))) == bool(failure)
    node = await start_node(combine_seals(other, main))
    await node.seal_manager.seal()
    assert (await node.unseal(*node.keys[:2]))["sealed"] is False


async def test_unseal_keys_become_recovery_keys(unsealed):
    combined_key = combine_keys(unsealed.keys[:3])
    await rewrap(unsealed, FakeKMS().seal(), combined_key)
    stored = copy_stored_keys(unsealed)
    assert (await stored.unwrap_recovery_key(FakeKMS().seal()), stored.share_config.threshold) == (combined_key, 3)


async def test_target_that_could_not_unseal_is_rejected(start_node):
    kms = FakeKMS()
    node = await start_node(kms.seal(), recovery_unseal=True)
    root_key = node.store.barrier.keys.root_key()
    with pytest.raises(SealConfigInvalid, match="needs an auto-unseal seal"):
        await rewrap_for_target(copy_stored_keys(node), root_key, create_seal())
    kms.failure = UNREACHABLE
    with pytest.raises(SealUnavailable):
        await rewrap_for_target(copy_stored_keys(node), root_key, kms.seal())
