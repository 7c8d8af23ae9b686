"""Each problem of an in-process node appears with its cause, and disappears with it."""

import os
import time
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.fakes.kms import FakeKMS
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import START, running_node
from support.harness.polling import wait_until
from support.harness.problems import read_problems, read_summaries
from support.harness.raft_node import running_raft_node
from support.samples.seal_sets import combine_seals

from strongroom_cluster.health.conditions import Condition, NodeConditions
from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.files.names import build_rotated_name
from strongroom_node.audit.manager import DeviceRestrictions
from strongroom_node.core.ceremonies.seal_manager import SealReason
from strongroom_node.runtime.host import HostServices
from strongroom_node.runtime.problems import disks, flood, rates, records
from strongroom_node.runtime.problems.node import check_audit_devices, describe_public_problems
from strongroom_node.sdk.errors import PermissionDenied, RequestError
from strongroom_node.telemetry.watchdog import STALL_METRIC
from strongroom_storage.seal.errors import SealUnavailable

DAY = 86_400
MIB = 1 << 20


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


@pytest.fixture
def clock(monkeypatch):
    """Replace the monotonic clock of the checks of rates."""
    state = SimpleNamespace(now=time.monotonic() + 1000)
    for module in (flood, rates):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: state.now))
    return state


@pytest.fixture
def disk(monkeypatch):
    usage = SimpleNamespace(f_frsize=MIB, f_blocks=100_000, f_bavail=50_000, f_files=0, f_favail=0)
    names = "listdir", "access", "W_OK", "X_OK"
    monkeypatch.setattr(
        disks, "os", SimpleNamespace(statvfs=lambda _path: usage, **{name: getattr(os, name) for name in names})
    )
    return usage


def render_metrics(core):
    return core.host.metrics.render("prometheus").body.decode()


async def create_issuer(node, mount, name, days):
    fields = {"common_name": name, "issuer_name": name, "key_type": "ec", "ttl": days * DAY}
    await node.request("update", f"{mount}/root/generate/internal", **fields)


async def mount_pki(node, prefix="", days=365):
    await node.request("update", f"{prefix}sys/mounts/pki", type="pki", config={"max_lease_ttl": "87600h"})
    await create_issuer(node, f"{prefix}pki", "root", days)


# --- access


async def test_details_need_read_in_the_root_namespace(node):
    await create_namespaces(node, "a")
    reader = await create_token(node, "", 'path "sys/problems" { capabilities = ["read"] }')
    assert "problems" in (await node.request("read", "sys/problems", reader)).data
    denied = 'path "sys/*" { capabilities = ["read"] }\npath "sys/ha-status" { capabilities = ["deny"] }'
    for token in ("", await node.token("default"), await create_token(node, "", denied, "b")):
        assert isinstance(await node.expect_error("read", "sys/problems", token), PermissionDenied)
    tenant = await create_token(node, "a/")
    for path in ("sys/problems", "a/sys/problems"):
        assert isinstance(await node.expect_error("read", path, tenant), RequestError)


async def test_public_list_has_conditions_without_their_details_and_works_while_sealed(node):
    await mount_pki(node, days=10)
    node.core.audit_manager.writer._report_failure("/var/lib/x is broken")
    node.core.audit_manager.writer._failed_at = float("inf")
    assert await read_summaries(node.core, "audit_failing") == ["Audit records cannot be stored: /var/lib/x is broken"]
    (entry,) = (await node.request("read", "sys/problems/public", "")).data["problems"]
    assert entry["summary"] == "Audit records cannot be stored"
    node.core.audit_manager.writer._failed_at = float("-inf")
    await node.core.seal_manager.seal()
    (entry,) = describe_public_problems(node.core)["problems"]
    assert (entry["code"], entry["severity"]) == ("node_sealed", "critical")


# --- issuers


async def test_development_server_has_no_problems(node):
    assert await read_problems(node.core) == []


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_issuer_is_reported_before_it_limits_a_role_and_until_it_is_rotated(node, prefix):
    await create_namespaces(node, "a")
    await mount_pki(node, prefix)
    await node.request("update", f"{prefix}pki/roles/web", allow_any_name=True, ttl="720h")
    await node.request("update", f"{prefix}pki/roles/short", allow_any_name=True, ttl="1h")
    node.time = START + 244 * DAY
    assert await read_problems(node.core) == []
    node.time = START + 246 * DAY
    (entry,) = await read_problems(node.core)
    assert (entry["code"], entry["severity"], entry["mount"]) == ("issuer_expiring", "warning", f"{prefix}pki/")
    assert entry["summary"] == 'The issuer "root" expires in 119 days: it limits the TTL of the role "web" in 89 days'
    node.time = START + 366 * DAY
    (entry,) = await read_problems(node.core, "issuer_expired")
    assert entry["severity"] == ("warning" if prefix else "critical")
    await create_issuer(node, f"{prefix}pki", "next", 365)
    await node.request("update", f"{prefix}pki/config/issuers", default="next")
    assert await read_problems(node.core) == []
    await node.request("patch", f"{prefix}pki/roles/short", issuer_ref="root")
    assert await read_summaries(node.core) == ['The issuer "root" has expired']
    await node.request("delete", f"{prefix}sys/mounts/pki")
    assert await read_problems(node.core) == []


@pytest.mark.parametrize(("days", "expiring"), [(1000, "offline"), (360, "issuing")])
async def test_offline_root_is_reported_if_it_expires_before_its_intermediate(node, days, expiring):
    await mount_pki(node)
    await node.request("patch", "pki/issuer/root", leaf_not_after_behavior="permit")
    await node.request("update", "sys/mounts/int", type="pki")
    csr = await node.request("update", "int/intermediate/generate/internal", common_name="int", key_type="ec")
    fields = {"csr": csr.data["csr"], "ttl": days * DAY, "enforce_leaf_not_after_behavior": True}
    signed = await node.request("update", "pki/root/sign-intermediate", **fields)
    for name, field in (("issuing", "certificate"), ("offline", "issuing_ca")):
        imported = await node.request("update", "int/issuers/import/cert", pem_bundle=signed.data[field])
        await node.request("patch", f"int/issuer/{imported.data['imported_issuers'][0]}", issuer_name=name)
    await node.request("delete", "sys/mounts/pki")
    assert await read_problems(node.core) == []
    node.time = START + 366 * DAY
    assert await read_summaries(node.core) == [f'The issuer "{expiring}" has expired']


async def test_revoked_issuer_is_reported_once_a_role_uses_it(node):
    await mount_pki(node)
    await node.request("update", "pki/issuer/root/revoke")
    assert await read_problems(node.core) == []
    await node.request("update", "pki/roles/web", allow_any_name=True, ttl="1h")
    assert [entry["code"] for entry in await read_problems(node.core)] == ["issuer_unusable"]


async def test_scan_opens_no_namespace_and_metrics_omit_the_names_of_tenants(node):
    (namespace_id,) = await create_namespaces(node, "tenant")
    for prefix in ("", "tenant/"):
        await mount_pki(node, prefix, days=10)
    node.core.namespaces.evict(namespace_id)
    assert [entry["mount"] for entry in await read_problems(node.core)] == ["pki/", "tenant/pki/"]
    assert node.core.namespaces.open_count == 0
    lines = [
        line for line in render_metrics(node.core).splitlines() if line.startswith(("vault_problems", "vault_pki"))
    ]
    assert sorted(line.rpartition(" ")[0] for line in lines) == [
        'vault_pki_issuer_not_after{issuer="root",mount="pki/"}',
        'vault_problems{code="issuer_expiring",mount="pki/",node="",severity="warning",subject="root"}',
        'vault_problems{code="issuer_expiring",mount="sys/namespaces/",node="",severity="warning",subject=""}',
    ]


async def test_unreadable_namespace_is_unknown_and_hides_no_other(node):
    await create_namespaces(node, "a")
    for prefix in ("", "a/"):
        await mount_pki(node, prefix, days=10)
    components = node.core.components
    with components.barrier.view(components.mounts.get("pki/").storage_prefix).transaction() as tx:
        tx.put("config/issuers", b"\xc1")
    await tx.commit()
    entries = await read_problems(node.core)
    assert [(entry["code"], entry["mount"]) for entry in entries] == [
        ("issuer_expiring", "a/pki/"),
        ("not_checked", ""),
    ]


async def test_idle_cluster_is_not_scanned_again(node, monkeypatch):
    await read_problems(node.core)
    monkeypatch.setattr(records, "count_keys", None)
    assert await read_problems(node.core) == []
    await node.request("update", "cubbyhole/a", value=1)
    assert await read_problems(node.core, "not_checked")


async def test_irrevocable_leases_are_counted(node):
    view = node.core.components.barrier.view("lease/irrevocable/")
    for change, expected in ((lambda: tx.put("a", b""), ["1 in all"]), (lambda: tx.delete("a"), [])):
        with view.transaction() as tx:
            change()
        await tx.commit()
        assert [text.rpartition(": ")[2] for text in await read_summaries(node.core)] == expected


# --- disks and audit files


@pytest.mark.parametrize(
    ("total_mib", "free_mib", "is_reported"),
    [(100_000, 1100, False), (100_000, 1000, True), (2000, 450, False), (2000, 350, True), (300, 120, True)],
)
async def test_storage_disk_is_reported_long_before_it_rejects_writes(tmp_path, disk, total_mib, free_mib, is_reported):
    disk.f_blocks, disk.f_bavail = total_mib, free_mib
    async with running_node(data_directory=tmp_path) as node:
        expected = f"The disk of {tmp_path} has {free_mib} MiB free: a checkpoint or restore may no longer fit"
        assert await read_summaries(node.core) == [expected] * is_reported
        assert "vault_disk_free_bytes" in render_metrics(node.core)


async def test_directory_that_cannot_be_measured_is_unknown(tmp_path):
    async with running_node(data_directory=tmp_path / "gone") as node:
        assert await read_summaries(node.core) == [
            f"Could not check the storage directory: {tmp_path}/gone: no such file or directory"
        ]


@pytest.fixture
async def audited(tmp_path, disk):
    host = HostServices(audit_restrictions=DeviceRestrictions(directories=AllowedDirectories((tmp_path,))))
    async with running_node(host=host) as node:
        options = {"file_path": str(tmp_path / "audit.log"), "max_duration": "24h", "max_files": "10"}
        options["max_bytes"] = str(MIB)
        await node.request("update", "sys/audit/main", type="file", options=options)
        await node.request("read", "sys/mounts")
        await wait_until(lambda: node.core.audit_manager.deliveries)
        await node.core.audit_manager.deliveries[0].wait_until_delivered()
        yield node


async def test_replaced_audit_file_is_reported_without_a_request(audited, tmp_path):
    assert await read_problems(audited.core) == []
    (tmp_path / "audit.log").unlink()
    (tmp_path / "audit.log").mkdir()
    assert await read_summaries(audited.core) == [
        f'The audit device "main" cannot write: {tmp_path}/audit.log is not a regular file'
    ]
    (tmp_path / "audit.log").rmdir()
    assert await read_problems(audited.core) == []


async def test_idle_node_checks_the_new_file_after_a_reload(audited, tmp_path):
    (tmp_path / "audit.log").unlink()
    (tmp_path / "audit.log").mkdir()
    manager = audited.core.audit_manager
    options = {"file_path": str(tmp_path / "second.log")}
    stanza = DeviceDeclaration(
        path="main/", type="file", sink_options=options, directories=manager.restrictions.directories
    )
    manager.restrictions = replace(manager.restrictions, declared=(stanza,))
    manager.deliveries[0].reopen()
    await wait_until(lambda: manager.deliveries[0].log_file.name == "second.log")
    assert await read_problems(audited.core) == []


async def test_full_audit_disk_is_reported(audited, disk, tmp_path):
    disk.f_bavail = 500
    assert await read_summaries(audited.core) == [f"The disk of {tmp_path} has 500 MiB free"]


@pytest.mark.parametrize(("interval_seconds", "expected"), [(DAY, []), (3600, ["retains 10 hours instead of 10 days"])])
async def test_fast_rotation_is_reported_before_retention_deletes_a_file(audited, tmp_path, interval_seconds, expected):
    for sequence in (1, 2):
        name = build_rotated_name("audit.log", sequence, time.time() - (3 - sequence) * interval_seconds)
        (tmp_path / name).write_bytes(bytes(MIB))
    assert [text.partition('" ')[2] for text in await read_summaries(audited.core)] == expected
    assert 'vault_audit_device_retained_seconds{device="main/"}' in render_metrics(audited.core)


# --- certificates, seals and setup


@pytest.mark.parametrize(
    ("begins_days", "ends_days", "codes"),
    [
        (-300, 15, []),
        (-300, 13, ["certificate_expiring"]),
        (-2, 1, []),
        (-3.5, 0.5, ["certificate_expiring"]),
        (-300, -1, ["certificate_invalid"]),
    ],
)
async def test_listener_certificate_is_reported_before_it_expires(begins_days, ends_days, codes):
    host = HostServices(list_certificates=lambda: [("api", START + begins_days * DAY, START + ends_days * DAY)])
    async with running_node(host=host) as node:
        assert [entry["code"] for entry in await read_problems(node.core)] == codes


@pytest.mark.parametrize(("ends_days", "has_condition"), [(1, False), (-1, False), (-1, True)])
async def test_certificate_problem_has_the_last_renewal_error(ends_days, has_condition):
    host = HostServices(
        list_certificates=lambda: [("api", START - 90 * DAY, START + ends_days * DAY)],
        list_renewal_errors=lambda: {"api": "the CA is down"},
    )
    async with running_node(host=host) as node:
        node.core.store.conditions.add_detector(Condition.CERTIFICATE_INVALID, lambda: has_condition)
        (problem,) = await read_problems(node.core)
        assert problem["summary"].endswith(": the CA is down")


@pytest.mark.parametrize(("ends_days", "code"), [(80, "certificate_not_renewed"), (10, "certificate_expiring")])
async def test_renewal_error_that_lasts_is_reported_long_before_the_expiry(ends_days, code):
    host = HostServices(
        list_certificates=lambda: [("api", START - 90 * DAY, START + ends_days * DAY)],
        list_renewal_errors=lambda: {"api": "the CA is down"},
    )
    async with running_node(host=host) as node:
        assert await read_problems(node.core, "certificate_not_renewed") == []
        node.time += 900
        (problem,) = await read_problems(node.core)
        assert (problem["code"], problem["summary"].endswith(": the CA is down")) == (code, True)


async def test_failing_seals_are_reported(tmp_path):
    seals = [FakeKMS("main"), FakeKMS("other")]
    async with running_raft_node(tmp_path, seal=combine_seals(*seals)) as node:
        for failing, expected in ((seals[1:], ["seal_degraded"]), (seals, ["seal_unreachable"]), ([], [])):
            for kms in seals:
                kms.failure = SealUnavailable("gone") if kms in failing else None
            await node.core.seal_manager.health_monitor.check_health()
            entries = await read_problems(node.core, "seal_degraded", "seal_unreachable")
            assert [entry["code"] for entry in entries] == expected


async def test_blocked_log_is_reported():
    async with running_node(host=HostServices(is_log_blocked=lambda: True)) as node:
        assert [entry["code"] for entry in await read_problems(node.core)] == ["log_blocked"]


async def test_new_single_node_lacks_only_an_audit_device_and_a_backup(tmp_path):
    async with running_raft_node(tmp_path) as node:
        assert [entry["code"] for entry in await read_problems(node.core)] == ["no_audit_device", "backup_missing"]


async def test_hold_is_reported_until_the_activation(node):
    await node.core.components.takeover_hold.start({}, node.time)
    assert [entry["code"] for entry in await read_problems(node.core)] == ["on_hold"]
    await node.request("update", "sys/takeover/activate")
    assert await read_problems(node.core) == []


# --- load


@pytest.mark.parametrize(
    ("code", "cause", "lasts_seconds"),
    [
        ("overloaded", lambda core: core.host.metrics.record_overload_rejection("requests", "full", 3), 25),
        ("duplicate_node", lambda core: core.host.metrics.counter("ha.duplicate_node").add(3), 25),
        ("connections_rejected", lambda core: core.host.metrics.counter("raft.connections.refused").add(3), 25),
        ("audit_failing", lambda core: setattr(core.audit_manager.broker, "request_failures", 1), 25),
        ("loop_stalls", lambda core: core.host.metrics.summary(STALL_METRIC).observe(3100), 60),
    ],
)
async def test_growing_counter_is_reported_for_a_while(node, clock, code, cause, lasts_seconds):
    assert await read_problems(node.core, code) == []
    cause(node.core)
    await read_problems(node.core)
    node.time += 60
    clock.now += lasts_seconds - 1
    assert len(await read_problems(node.core, code)) == 1
    clock.now += 2
    assert await read_problems(node.core, code) == []


async def test_repair_is_reported_for_an_hour(node, clock, monkeypatch):
    monkeypatch.setattr(type(node.core.store), "local_repair_count", 1)
    for seconds, count in ((0, 1), (3599, 1), (2, 0)):
        clock.now += seconds
        assert len(await read_problems(node.core, "store_repaired")) == count


async def test_slow_requests_are_reported_once_they_persist(node):
    node.core.host.metrics.record_request(2.0, "", "read")
    assert await read_problems(node.core, "slow_requests") == []
    node.time += 30
    assert await read_summaries(node.core, "slow_requests") == ["One request in a hundred takes 2000 ms or more"]


async def test_frequent_elections_are_reported_while_they_recur(tmp_path, clock):
    async with running_raft_node(tmp_path) as node:
        for count, expected in ((3, []), (4, ["4 unplanned elections were held within an hour"])):
            node.store.log.stats.unplanned_elections = count
            assert await read_summaries(node.core, "frequent_elections") == expected
        clock.now += 601
        assert await read_problems(node.core, "frequent_elections") == []


@pytest.mark.integration
@pytest.mark.parametrize(("count", "is_flood"), [(190, False), (210, True)])
async def test_varied_requests_are_a_flood_only_at_a_higher_rate(node, clock, count, is_flood):
    await read_problems(node.core)
    for _ in range(count):
        await node.request("update", "sys/tools/random")
    clock.now += 2
    assert len(await read_problems(node.core, "caller_flood")) == is_flood


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_flooding_caller_is_named_unless_a_quota_limits_it(node, clock, prefix):
    async def send(flood_count, other_count=10):
        await node.core.usage.flush()
        for token, count in ((flooder, flood_count), ("root", other_count)):
            for _ in range(count):
                await node.request("read", f"{prefix}auth/token/lookup-self", token)
        clock.now += 2
        return await read_problems(node.core, "caller_flood")

    await create_namespaces(node, "a")
    flooder = await create_token(node, prefix, display_name="loop")
    await read_problems(node.core)
    assert await send(40) == []
    assert await send(60, 60) == []
    (entry,) = await send(70)
    assert entry["mount"] == f"{prefix}auth/token/"
    assert entry["summary"].startswith('The token "token-loop [admin, default]" sends 35 requests')
    assert "loop" not in render_metrics(node.core).partition("vault_problems{")[2].partition("\n")[0]
    await node.request("update", "sys/quotas/rate-limit/all", rate=100_000, path=f"{prefix}auth/token/")
    assert await send(70) == []
    node.core.host.metrics.record_overload_rejection("requests", "full", 3)
    await read_problems(node.core)
    assert len(await send(70)) == 1


@pytest.fixture
async def applications(node, clock):
    """Return a function that sends each AppRole's number of requests within two seconds, and lists the floods."""
    await node.request("update", "sys/auth/approle", type="approle")
    tokens = {}

    async def log_in(role):
        return (await node.request("update", "auth/approle/login", "", role_id=role)).auth.client_token

    async def send(path="auth/token/lookup-self", **counts):
        for role, count in counts.items():
            for _ in range(count):
                with suppress(RequestError):
                    await (log_in(role) if path == "login" else node.request("read", path, tokens.get(role, "")))
        clock.now += 2
        return await read_summaries(node.core, "caller_flood")

    for role in ("loop", "b", "c"):
        fields = {"role_id": role, "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1/32"}
        await node.request("update", f"auth/approle/role/{role}", **fields)
        tokens[role] = await log_in(role)
    await send()
    return send


async def test_flood_ends_with_its_requests_while_others_continue(applications):
    assert len(await applications(loop=200)) == 1
    assert await applications(b=30, c=30) == []


@pytest.mark.parametrize(("group_by", "count"), [("ip", 1), ("none", 1), ("entity_then_ip", 0)])
async def test_flood_is_reported_if_its_quota_also_rejects_others(node, applications, group_by, count):
    await node.request("update", "sys/quotas/rate-limit/q", path="auth/token/", rate=5, group_by=group_by)
    assert await applications(loop=100) == []
    summaries = await applications(loop=100, b=10)
    assert [text.endswith("other callers that a quota rejects: 1") for text in summaries] == [True] * count


async def test_denied_flood_is_reported_despite_a_quota(node, applications):
    await node.request("update", "sys/quotas/rate-limit/q", rate=1000)
    assert ["denied" in text for text in await applications("sys/mounts", loop=70)] == [True]


async def test_login_flood_names_its_role(applications):
    assert [text.startswith('The role "loop"') for text in await applications("login", loop=70)] == [True]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("login_count", "child_count", "read_count", "quota_path", "mounts"),
    [
        (30, 31, 0, "", ["auth/approle/"]),
        (31, 30, 0, "", ["auth/approle/"]),
        (1, 60, 0, "", ["auth/token/"]),
        (1, 60, 0, "auth/token/", []),
        (60, 60, 0, "auth/approle/", ["auth/token/"]),
        (20, 20, 40, "", []),
    ],
)
async def test_role_that_keeps_creating_tokens_is_a_flood_whichever_request_is_most_frequent(
    node, applications, login_count, child_count, read_count, quota_path, mounts
):
    await node.request("update", "sys/policy/job", policy='path "auth/token/create" { capabilities = ["update"] }')
    await node.request("update", "auth/approle/role/loop", token_policies="job")
    if quota_path:
        await node.request("update", "sys/quotas/rate-limit/q", path=quota_path, rate=1000)
    for _ in range(login_count):
        token = (await node.request("update", "auth/approle/login", "", role_id="loop")).auth.client_token
    for _ in range(child_count):
        await node.request("update", "auth/token/create", token)
    summaries = await applications(loop=read_count)
    assert [text.startswith('The role "loop"') for text in summaries] == [True] * len(mounts)
    assert [entry["mount"] for entry in await read_problems(node.core, "caller_flood")] == mounts


async def test_read_loop_is_a_flood_although_another_request_is_more_frequent(node, clock):
    await read_problems(node.core)
    for _ in range(60):
        await node.request("read", "auth/token/lookup-self")
    for _ in range(61):
        await node.request("update", "sys/tools/random")
    clock.now += 2
    assert [entry["mount"] for entry in await read_problems(node.core, "caller_flood")] == ["auth/token/"]


async def test_callers_without_a_token_are_no_loop(applications):
    assert await applications("sys/internal/ui/mounts", nobody=100) == []


@pytest.mark.parametrize("group_by", ["none", "entity_then_none"])
async def test_operator_can_see_and_delete_a_shared_quota_that_others_have_exhausted(node, group_by):
    await node.request("update", "sys/quotas/rate-limit/q", rate=1, group_by=group_by)
    await node.request("read", "sys/mounts")
    assert "rate limit" in str(await node.expect_error("read", "sys/mounts"))
    await node.request("read", "sys/problems")
    await node.request("delete", "sys/quotas/rate-limit/q")


async def test_disk_with_free_space_but_few_inodes_is_reported(tmp_path, disk):
    async with running_node(data_directory=tmp_path) as node:
        for total, free, is_reported in ((0, 0, False), (2000, 100, False), (2000, 99, True), (10**9, 10_000, False)):
            disk.f_files = total
            disk.f_favail = free
            summaries = [entry["summary"] for entry in await read_problems(node.core)]
            assert any(f"only {free} inodes" in summary for summary in summaries) is is_reported


async def test_audit_directory_that_became_read_only_under_systemd_advises_a_restart(audited, monkeypatch):
    monkeypatch.setenv("INVOCATION_ID", "1")
    audited.core.audit_manager.deliveries[0].last_error = "[Errno 30] Read-only file system: 'audit.log'"
    (problem,) = check_audit_devices(audited.core, str)
    assert "restart if the directory was recreated" in problem.summary


@pytest.mark.parametrize(("peer", "is_cause"), [("b", True), ("removed", False)])
async def test_lost_quorum_has_the_remedy_for_voters_of_an_older_release(tmp_path, monkeypatch, peer, is_cause):
    async with running_raft_node(tmp_path) as node:
        monkeypatch.setattr(node.core, "build_leader_status", lambda: {"raft_voters": 3, "raft_reachable_voters": 1})
        monkeypatch.setattr(node.cluster.coordination, "list_voters", lambda: "abc")
        monkeypatch.setattr(node.store.conditions, "read", lambda: NodeConditions(["reads_failing"]))
        node.store.peer_connections.rejection_log.unsupported_peers.add(peer)
        (entry,) = describe_public_problems(node.core)["problems"]
        monkeypatch.undo()
    assert entry["code"] == "quorum_lost"
    assert ("a release before" in entry["summary"], "stop all nodes" in entry["remedy"]) == (is_cause, is_cause)


@pytest.mark.parametrize(("reachable", "code"), [(1, "quorum_lost"), (2, "no_active_node")])
async def test_node_without_a_leader_reports_an_outage_only_once_its_reads_fail(tmp_path, monkeypatch, reachable, code):
    async with running_raft_node(tmp_path) as node:
        status = {"raft_voters": 3, "raft_reachable_voters": reachable}
        monkeypatch.setattr(node.core, "build_leader_status", lambda: status)
        monkeypatch.setattr(node.store.conditions, "read", NodeConditions)
        assert describe_public_problems(node.core)["problems"] == []
        monkeypatch.setattr(node.store.conditions, "read", lambda: NodeConditions(["reads_failing"]))
        (entry,) = describe_public_problems(node.core)["problems"]
        monkeypatch.undo()
    assert entry["code"] == code


async def test_public_list_quotes_why_auto_unseal_fails(tmp_path):
    kms = FakeKMS()
    async with running_raft_node(tmp_path, seal=kms.seal()) as node:
        kms.failure = SealUnavailable("the request to AWS timed out")
        await node.core.seal_manager.seal_after_key_change()
        (entry,) = describe_public_problems(node.core)["problems"]
    assert entry["summary"] == "The node is sealed: auto-unseal fails: the request to AWS timed out"
    assert "operator unseal" not in entry["remedy"]


async def test_public_list_has_only_the_conditions_that_make_the_leader_fail_writes(tmp_path, monkeypatch):
    async with running_raft_node(tmp_path) as node:
        reported = {
            node.cluster.log.leader: NodeConditions(["audit_failing", "clock_wrong", "cluster_conflict"]),
            "standby": NodeConditions(["disk_hung"]),
        }
        monkeypatch.setattr(node.cluster.statuses, "find_peer_conditions", reported.get)
        entries = describe_public_problems(node.core)["problems"]
        assert [(entry["code"], entry["node"]) for entry in entries] == [("audit_failing", "(active)")]


async def test_node_logs_and_publishes_why_it_is_sealed():
    async with running_node() as node:
        assert "seal_reason" not in node.core.seal_manager.get_seal_status()
        with capture_logs() as logs:
            await node.request("update", "sys/seal")
        assert [line["reason"] for line in logs if line["event"] == "vault is sealed"] == [SealReason.REQUESTED]
        (entry,) = describe_public_problems(node.core)["problems"]
        assert entry["summary"] == f"The node is sealed: {SealReason.REQUESTED}"
