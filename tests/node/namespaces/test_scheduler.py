"""Scheduled work runs in namespaces that get no requests, and an idle namespace is never opened."""

import asyncio
import os

import pytest
from support.harness.namespaces import Accounts, create_namespaces, list_keys, run_due_work
from support.harness.node import running_node

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.namespaces.ledger import WorkKind
from strongroom_node.sdk.errors import NotFound

MANY = int(os.environ.get("STRONGROOM_NAMESPACES", "500"))
"""The number of namespaces, and of one tenant's leases. The targets are stated for 10,000."""

DAY = 86400


async def fail_over(node) -> None:
    await node.core._stop_duties()
    await node.core._start_duties()


async def repeat(count: int, request) -> None:
    for start in range(0, count, 100):
        await asyncio.gather(*(request(number) for number in range(start, min(count, start + 100))))


@pytest.mark.integration
async def test_namespaces_are_not_loaded_at_startup_at_failover_or_while_idle():
    async with running_node() as node:
        await repeat(MANY, lambda number: node.request("update", f"sys/namespaces/n{number}"))
        await node.core.seal_manager.seal()
        await node.core.seal_manager.unseal(UnsealBody(key=node.share))
        await fail_over(node)
        await run_due_work(node, 61)
        await node.core.periodic.run_hooks()
        assert len((await node.request("scan", "sys/namespaces")).data["keys"]) == MANY
        assert len((await node.request("read", "sys/internal/ui/namespaces")).data["keys"]) == MANY
        assert (await node.request("read", "sys/usage/namespace")).data["namespaces"] == MANY
        assert node.core.namespaces.opened_count == 0


@pytest.mark.integration
async def test_lease_expiry_after_a_failover_does_not_wait_for_the_backlog_of_another_tenant():
    async with running_node() as node:
        accounts = Accounts().install(node)
        await create_namespaces(node, "busy", "quiet")
        for name in ("busy", "quiet"):
            await node.request("update", f"{name}/sys/mounts/accounts", type="accounts")
        await repeat(MANY, lambda _: node.request("read", "busy/accounts/creds"))
        node.time += 1
        quiet = (await node.request("read", "quiet/accounts/creds")).secret.lease_id
        node.time += 601
        await fail_over(node)
        async with asyncio.timeout(60):
            while quiet in accounts.existing:
                await asyncio.sleep(0)
            assert len(accounts.existing) > MANY / 2, "it did not wait for the other tenant"
            await run_due_work(node)
        assert not accounts.existing


@pytest.mark.integration
async def test_unused_mounts_with_periodic_hooks_schedule_no_work_for_their_namespace(node):
    for kind in ("kv-v2", "transit", "pki", "database"):
        await node.request("update", f"b/sys/mounts/{kind}", type=kind)
    for kind in ("approle", "aws", "cert", "jwt"):
        await node.request("update", f"b/sys/auth/{kind}", type=kind)
    await run_due_work(node, 61)
    assert list_keys(node, "namespaces/due") == []


@pytest.mark.integration
async def test_unloaded_namespace_is_loaded_when_its_periodic_work_is_due(node):
    await node.request("update", "b/sys/mounts/transit", type="transit")
    await node.request("update", "b/transit/keys/k", auto_rotate_period="24h")
    await node.request("update", "b/sys/auth/approle", type="approle")
    await node.request("update", "b/auth/approle/role/r", secret_id_ttl="1h")
    await node.request("update", "b/auth/approle/role/r/secret-id")
    await node.request("update", "b/sys/mounts/pki", type="pki")
    await node.request("update", "b/pki/root/generate/internal", common_name="ca", key_type="ec", ttl="700h")
    crl = (await node.request("read", "b/pki/cert/crl")).data["certificate"]
    await run_due_work(node, 61)
    await run_due_work(node, 61)
    await fail_over(node)
    opened = node.core.namespaces.opened_count
    await run_due_work(node, 3000)
    assert node.core.namespaces.opened_count == opened
    await run_due_work(node, 600)
    assert not [key for key in list_keys(node, f"ns/{node.ids['b']}/auth") if "/due/" in key]
    await run_due_work(node, DAY)
    assert (await node.request("read", "b/transit/keys/k")).data["latest_version"] == 2
    await node.request("delete", "b/sys/mounts/transit")
    await run_due_work(node, 61)
    await run_due_work(node, 1.7 * DAY)
    assert (await node.request("read", "b/pki/cert/crl")).data["certificate"] != crl


@pytest.mark.integration
async def test_transit_key_is_rotated_in_a_namespace_without_other_due_work(node):
    await node.request("update", "b/sys/mounts/transit", type="transit")
    await node.request("update", "b/transit/keys/k", auto_rotate_period="1h")
    for _ in range(3):
        await run_due_work(node, 61)
    await run_due_work(node, 3600)
    assert (await node.request("read", "b/transit/keys/k")).data["latest_version"] == 2


async def test_failed_lease_expiry_in_one_namespace_is_retried_later_and_does_not_block_others(node):
    for prefix in ("a/", "b/"):
        await node.request("read", f"{prefix}accounts/creds")

    async def fail(**_options):
        raise NotFound

    with node.core.namespaces.keep_open(node.ids["a"]) as runtime:
        runtime.components.expiration.run_until_idle = fail
        await run_due_work(node, 601)
    assert [lease_id[-6:] for lease_id in node.accounts.existing] == [node.ids["a"]]
    await fail_over(node)
    await run_due_work(node, 61)
    assert not node.accounts.existing


async def test_job_is_skipped_if_its_work_was_completed_after_it_was_listed(node):
    await node.request("read", "a/accounts/creds")
    tree = node.core.namespaces
    with tree.store.transaction() as tx:
        listed_work = tree.ledger.list_due(tx, 100)
    assert len({work.kind for work in listed_work}) == 2
    await run_due_work(node, DAY)
    await fail_over(node)
    await run_due_work(node)
    opened_count = tree.opened_count
    for work in listed_work:
        await tree.scheduler._do_work(work)
    assert tree.opened_count == opened_count


async def test_job_that_is_still_running_is_not_started_again(node, monkeypatch):
    scheduler = node.core.namespaces.scheduler
    started = []

    async def work_forever(work):
        started.append((work.namespace_id, work.kind))
        await asyncio.Event().wait()

    await node.request("read", "b/accounts/creds")
    monkeypatch.setattr(scheduler, "_do_work", work_forever)
    node.time += DAY
    for _ in range(3):
        await scheduler.start_due_jobs()
        await asyncio.sleep(0)
    assert started.count((node.ids["b"], WorkKind.LEASES)) == 1
