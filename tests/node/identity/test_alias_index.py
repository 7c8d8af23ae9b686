"""A role ID names an alias, but appears in no storage key."""

import pytest
from support.harness.mounted import build_mount
from support.pytest_plugins import request_observer

from strongroom_node.identity import entities, keys
from strongroom_node.sdk.errors import BadRequest

APPROLE = build_mount("approle", is_auth=True)
INDEX = f"alias/name/{APPROLE.accessor}"


@pytest.fixture
async def old_entity_id(identity):
    entity_id = await identity.ensure_entity(APPROLE, "role-id")
    (name,) = identity.view.walk(INDEX)
    with identity.view.transaction() as tx:
        tx.put(f"{INDEX}/role-id", tx.get(f"{INDEX}/{name}"))
        tx.delete(f"{INDEX}/{name}")
        tx.delete(keys.ALIAS_SALT)
    await tx.commit()
    return entity_id


async def test_role_id_is_in_no_written_or_deleted_key(identity, monkeypatch):
    written_keys = []
    monkeypatch.setattr(request_observer, "write_listeners", [written_keys.extend])
    entity_id = await identity.ensure_entity(APPROLE, "role-id")
    assert await identity.ensure_entity(APPROLE, "role-id", {"role_name": "web"}) == entity_id
    assert identity.get_entity_by_alias(APPROLE.accessor, "Role-ID").id == entity_id
    (stored_name,) = identity.view.walk(INDEX)
    assert identity.get_entity_by_alias(APPROLE.accessor, stored_name) is None
    await identity.delete_mount_aliases(APPROLE)
    assert identity.get_entity(entity_id).aliases == ()
    assert written_keys
    assert b"role-id" not in b"".join(written_keys)


async def test_entry_of_format_5_moves_at_the_next_login_and_its_name_stays_taken(identity, old_entity_id):
    for _ in range(2):
        other = identity.get_entity(await identity.ensure_entity(build_mount("ldap", is_auth=True), "ann"))
        alias = entities.build_alias(other.id, APPROLE.accessor, "approle", "role-id", 0)
        with pytest.raises(BadRequest, match="already in use"), identity.view.transaction() as tx:
            entities.put_alias(tx, other, alias, 0)
        assert await identity.ensure_entity(APPROLE, "role-id") == old_entity_id
        (stored_name,) = identity.view.walk(INDEX)
        assert "role-id" not in stored_name


async def test_login_does_not_reindex_an_alias_that_is_being_deleted(identity, old_entity_id):
    with identity.view.transaction() as tx:
        entities.delete(tx, identity.get_entity(old_entity_id))
    await identity.ensure_entity(APPROLE, "role-id")
    await tx.commit()
    assert await identity.ensure_entity(APPROLE, "role-id") != old_entity_id
