"""No storage key confirms a guess of a role ID, and the role IDs of earlier storage formats keep working."""

import asyncio
from hashlib import blake2b, sha256

import pytest
from support.harness.namespaces import create_namespaces, run_due_work
from support.harness.node import running_node
from support.pytest_plugins import request_observer

from strongroom_node.auth.approle import tidy
from strongroom_node.engines.identity import role_id_aliases
from strongroom_node.identity.imported_lockouts import ImportedLockout
from strongroom_node.identity.keys import ALIAS_SALT, unpack_pair
from strongroom_node.namespaces import ledger
from strongroom_node.namespaces.store import NamespaceStore
from strongroom_node.sdk.errors import BadRequest

ROLE_IDS = ["guess-1", "guess-2", "guess-3"]


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/auth/approle", type="approle")
        yield running


async def write_role(node, name, role_id, namespace=""):
    fields = {"role_id": role_id, "bind_secret_id": False, "token_bound_cidrs": "127.0.0.0/8"}
    await node.request("update", f"{namespace}auth/approle/role/{name}", **fields)


async def log_in(node, role_id):
    return (await node.request("update", "auth/approle/login", "", role_id=role_id)).auth.entity_id


async def store_old_indexes(components, storage_format):
    """Replace the keyed hashes of a namespace's role IDs with the keys of storage format 5 or 6."""
    route = components.router.find("auth/approle/")
    view = route.engine.view
    with view.transaction() as tx:
        tx.delete_tree("role-id-index/")
        identity_tx = tx.for_view(components.identity.view)
        identity_tx.delete(ALIAS_SALT)
        prefix = f"alias/name/{route.mount.accessor}/"
        identity_tx.delete_tree(prefix)
        for name in view.list_page("role/"):
            role_id = route.engine.get_role(name).role_id
            tx.put(f"role-id/{blake2b(role_id.encode(), digest_size=32).hexdigest()}", name.encode())
        for stored_name in components.identity.view.list_page(prefix):
            entry = components.identity.view.get(prefix + stored_name)
            (alias,) = components.identity.get_entity(unpack_pair(entry)[1]).aliases
            key = prefix + alias.name
            if storage_format == 6:
                key = f"{prefix}#{blake2b(key.encode(), digest_size=16).hexdigest()}"
            identity_tx.put(key, entry)
    await tx.commit()


async def run_periodic_work(node):
    for route in map(node.core.components.router.find, ("auth/approle/", "identity/")):
        await route.type.periodic(route.engine)


def list_keys(node):
    return [key for key, _ in node.core.store.barrier.backend.scan_records(b"")(1000)]


def count_confirmed_guesses(node, keys):
    accessor = node.core.components.mounts.get("auth/approle/").accessor
    guesses = [
        *ROLE_IDS,
        *(blake2b(each.encode(), digest_size=32).hexdigest() for each in ROLE_IDS),
        *(blake2b(f"alias/name/{accessor}/{each}".encode(), digest_size=16).hexdigest() for each in ROLE_IDS),
        *(sha256(repr(("root", accessor, each)).encode()).hexdigest() for each in ROLE_IDS),
    ]
    return sum(guess.encode() in key for guess in guesses for key in keys)


async def test_no_written_or_deleted_key_has_a_public_hash_of_a_role_id(node, monkeypatch):
    written_keys = []
    monkeypatch.setattr(request_observer, "write_listeners", [written_keys.extend])
    for role_id in ROLE_IDS:
        await write_role(node, "web", role_id)
        await log_in(node, role_id)
    components = node.core.components
    lockout = ImportedLockout("root", components.mounts.get("auth/approle/").accessor, ROLE_IDS[0], node.time + 60)
    with components.identity.view.transaction() as tx:
        components.imported_lockouts.put(tx, lockout)
    await tx.commit()
    await node.request("delete", "auth/approle/role/web")
    assert written_keys
    assert count_confirmed_guesses(node, written_keys) == 0


async def test_each_mount_hashes_a_role_id_with_its_own_salt(node, roles):
    await write_role(node, "web", "web")
    await roles.role("web")
    view = node.core.components.router.find("auth/approle/").engine.view
    assert set(view.walk("role-id-index/")) & set(roles.view.walk("role-id-index/")) == {"salt"}


@pytest.mark.parametrize("storage_format", [5, 6])
async def test_older_entries_keep_working_and_move_without_a_login(node, monkeypatch, storage_format):
    monkeypatch.setattr(tidy, "PAGE_SIZE", 1)
    monkeypatch.setattr(role_id_aliases, "_PAGE_SIZE", 1)
    for number, role_id in enumerate(ROLE_IDS):
        await write_role(node, number, role_id)
    entity_ids = [await log_in(node, role_id) for role_id in ROLE_IDS]
    await store_old_indexes(node.core.components, storage_format)
    assert count_confirmed_guesses(node, list_keys(node)) == 2 * len(ROLE_IDS)
    await write_role(node, "new", "new")
    await log_in(node, "new")
    assert await log_in(node, ROLE_IDS[0]) == entity_ids[0]
    for _ in range(2):
        with pytest.raises(BadRequest, match="already in use"):
            await write_role(node, "other", ROLE_IDS[1])
        await run_periodic_work(node)
        assert count_confirmed_guesses(node, list_keys(node)) == 0
    assert [await log_in(node, role_id) for role_id in ROLE_IDS] == entity_ids


async def test_replaced_role_id_of_an_older_format_stops_working(node):
    await write_role(node, "web", "old")
    await store_old_indexes(node.core.components, 6)
    await write_role(node, "web", "new")
    with pytest.raises(BadRequest):
        await log_in(node, "old")


async def test_idle_namespaces_move_their_entries_after_an_upgrade(node, monkeypatch):
    def count_public_hashes():
        return sum(b"/role-id/" in key or b"/#" in key for key in list_keys(node))

    monkeypatch.setattr(ledger, "_ADVANCE_BATCH_SIZE", 1)
    with monkeypatch.context() as patch:  # the earlier release, whose periodic work moves nothing
        patch.setattr(NamespaceStore, "needs_migration", False)
        patch.setattr(tidy, "_rehash_role_ids", lambda _engine: asyncio.sleep(0))
        patch.setattr(role_id_aliases, "_rehash_mount", lambda _view, _accessor: asyncio.sleep(0))
        namespace_ids = await create_namespaces(node, "a", "a/b")
        for path in ("a", "a/b"):
            await node.request("update", f"{path}/sys/auth/approle", type="approle")
            await write_role(node, "web", "guess", f"{path}/")
            await node.request("update", f"{path}/auth/approle/login", "", role_id="guess")
        for namespace_id in namespace_ids:
            await store_old_indexes(node.core.namespaces.open(namespace_id).components, 6)
        await node.request("update", "sys/quotas/namespace/a", max_bytes=1)
        for _ in range(3):
            await run_due_work(node, 61)
        assert count_public_hashes() == 4
    await create_namespaces(node, "new")
    await run_due_work(node, 1)
    assert count_public_hashes() == 0
    assert not node.core.namespaces.store.needs_migration
