"""A switchover loses nothing. After a forced promotion the old primary is fenced, and its losses are reported."""

import asyncio
from contextlib import suppress
from functools import partial
from operator import itemgetter
from pathlib import Path

import pytest
from cryptography import x509
from structlog.testing import capture_logs

from strongroom_cluster.errors import LogTruncated
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.errors import BadRequest, RedirectToActive, RequestError
from strongroom_node.sdk.path import Path as APIPath
from strongroom_node.sdk.reservations import Reservation, release_reservation
from strongroom_node.sdk.response import Secret
from strongroom_node.sites import announcer

pytestmark = pytest.mark.integration

LOST = "sys/replication/dr/lost"
RULES = 'path "*" { capabilities = ["read", "update", "sudo"] }'


async def create_token(site, parent=None, **data):
    return (await site.request("update", "auth/token/create", token=parent, policies=["p"], **data)).auth.client_token


async def reconnect(pair, primary):
    """End the partition, and return the loss report once the new primary has it."""
    pair.is_partitioned = False
    await pair.until(lambda: primary.core.replication.store.state.merged_loss_report_id)
    return await primary.read(LOST)


async def test_five_switchovers_under_writes_lose_no_write_and_need_no_full_copy(pair):
    await pair.link()
    versions, is_done = [], False

    async def write(site):
        while not is_done:
            with suppress(BadRequest, RedirectToActive):
                versions.append((await site.request("update", "kv/data/counter", data={"a": "b"})).data["version"])
            await asyncio.sleep(0.002)

    writers = [asyncio.create_task(write(site)) for site in pair.sites * 2]
    primary, secondary = pair.sites
    try:
        for _ in range(5):
            await pair.until(lambda count=len(versions): len(versions) > count + 3)
            await primary.dr("primary/demote")
            report = (await secondary.dr("secondary/promote")).data
            assert (report["exact"], report["changes"]) == (True, [])
            primary, secondary = secondary, primary
            await pair.until(lambda secondary=secondary: secondary.phase == "stream-wals")
    finally:
        is_done = True
        await asyncio.gather(*writers)
    await pair.converge(primary, secondary)
    # A lost write, or two sites that acknowledge writes, would issue a version twice.
    assert sorted(versions) == list(range(1, len(versions) + 1))
    assert (await primary.read("kv/metadata/counter"))["current_version"] == len(versions)
    statuses = [await site.read("sys/replication/dr/status") for site in pair.sites]
    assert [(status["timeline"], status["copies"]) for status in statuses] == [(6, 0), (6, 1)]


async def test_a_promotion_that_could_lose_writes_needs_force(pair):
    await pair.link()
    assert "demote it first" in await pair.west.reject_dr("secondary/promote")
    assert "only a secondary" in await pair.east.reject_dr("secondary/promote")
    await pair.east.dr("primary/demote")
    assert "set force" in await pair.east.reject_dr("secondary/promote")
    await pair.east.dr("secondary/promote", force=True)
    await pair.east.request("update", "kv/data/a", data={"a": "b"})
    await pair.converge(pair.east, pair.west)
    status = await pair.west.read("sys/replication/dr/status")
    assert (status["timeline"], status["copies"]) == (2, 1)


async def test_loss_report_equals_the_lost_writes_and_the_old_primary_can_fail_back(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/namespaces/team")
    for mount in ("team/sys/mounts/kv", "sys/mounts/gone"):
        await east.request("update", mount, type="kv")
    for path in ("kv/data/kept", "kv/data/deleted", "gone/a"):
        await east.request("update", path, data={"a": "b"})
    await pair.link()
    await pair.partition()
    await east.request("update", "kv/data/new", data={"password": "hunter2"})
    await east.request("delete", "kv/metadata/deleted")
    await east.request("update", "team/kv/x", a="b")
    await east.request("update", "sys/policies/acl/p", policy=RULES)
    await east.request("delete", "sys/mounts/gone")
    await create_token(east)
    promoted = (await west.dr("secondary/promote")).data
    assert (promoted["exact"], promoted["changes"]) == (False, [])
    report = await reconnect(pair, west)
    assert report["exact"]
    assert report["last_index"] == promoted["last_index"]
    assert {change["path"]: change["operation"] for change in report["changes"]} == {
        "kv/deleted": "deleted",
        "kv/new": "written",
        "sys/mounts/gone": "deleted",
        "sys/policies/acl/p": "written",
        "team/kv/x": "written",
    }
    await west.request("update", "sys/policies/acl/p", policy=RULES + 'path "kv/data/new" { capabilities = ["deny"] }')
    filtered = await west.request("read", LOST, token=await create_token(west))
    assert [change for change in report["changes"] if change not in filtered.data["changes"]] == [
        {"path": "kv/new", "operation": "written"}
    ]
    assert (filtered.data["exact"], len(filtered.warnings)) == (False, 1)
    assert east.phase == "fenced"
    assert "path disabled" in str(await east.expect_error("read", "kv/data/kept"))
    await pair.until(lambda: not west.core.replication.store.state.needs_resend)
    await pair.follow("update-primary", east, await pair.issue_token(west, "east"))
    await pair.converge(west, east)
    assert Path((await east.read(LOST))["snapshot"]).stat().st_mode & 0o777 == 0o600
    await west.dr("primary/demote")
    assert (await east.dr("secondary/promote")).data["exact"]
    await pair.converge(east, west)


async def test_revocations_lost_in_a_failover_are_reapplied_and_no_external_account_is_orphaned(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/policies/acl/p", policy=RULES)
    await east.request("update", "sys/mounts/accounts", type="accounts")
    revoked, orphaning, untouched = [await create_token(east) for _ in range(3)]
    child, orphan = await create_token(east, revoked), await create_token(east, orphaning)
    kept, revoked_lease = [(await east.request("read", "accounts/creds")).secret.lease_id for _ in range(2)]
    await pair.link()
    await pair.partition()
    await east.request("update", "auth/token/revoke", body={"token": revoked})
    await east.request("update", "auth/token/revoke-orphan", body={"token": orphaning})
    await east.request("update", "sys/leases/revoke", lease_id=revoked_lease)
    await east.request("read", "accounts/creds")
    await west.dr("secondary/promote", force=True)
    later_child = await create_token(west, revoked)
    await reconnect(pair, west)
    tokens = (revoked, child, later_child, orphaning, orphan, untouched)
    assert [west.core.components.tokens.lookup(token) is not None for token in tokens] == [False] * 4 + [True] * 2
    await pair.until(lambda: pair.accounts.existing == {kept})
    await pair.until(lambda: west.core.components.leases.get_stored(revoked_lease) is None)


async def test_certificate_revocation_lost_in_a_failover_is_repeated_with_its_original_time(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/mounts/pki", type="pki")
    await east.write("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
    await east.request("update", "pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
    issue = partial(east.write, "pki/issue/r", common_name="app")
    shared, _untouched = await issue(), await issue()
    await pair.link()
    await pair.partition()
    serials = [shared["serial_number"], (await issue())["serial_number"]]
    times = [(await east.write("pki/revoke", serial_number=serial))["revocation_time"] for serial in serials]
    west.skew_seconds = 5
    await west.dr("secondary/promote", force=True)
    await reconnect(pair, west)
    assert [(await west.read(f"pki/cert/{serial}"))["revocation_time"] for serial in serials] == times
    crl = x509.load_pem_x509_crl((await west.read("pki/cert/crl"))["certificate"].encode())
    assert {entry.serial_number for entry in crl} == {int(serial.replace(":", ""), 16) for serial in serials}


async def test_issuer_revocation_lost_in_a_failover_is_repeated_even_if_the_issuer_was_then_deleted(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/mounts/pki", type="pki")
    generate = partial(east.write, "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
    for name in ("revoked", "deleted", "edited"):
        await generate(issuer_name=name)
    await east.request("update", "pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
    await pair.link()
    await pair.partition()
    await generate(issuer_name="lost")
    times = {
        name: (await east.write(f"pki/issuer/{name}/revoke"))["revocation_time"]
        for name in ("revoked", "deleted", "lost")
    }
    await east.request("delete", "pki/issuer/deleted")
    await east.request("patch", "pki/issuer/edited", leaf_not_after_behavior="truncate")
    west.skew_seconds = 5
    await west.dr("secondary/promote", force=True)
    await reconnect(pair, west)
    for name in ("revoked", "deleted"):
        assert (await west.read(f"pki/issuer/{name}")).get("revocation_time") == times[name]
        with pytest.raises(RequestError, match="issuing-certificates"):
            await west.write(f"pki/issuer/{name}/issue/r", common_name="app")
    assert await west.write("pki/issuer/edited/issue/r", common_name="app")


async def test_token_renewed_on_the_new_primary_stays_valid_although_it_expired_on_the_old_one(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/policies/acl/p", policy=RULES)
    parent = await create_token(east, ttl=3600)
    child = await create_token(east, parent, ttl=86400)
    await pair.link()
    await pair.partition()
    await west.dr("secondary/promote", force=True)
    await west.request("update", "auth/token/renew", body={"token": parent}, increment=86400)
    east.skew_seconds = 7200
    east.core.components.expiration.wake()
    await pair.until(lambda: not any(b"token/parent/" in key for key in east.read_records()))
    await reconnect(pair, west)
    assert all(west.core.components.tokens.lookup(token) is not None for token in (parent, child))


async def test_without_its_log_the_old_primary_reports_lost_writes_only_approximately(pair, monkeypatch):
    await pair.link()
    await pair.partition()
    await pair.east.request("update", "kv/data/new", data={"a": "b"})

    async def read_nothing(*_arguments):
        raise LogTruncated("compacted")

    monkeypatch.setattr(pair.east.store.history, "read_after", read_nothing)
    await pair.west.dr("secondary/promote", force=True)
    report = await reconnect(pair, pair.west)
    assert (report["exact"], report["changes"]) == (False, [{"path": "kv/new", "operation": "written"}])


async def test_former_primary_acknowledges_no_write_on_restart_if_it_can_reach_the_new_primary(pair, monkeypatch):
    east, west = pair.east, pair.west
    await pair.link()
    await east.stop()
    monkeypatch.setattr(announcer, "ANNOUNCE_INTERVAL_SECONDS", 3600)  # so that only the startup query can fence it
    monkeypatch.setattr(announcer, "STARTUP_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(announcer.Announcer, "run", lambda _announcer: asyncio.sleep(0))
    await west.dr("secondary/promote")
    before, starting = west.read_records(), asyncio.create_task(east.start())
    await asyncio.sleep(0)
    while not starting.done():
        assert isinstance(await east.expect_error("update", "kv/data/a", data={"a": "b"}), RequestError)
        await asyncio.sleep(0)
    await starting
    assert east.phase == "fenced"
    assert east.read_records() == before


async def test_exactly_one_site_is_fenced_if_both_were_promoted(pair):
    await pair.link()
    await pair.partition()
    await pair.east.dr("primary/demote")
    for site in pair.sites:
        await site.dr("secondary/promote", force=True)
        await site.request("update", f"kv/data/{site.folder.name}", data={"a": "b"})
    winner, loser = sorted(pair.sites, key=lambda site: site.core.components.settings.cluster_id())
    report = await reconnect(pair, winner)
    assert (winner.phase, loser.phase) == ("running", "fenced")
    assert report["changes"] == [{"path": f"kv/{loser.folder.name}", "operation": "written"}]


async def test_a_disabled_secondary_keeps_its_data_and_accepts_writes(pair):
    await pair.east.request("update", "kv/data/a", data={"a": "b"})
    await pair.link()
    await pair.west.dr("secondary/disable")
    assert (await pair.west.request("update", "kv/data/a", data={"a": "c"})).data["version"] == 2
    assert await pair.west.read("sys/replication/dr/status") == {"mode": "disabled"}


async def test_lost_lease_is_reported_as_unrevoked_if_the_failover_also_lost_its_mount_or_namespace(pair):
    east, west = pair.east, pair.west
    await pair.link()
    await pair.partition()
    await east.request("update", "sys/namespaces/team")
    expected = []
    for prefix in ("", "team/"):
        await east.request("update", prefix + "sys/mounts/accounts", type="accounts")
        lease_id = (await east.request("read", prefix + "accounts/creds")).secret.lease_id
        expected.append({"lease_id": prefix + lease_id, "mount": prefix + "accounts/", "account": lease_id})
    await west.dr("secondary/promote", force=True)
    with capture_logs() as events:
        report = await reconnect(pair, west)
    assert sorted(report["unrevoked_leases"], key=itemgetter("mount")) == expected
    assert {event["account"] for event in events if "account" in event} == pair.accounts.existing


async def test_lease_lost_in_a_failover_is_revoked_even_if_its_username_reservation_was_lost_too(pair):
    east, west = pair.east, pair.west
    existing = set()

    async def create(engine, request):
        secret = Secret("user", ttl=600)
        intent = engine.system.prepare_intent(request, secret)
        reservation = Reservation(intent.lease_id, ["app"])
        secret.internal = reservation.encode()
        await intent.begin(partial(reservation.acquire, engine))
        existing.add("app")
        return await intent.issue_lease({})

    async def revoke(engine, request):
        if Reservation.decode(request.secret_data).holds(engine, "app"):
            existing.discard("app")

    secrets = (SecretType("user", revoke, drop=release_reservation),)
    kind = EngineType("reserving", "", create=Engine, paths=(APIPath("creds", read=create),), secrets=secrets)
    for site in pair.sites:
        site.core.namespaces.register(lambda _runtime: kind)
    await east.request("update", "sys/mounts/directory", type="reserving")
    await pair.link()
    await pair.partition()
    lease_id = (await east.request("read", "directory/creds")).secret.lease_id
    await west.dr("secondary/promote", force=True)
    await reconnect(pair, west)
    await pair.until(lambda: west.core.components.leases.get_stored(lease_id) is None)
    assert existing == set()


async def test_loss_report_lists_secret_sync_changes_and_unknown_records_but_no_index_records(pair):
    east, west = pair.east, pair.west
    destination = "sys/sync/destinations/aws-sm/main"
    await east.request("update", "sys/sync/config", disabled=True)
    await east.request("update", destination, access_key_id="AKIAEXAMPLE", secret_access_key="x", region="us-east-1")
    for name in ("withdrawn", "added"):
        await east.request("update", f"kv/data/{name}", data={"a": "b"})
    await east.request("update", f"{destination}/associations/set", mount="kv", secret_name="withdrawn")
    await pair.link()
    await pair.partition()
    await east.request("update", "sys/sync/config", queue_capacity=5000)
    await east.request("update", f"{destination}/associations/remove", mount="kv", secret_name="withdrawn")
    await east.request("update", f"{destination}/associations/set", mount="kv", secret_name="added")
    await east.request("update", "sys/namespaces/team")
    await east.request("update", "cubbyhole/a", a="b")
    await east.request("update", "team/auth/token/create", policies=["default"], wrap=60.0)
    entity = (await east.write("identity/entity", name="app"))["id"]
    group = (await east.write("identity/group", name="apps", member_entity_ids=[entity]))["id"]
    with east.store.barrier.view("feature/").transaction() as tx:
        tx.put("record", b"x")
    await tx.commit()
    await east.core.usage.flush()
    await west.dr("secondary/promote", force=True)
    changes = {change["path"]: change["operation"] for change in (await reconnect(pair, west))["changes"]}
    assert {path: operation for path, operation in changes.items() if not path.startswith("team/")} == {
        f"{destination}/associations/kv/withdrawn": "deleted",
        f"{destination}/associations/kv/added": "written",
        "kv/config": "written",  # it records which secrets are synced
        "sys/sync/config": "written",
        "sys/namespaces/team": "written",
        f"identity/entity/id/{entity}": "written",
        f"identity/group/id/{group}": "written",
        "sys/raw/feature/record": "written",
    }


async def test_null_replication_setting_is_treated_as_omitted(pair):
    east = pair.east
    await east.dr("primary/enable", keep_log_bytes=None)
    await pair.issue_token(east, ttl=None)
    await east.dr("secondary/config", serve_reads=True, max_staleness=30)
    await east.dr("secondary/config", serve_reads=None, max_staleness=None)
    assert await east.read("sys/replication/dr/secondary/config") == {"serve_reads": True, "max_staleness": 30}


async def test_disabled_secondary_is_on_hold_from_its_first_write_until_it_is_activated(pair):
    await pair.link()
    hold = pair.west.core.components.takeover_hold
    observed = []
    pair.west.core.replication.store.on_changed.append(lambda _previous: observed.append(hold.is_on_hold()))
    await pair.west.dr("secondary/disable")
    assert observed == [True]
    assert hold.is_on_hold()
    assert hold.find_restored_snapshot() is None
    assert "was a secondary" in hold.read_report()["warnings"][0]
    await pair.west.request("update", "sys/takeover/activate")
    assert not hold.is_on_hold()
    await pair.east.dr("primary/disable")
    assert not pair.east.core.components.takeover_hold.is_on_hold()
