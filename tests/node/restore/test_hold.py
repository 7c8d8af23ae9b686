"""Another cluster's snapshot starts on hold, and no restore ends a hold."""

import pytest
from support.harness.clusters.restores import SNAPSHOT, running_restoring_node
from support.harness.hold import start_hold
from support.harness.polling import wait_until

from strongroom_node.core.hold import TakeoverHold
from strongroom_node.runtime.problems.services import check_setup
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

COMMAND = "vault write -f sys/takeover/activate"


@pytest.fixture
async def production(root_node):
    await root_node.write("sys/mounts/accounts", type="accounts")
    return root_node


@pytest.fixture
async def copy(tmp_path, accounts):
    async with running_restoring_node(tmp_path / "copy", "", accounts.install) as node:
        yield node


async def restore_into(copy, production, archive=b"", **fields) -> str:
    warning = await copy.restore(archive or await production.save(), force=True, **fields)
    copy.token = production.token
    await copy.unseal_again(production.share)
    return warning


def is_on_hold(node) -> bool:
    return node.core.components.takeover_hold.is_on_hold()


@pytest.mark.parametrize("exact", [False, True])
async def test_copy_revokes_no_lease_of_production_until_it_is_activated(production, copy, accounts, exact):
    lease_id = (await production.request("read", "accounts/creds")).secret.lease_id
    copy.clock.advance(700)
    warning = await restore_into(copy, production, exact=exact)
    await wait_until(lambda: copy.core.components.leases.get_stored(lease_id).is_revocation_postponed)
    assert accounts.existing == {lease_id}
    rejection = str(await copy.expect_error("update", f"sys/leases/revoke-force/{lease_id}"))
    (status_warning,) = copy.core.seal_manager.get_seal_status()["warnings"]
    for message in (warning, rejection, status_warning):
        assert COMMAND in message
        assert "backups are paused" in message
    problem = next(check_setup(copy.core))
    assert "backups are paused" in str(problem)
    assert "operator activate" in str(problem)
    assert (await copy.read("sys/takeover"))["state"] == "held"
    assert copy.core.components.takeover_hold.find_restored_snapshot() is None
    await copy.write("sys/takeover/activate")
    await wait_until(lambda: not accounts.existing)
    assert "warnings" not in copy.core.seal_manager.get_seal_status()


async def test_copy_saves_no_scheduled_snapshot_until_it_is_activated(production, copy):
    async def take_snapshot() -> dict:
        await copy.cluster.snapshot_services.auto_snapshots.take_snapshot("daily")
        return await copy.read(f"{SNAPSHOT}-auto/status/daily")

    schedule = {"interval": "1h", "storage_type": "local", "path_prefix": "daily", "local_max_space": "1GB"}
    await production.write(f"{SNAPSHOT}-auto/config/daily", **schedule)
    await restore_into(copy, production)
    directory = copy.store.directory / "snapshots/daily"
    assert "on hold" in (await take_snapshot())["last_snapshot_error"]
    assert not list(directory.glob("*.snap"))
    await copy.write("sys/takeover/activate")
    await take_snapshot()
    assert list(directory.glob("*.snap"))


@pytest.mark.parametrize("path", ["sys/takeover/activate", "sys/takeover/activate/accounts"])
async def test_hold_applies_before_the_active_node_has_stored_it(production, copy, monkeypatch, path):
    async def skip(_self):
        """Leave the hold as the restore has written it."""

    with monkeypatch.context() as patch:
        patch.setattr(TakeoverHold, "complete_restore", skip)
        await copy.restore(await production.save(), force=True)
        await wait_until(lambda: copy.store.barrier.is_sealed)
        assert COMMAND in copy.core.seal_manager.get_seal_status()["warnings"][0]
        await copy.unseal_again(production.share)
    copy.token = production.token
    assert "on hold after a restore" in str(await copy.expect_error("read", "accounts/creds"))
    assert (await copy.read("sys/takeover"))["recovered"]["index"]
    await copy.write(path)
    await copy.read("accounts/creds")


@pytest.mark.parametrize("is_activated", [False, True])
@pytest.mark.parametrize("force", [False, True])
async def test_copy_takes_a_newer_snapshot_of_its_source_whole_and_on_hold(production, copy, force, is_activated):
    await restore_into(copy, production)
    if is_activated:
        await copy.write("sys/takeover/activate")
    token = await production.create_token()
    copy.clock.advance(1)
    archive = await production.save()
    needs_exact = is_activated or not force
    if needs_exact:
        with pytest.raises(BadRequest, match="does not descend"):
            await copy.restore(archive, force=force)
    assert "does not descend" in await copy.restore(archive, force=force, exact=needs_exact)
    assert is_on_hold(copy)
    assert await copy.accepts(token)


@pytest.mark.parametrize("is_activated", [False, True])
@pytest.mark.parametrize("origin", ["source", "copy"])
async def test_copy_keeps_its_credentials_and_its_hold_with_a_snapshot_of_its_own_past(
    production, copy, origin, is_activated
):
    token = await production.create_token()
    archive = await production.save()
    await restore_into(copy, production, archive)
    if is_activated:
        await copy.write("sys/takeover/activate")
    archive = archive if origin == "source" else await copy.save()
    await copy.write("auth/token/revoke", body={"token": token})
    assert ("still on hold" in await copy.restore(archive)) != is_activated
    assert [is_on_hold(copy), await copy.accepts(token)] == [not is_activated, False]
    assert (await copy.read("sys/takeover"))["origin"] == "recovery"


async def test_source_takes_a_snapshot_of_its_activated_copy_on_hold(production, copy):
    await restore_into(copy, production)
    await copy.write("sys/takeover/activate")
    production.clock.advance(1)
    archive = await copy.save()
    with pytest.raises(BadRequest, match="does not descend"):
        await production.restore(archive, force=True)
    assert "does not descend" in await production.restore(archive, exact=True)
    assert is_on_hold(production)


async def test_copy_takes_the_snapshot_of_an_earlier_copy_whole_although_its_index_is_lower(
    production, copy, tmp_path, accounts
):
    for number in range(30):
        await production.write("cubbyhole/padding", number=number)
    archive = await production.save()
    await restore_into(copy, production, archive)
    await copy.write("sys/takeover/activate")
    token = await copy.create_token()
    async with running_restoring_node(tmp_path / "third", "", accounts.install) as third:
        third.clock.advance(60)
        await restore_into(third, production, archive)
        assert "does not descend" in await third.restore(await copy.save(), force=True)
        assert await third.accepts(token)
        assert third.core.components.takeover_hold.get_state().source_start == (
            copy.core.components.takeover_hold.get_state().converted_at
        )


@pytest.mark.parametrize("exact", [False, True])
async def test_snapshot_brings_back_a_hold_and_never_ends_one(production, exact):
    await start_hold(production)
    held = await production.save()
    await production.write("sys/takeover/activate")
    activated = await production.save()
    for archive, cause in ((held, "was saved on hold"), (activated, "does not descend" if exact else "still on hold")):
        warning = await production.restore(archive, exact=exact)
        assert [text for text in (cause, COMMAND, "backups are paused") if text not in warning] == []
