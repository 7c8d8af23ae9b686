"""The restore as a whole: its pause, its locks, corrupt states, forced restores and the operator's own access."""

import asyncio
from contextvars import Context

import pytest
from support.harness.clusters.restores import SNAPSHOT
from support.harness.namespaces import EVERYTHING
from support.harness.polling import wait_until

from strongroom_node.ha import active_duties
from strongroom_node.restore import amendment
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.entry import FIRST_DATA_KEY, INDEX, read_record_index
from strongroom_storage.errors import LogBusy

pytestmark = pytest.mark.integration


@pytest.fixture
def node(root_node):
    return root_node


def run_before(monkeypatch, target, name: str, action) -> None:
    """Await `action`, outside the context of the restore's request, before each call of an asynchronous method."""
    method = getattr(target, name)

    async def wrapper(*arguments, **options):
        await asyncio.create_task(action(), context=Context())
        return await method(*arguments, **options)

    monkeypatch.setattr(target, name, wrapper)


async def test_revocation_during_a_restore_holds_or_is_rejected_while_reads_go_on(node, monkeypatch):
    early, late = await node.create_token(), await node.create_token()
    archive = await node.save()

    async def revoke_late():
        with pytest.raises(LogBusy, match="paused while a snapshot is restored"):
            await node.write("auth/token/revoke", body={"token": late})
        assert await node.accepts(late)

    run_before(
        monkeypatch, amendment.Amendment, "apply", lambda: node.write("auth/token/revoke", body={"token": early})
    )
    run_before(monkeypatch, amendment, "keep_credentials", revoke_late)
    run_before(monkeypatch, node.store.log, "restore", revoke_late)
    await node.restore(archive)
    assert [await node.accepts(token) for token in (early, late)] == [False, True]
    await node.write("auth/token/revoke", body={"token": late})


async def test_revocation_in_flight_when_writes_pause_holds(node, monkeypatch):
    token = await node.create_token()
    archive = await node.save()
    tokens = node.core.components.tokens

    def queue_revocation(*_arguments):
        with tokens.view.transaction() as tx:
            tokens.remove_in_transaction(tx, tokens.compute_key(token))
        return True

    monkeypatch.setattr(amendment.lineage, "is_ancestor", queue_revocation)
    await node.restore(archive)
    assert not await node.accepts(token)


async def test_duties_start_without_a_retry_although_the_pause_outlasts_the_installation(node, monkeypatch):
    install = node.store.log.restore

    async def install_and_linger(stage_id):
        index = await install(stage_id)
        await wait_until(lambda: not node.core.active_duties.is_running)
        for _ in range(100):
            await asyncio.sleep(0)
        return index

    monkeypatch.setattr(active_duties, "RETRY_SECONDS", 3600)
    monkeypatch.setattr(node.store.log, "restore", install_and_linger)
    await node.restore(await node.save())
    await wait_until(lambda: node.core.active_duties.is_running)
    assert "expiration" in node.core.duties


async def test_restore_is_abandoned_if_the_leadership_was_interrupted(node, monkeypatch):
    archive = await node.save()
    await node.put("k", "later")
    with monkeypatch.context() as patch:

        async def start_another_term():
            term = node.store.log.active_term
            patch.setattr(type(node.store.log), "active_term", property(lambda _self: term + 1))

        run_before(patch, amendment, "keep_credentials", start_another_term)
        with pytest.raises(Unavailable, match="nothing has changed: this node is no longer the active node"):
            await node.restore(archive)
    assert await node.get("k") == "later"
    await node.put("k", "writable")


async def test_sealing_interrupts_the_comparison(node, monkeypatch):
    archive = await node.save()
    has_started = asyncio.Event()

    async def hang(*_arguments):
        has_started.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(amendment, "keep_credentials", hang)
    restore = asyncio.ensure_future(node.restore(archive))
    await has_started.wait()
    await node.core.seal_manager.seal()
    with pytest.raises(Unavailable, match="is stopping"):
        await restore


async def test_no_amended_record_has_an_index_that_later_writes_get(node):
    tokens = [await node.create_token(num_uses=5) for _ in range(20)]
    archive = await node.save()
    assert all([await node.accepts(token) for token in tokens])
    await node.restore(archive)
    records = node.store.backend.scan_records(FIRST_DATA_KEY)(1 << 20)
    assert max(read_record_index(record) for _, record in records) <= node.store.applied_index
    assert await node.verify() == "match"


async def test_locks_and_audit_devices_stay_and_those_of_the_snapshot_return(node):
    async def enable_audit(path: str) -> None:
        await node.write(f"sys/audit/{path}", type="file", options={"file_path": "discard"})

    for name in ("earlier", "later"):
        await node.write(f"sys/namespaces/{name}")
    key = (await node.write("sys/namespaces/api-lock/lock/earlier")).data["unlock_key"]
    for path in ("earlier", "replaced"):
        await enable_audit(path)
    archive = await node.save()
    await node.write("sys/namespaces/api-lock/unlock/earlier", unlock_key=key)
    key = (await node.write("sys/namespaces/api-lock/lock/later")).data["unlock_key"]
    for path in ("earlier", "replaced"):
        await node.delete(f"sys/audit/{path}")
    for path in ("later", "replaced/inner"):
        await enable_audit(path)
    warning = await node.restore(archive)
    assert "enabled again: earlier/. Namespaces that are locked again: earlier/." in warning
    assert set(node.core.audit_manager.table.all()) == {"earlier/", "later/", "replaced/inner/"}
    assert not await node.succeeds("read", "later/sys/mounts")
    await node.write("sys/namespaces/api-lock/unlock/later", unlock_key=key)


@pytest.mark.parametrize("prefix", [b"token/id/", b"namespaces/id/"])
async def test_corrupt_current_state_needs_the_flag_that_the_error_names(node, prefix):
    await node.write("sys/namespaces/team")
    own_key = b"token/id/" + node.core.components.tokens.compute_key(node.token).encode()
    await node.create_token()
    archive = await node.save()
    key, record = next(item for item in node.store.backend.scan_records(prefix)(2) if item[0] != own_key)

    async def corrupt():
        node.store.backend.apply([(key, INDEX.pack(0) + record[INDEX.size : -1])])

    with pytest.MonkeyPatch.context() as patch:
        run_before(patch, amendment.Amendment, "apply", corrupt)
        with pytest.raises(BadRequest, match=r"a corrupt record .* use -exact \(in the API, \?exact=true\)"):
            await node.restore(archive)
        node.store.backend.apply([(key, record)])
        await node.restore(archive, exact=True)
    assert node.store.barrier.read(key)


@pytest.mark.parametrize("step", ["", "rotate", "rekey"])
async def test_forced_restore_of_an_own_snapshot_keeps_the_credentials_and_starts_no_hold(node, step):
    revoked, used = await node.create_token(), await node.create_token(num_uses=2)
    batch = await node.create_token(type="batch")
    archive, share = await node.save(), node.share
    if step:
        await (node.rekey() if step == "rekey" else node.write("sys/rotate"))
    await node.write("auth/token/revoke", body={"token": revoked})
    assert await node.accepts(used)
    await node.restore(archive, force=True)
    if step == "rekey":
        await node.unseal_again(share)
    assert [await node.accepts(token) for token in (revoked, used, used, batch)] == [
        False,
        True,
        False,
        step != "rekey",
    ]
    assert not node.core.components.takeover_hold.is_on_hold()


async def test_operators_token_that_is_revoked_during_the_upload_is_not_kept(node, monkeypatch):
    archive = await node.save()
    token = await node.create_token(policies=["root"])
    run_before(
        monkeypatch, amendment.Amendment, "apply", lambda: node.write("auth/token/revoke", body={"token": token})
    )
    await node.restore(archive, token=token)
    assert not await node.accepts(token)


async def test_dry_run_pauses_no_write(node, monkeypatch):
    archive = await node.save()
    run_before(monkeypatch, amendment, "keep_credentials", lambda: node.put("k", "written"))
    await node.preview(archive)
    assert await node.get("k") == "written"


async def promote_after_snapshot(node, **fields) -> tuple[bytes, str]:
    """Save a snapshot, and add a user to its group of administrators. Return the snapshot and the user's token."""
    await node.write("sys/auth/userpass", type="userpass")
    await node.write("auth/userpass/users/ann", password="x", **fields)
    login = (await node.write("auth/userpass/login/ann", password="x")).auth
    await node.write("identity/group", name="admins", policies=["admin"])
    archive = await node.save()
    await node.write("sys/policies/acl/admin", policy=EVERYTHING)
    await node.write("identity/group/name/admins", member_entity_ids=[login.entity_id])
    return archive, login.client_token


async def test_administrator_whom_the_snapshots_group_lacks_keeps_their_policies_for_a_day(node):
    archive, token = await promote_after_snapshot(node)
    assert "your token keeps its policies until" in await node.restore(archive, token=token)
    assert "your token keeps" not in await node.restore(archive, token=token)
    assert not await node.succeeds("update", "auth/token/renew-self", token=token)
    node.clock.advance(86400)
    assert not await node.accepts(token)
    node.core.components.expiration.wake()
    await wait_until(
        lambda: node.core.components.tokens.get_stored(node.core.components.tokens.compute_key(token)) is None
    )


async def test_operator_who_is_disabled_during_a_restore_does_not_complete_it(node, monkeypatch):
    archive, token = await promote_after_snapshot(node)
    path = "identity/entity/id/" + node.core.components.tokens.lookup(token).entity_id
    run_before(monkeypatch, amendment.Amendment, "apply", lambda: node.write(path, disabled=True))
    with pytest.raises(BadRequest, match="your token could not undo the restore"):
        await node.restore(archive, token=token)


@pytest.mark.parametrize("cause", ["older policy", "batch token"])
async def test_restore_that_would_lock_its_operator_out_is_rejected_and_revokes_nothing(node, accounts, cause):
    if cause == "older policy":
        await node.write("sys/policies/acl/admin", policy=f'path "{SNAPSHOT}" {{ capabilities = ["read"] }}')
    archive, node.token = await promote_after_snapshot(
        node, token_type="batch" if cause == "batch token" else "service"
    )
    await node.write("sys/mounts/accounts", type="accounts")
    await node.read("accounts/creds")
    with pytest.raises(BadRequest, match=r"your token could not undo the restore.* -exact"):
        await node.restore(archive)
    await node.read("accounts/creds")
    assert len(accounts.existing) == 2


async def test_dry_run_does_not_require_that_the_snapshot_grants_dry_runs(node):
    rule = 'path "{}" {{ capabilities = ["update"] }}\n'.format
    await node.write("sys/policies/acl/operator", policy=rule(SNAPSHOT))
    token = await node.create_token(policies=["operator"])
    archive = await node.save()
    await node.write("sys/policies/acl/operator", policy=rule(SNAPSHOT) + rule(f"{SNAPSHOT}-preview"))
    assert await node.preview(archive, token=token) == {}
