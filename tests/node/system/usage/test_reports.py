"""`sys/usage/{callers,paths,requests,growth,stale,counters}`."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node
from support.harness.usage import create_operator, log_in, pass_time, rule, send

from strongroom_node.sdk.errors import BadRequest, PermissionDenied, TooManyRequests
from strongroom_node.system.usage import reports as usage_reports
from strongroom_node.usage import counting
from strongroom_node.usage.rollup import DAY, HOUR, MINUTE

REPORTS = ("callers", "growth", "stale", "denials", "requests", "paths")


async def report(node, name, token="root", **fields):
    return await node.request("read", f"sys/usage/{name}", token, **fields)


async def list_stale(node, token="root", **fields):
    return {one["path"]: one["last_read"] for one in (await report(node, "stale", token, **fields)).data["results"]}


async def write_secrets(node, *names):
    for name in names:
        await node.request("update", f"secret/data/{name}", data={"password": "marked"})


async def test_callers_report_counts_requests_logins_and_tokens(node):
    await node.policy("app", rule("secret/*", "read") + rule("auth/token/create", "update"))
    web = await log_in(node, "web", "app")
    await send(node, "read", "secret/data/db", web)
    await pass_time(node, 2 * HOUR)
    await node.request("update", "auth/token/create", web)
    for _ in range(5):
        await send(node, "delete", "secret/data/db", await log_in(node, "batch", "app"))
    callers = {one["name"]: one for one in (await report(node, "callers", since="1h")).data["callers"]}
    fields = ("requests", "denied", "logins", "tokens_created", "live_tokens")
    assert [callers["auth/approle/ role batch"][name] for name in fields] == [5, 5, 5, 0, 5]
    assert [callers["auth/approle/ role web"][name] for name in fields] == [1, 0, 0, 1, 1]
    assert callers["auth/approle/ role batch"]["id"] in (await node.request("list", "sys/leases/owners")).data["keys"]


@pytest.mark.parametrize(("interval", "step", "points"), [("minute", MINUTE, 60), ("hour", HOUR, 24), ("day", DAY, 30)])
async def test_request_time_series_has_exact_counts_for_every_interval_despite_counter_merging(
    node, interval, step, points
):
    await node.policy("app", rule("secret/*", "read"))
    await log_in(node, "other", "app")
    for operations, steps in ((["read"], 1), (["read", "delete"], points - 2), (["delete"] * 3, 1), (["read"], 0)):
        web = await log_in(node, "web", "app")
        for operation in operations:
            await send(node, operation, "secret/data/db", web)
        await pass_time(node, steps * step)
    [web_id] = [one["id"] for one in (await report(node, "callers")).data["callers"] if one["role"] == "web"]
    series = (await report(node, "requests", interval=interval, caller=web_id)).data["series"]
    totals = [(point["requests"], point["denied"], point["logins"]) for point in series]
    assert totals == [(2, 1, 1), *[(0, 0, 0)] * (points - 3), (3, 3, 1), (1, 0, 1)]
    previous, current = (await report(node, "requests", interval=interval, since=step + 1)).data["series"]
    assert (previous["time"], current["time"]) == (series[-2]["time"], series[-1]["time"])
    assert previous["requests"] > 3  # with those that created the role
    with pytest.raises(BadRequest, match="covers at most"):
        await report(node, "requests", interval=interval, since=step * points + 1)


async def test_requests_with_a_future_timestamp_are_counted_in_the_latest_data_point(node):
    await pass_time(node, 0)
    node.time += MINUTE
    await send(node, "read", "secret/data/db", await log_in(node, "web"))
    await pass_time(node, 0)
    node.time -= MINUTE
    latest = (await report(node, "requests", interval="minute")).data["series"][-1]
    assert (latest["logins"], latest["denied"]) == (1, 1)


async def find_caller(node, role):
    [caller] = [one for one in (await report(node, "callers")).data["callers"] if one["role"] == role]
    return caller


def list_rows(rows):
    return [(row["path"], row["requests"], row["denied"], row["over_quota"]) for row in rows]


async def test_rejection_by_a_quota_is_neither_allowed_nor_denied_in_any_report(node):
    await write_secrets(node, "read", "rejected")
    await node.policy("app", rule("secret/*", "read") + rule("auth/token/create", "update"))
    await pass_time(node, 100 * DAY)
    web = await log_in(node, "web", "app")
    await node.request("update", "sys/quotas/config", rate_limit_exempt_paths=["sys/"])
    await node.request("update", "sys/quotas/rate-limit/all", rate=1, interval="1h")
    await node.request("read", "secret/data/read", web)
    await send(node, "delete", "secret/data/read", web)
    for operation, path in (("read", "secret/data/rejected"), ("update", "auth/token/create")):
        assert isinstance(await node.expect_error(operation, path, web), TooManyRequests)
    caller = await find_caller(node, "web")
    point = (await report(node, "requests", caller=caller["id"])).data["series"][-1]
    for counts in (caller, point):
        assert (counts["requests"], counts["denied"], counts["over_quota"]) == (4, 1, 2)
    assert caller["tokens_created"] == 0
    assert (await report(node, "denials")).data["totals"]["requests"] == 1
    assert (await node.request("update", "sys/who", path="secret/data/rejected")).data["callers"] == []
    assert list(await list_stale(node)) == ["secret/rejected"]


async def test_rejection_by_the_rate_of_a_namespace_is_counted_as_over_quota(node):
    await create_namespaces(node, "a")
    await node.request("update", "sys/quotas/namespace/a", rate=1)
    for _ in range(3):
        await node.expect_error("read", "a/cubbyhole/x")
    node.time += 2
    assert list_rows((await node.request("read", "a/sys/usage/paths")).data["paths"]) == [("cubbyhole/*", 3, 0, 2)]


async def test_paths_report_ranks_the_mounts_and_paths_of_one_caller(node):
    await node.policy("app", rule("secret/*", "read"))
    web = await log_in(node, "web", "app")
    await send(node, "read", "secret/data/old", web)
    await pass_time(node, HOUR)
    await send(node, "read", "secret/data/other", await log_in(node, "other", "app"))
    await node.request("update", "sys/quotas/rate-limit/q", rate=3, interval="1h", path="secret/data/db")
    await send(node, "read", "auth/token/lookup-self", web)
    for operation in ("read", "delete"):
        await send(node, operation, "secret/data/api", web)
    for _ in range(4):
        await node.expect_error("read", "secret/data/db", web)
    caller_id = (await find_caller(node, "web"))["id"]
    data = (await report(node, "paths", caller=caller_id, since="15m", limit=2)).data
    assert list_rows(data["mounts"]) == [("secret/", 6, 1, 1), ("auth/token/", 1, 0, 0)]
    assert list_rows(data["paths"]) == [("secret/data/db", 4, 0, 1), ("secret/data/api", 2, 1, 0)]
    assert data["totals"] == {"requests": 7, "hidden": 0}
    assert "secret/data/other" in [row["path"] for row in (await report(node, "paths")).data["paths"]]
    assert (await report(node, "paths", caller="0" * 16)).data["paths"] == []


@pytest.mark.parametrize(
    ("rules", "mounts", "paths"),
    [
        ("", [], []),
        (rule("sys/auth", "read"), [], []),
        (rule("sys/mounts", "read"), ["secret/"], []),
        (rule("secret/metadata/open/*", "list"), ["secret/"], ["secret/data/open/a"]),
    ],
    ids=["nothing", "auth table", "mount table", "one folder"],
)
async def test_paths_report_names_only_the_mounts_and_paths_that_the_token_may_see(node, rules, mounts, paths):
    await node.policy("app", rule("secret/*", "read"))
    web = await log_in(node, "web", "app")
    for name in ("open/a", "closed/a"):
        await send(node, "read", f"secret/data/{name}", web)
    operator = await create_operator(node, rules)
    data = (await report(node, "paths", operator, caller=(await find_caller(node, "web"))["id"])).data
    assert list_rows(data["mounts"]) == [(mount, 2, 0, 0) for mount in mounts]
    assert [row["path"] for row in data["paths"]] == paths
    assert data["totals"] == {"requests": 2, "hidden": 2 - len(paths)}


async def test_growth_report_compares_with_earlier_stored_counts_and_names_the_main_owner(node):
    await log_in(node, "web")
    await write_secrets(node, "a")
    response = await report(node, "growth")
    assert {group["change"] for group in response.data["groups"]} == {None}
    assert response.warnings
    await pass_time(node, 0)
    await pass_time(node, DAY)
    for role in ("batch", "batch", "batch", "web"):
        await log_in(node, role)
    await write_secrets(node, "b", "c")
    response = await report(node, "growth")
    first = response.data["groups"][0]
    assert (first["owner"]["role"], first["owner_share"], response.warnings) == ("batch", 0.75, [])
    assert [(one["kind"], one["path"], one["size"], one["change"]) for one in response.data["groups"][:3]] == [
        ("tokens", "auth/approle/", 5, 4),
        ("secrets", "secret/", 3, 2),
        ("entities", "", 2, 1),
    ]
    hidden = (await report(node, "growth", await create_operator(node))).data["groups"]
    assert {group["path"] for group in hidden} == {"", "auth/token/"}


async def test_daily_growth_has_a_gap_for_a_day_without_stored_counts_and_omits_hidden_mounts(node):
    await write_secrets(node, "a")
    await pass_time(node, 0)
    await pass_time(node, 2 * DAY)
    await write_secrets(node, "b", "c")
    for token, sizes in (("root", [None, 1, None, 3]), (await create_operator(node), [None, 0, None, 0])):
        series = (await report(node, "growth", token, since=3 * DAY, daily=True)).data["series"]
        assert [point["secrets"] for point in series] == sizes


async def test_censuses_continue_after_a_clock_that_was_ahead_is_corrected(node):
    for name, seconds in (("a", 365 * DAY), ("b", -365 * DAY)):
        await pass_time(node, seconds)
        await write_secrets(node, name)
        await pass_time(node, 0)
    assert len(node.core.components.usage.censuses.list_times()) == 2


async def test_scan_that_exceeds_its_deadline_is_reported_as_incomplete(node, monkeypatch):
    await log_in(node, "web")
    await pass_time(node, 0)
    monkeypatch.setattr(usage_reports, "LEASE_SCAN_SECONDS_MAX", -1)
    assert "too many leases" in (await report(node, "callers")).warnings[-1]
    growth = await report(node, "growth")
    assert "latest census" in growth.warnings[-1]
    assert ("auth/approle/", 1) in [(group["path"], group["size"]) for group in growth.data["groups"]]


async def test_stale_report_lists_only_secrets_that_were_neither_read_nor_written(node):
    await node.policy("nothing", rule("x", "read"))
    await write_secrets(node, "never", "once", "recently", "just-now", "rewritten", "denied", "watched", "browsed")
    await node.request("read", "secret/data/once")
    await pass_time(node, 360 * DAY)
    await node.request("read", "secret/data/recently")
    await pass_time(node, 40 * DAY)
    await write_secrets(node, "rewritten")
    await node.request("read", "secret/data/just-now")
    await node.request("read", "secret/metadata/browsed")
    await send(node, "read", "secret/data/denied", await node.token("nothing"))
    watch = await node.request("update", "sys/watch", paths={"secret/data/watched": None})
    assert [chunk async for chunk in watch.stream.pieces]
    stale = {"secret/never": None, "secret/once": "2023-11-14", "secret/denied": None, "secret/browsed": None}
    assert await list_stale(node, days=365) == stale
    assert await list_stale(node, days=30) == stale | {"secret/recently": "2024-11-08"}
    assert (await report(node, "stale", days=365)).warnings == []
    assert "Counting began at 2023-11-14" in (await report(node, "stale", days=500)).warnings[0]


async def test_stale_secrets_report_is_paginated_hides_denied_paths_and_survives_a_remount(node):
    await node.request("update", "sys/mounts/old", type="kv")
    for name in ("a/1", "a/2", "a/denied", "a/read", "b/1"):
        await node.request("update", f"old/{name}", value="marked")
    await node.request("read", "old/a/read")
    await pass_time(node, DAY)
    await node.request("update", "sys/remount", **{"from": "old", "to": "new"})
    operator = await create_operator(node, rule("new/a/*", "list"), rule("new/a/denied", "deny"))
    first = (await report(node, "stale", operator, limit=1)).data
    assert [one["path"] for one in first["results"]] == ["new/a/1"]
    assert list(await list_stale(node, operator, after=first["next"])) == ["new/a/2"]


async def test_stale_secrets_report_warns_if_reads_were_counted_without_their_paths(node, monkeypatch):
    await write_secrets(node, "db")
    monkeypatch.setattr(counting, "COUNTERS_MAX", 0)
    await node.request("read", "secret/data/db")
    monkeypatch.undo()
    await pass_time(node, 2 * DAY)
    assert "may have been read" in (await report(node, "stale")).warnings[-1]


async def test_deleting_the_usage_counters_removes_all_data_and_restarts_the_history(node):
    await write_secrets(node, "db")
    await node.request("read", "secret/data/db")
    await pass_time(node, 2 * DAY)
    await node.request("delete", "sys/usage/counters")
    assert node.core.components.barrier.view("counters/").walk() == ["erased"]
    assert (await report(node, "stale")).data["counting_began"].startswith("2023-11-16")


@pytest.mark.guarantee(label="G53")
@pytest.mark.parametrize("name", REPORTS)
async def test_reports_need_sudo_and_usage_tracking(name):
    async with running_node(tracks_usage=False) as node:
        await node.policy("reader", rule("sys/usage/*", "read"))
        with pytest.raises(PermissionDenied):
            await report(node, name, await node.token("reader"))
        with pytest.raises(BadRequest, match="disable_usage_tracking"):
            await report(node, name)


@pytest.mark.parametrize(
    ("operation", "prefix"),
    [
        ("read", "sys/import/fields"),
        ("update", "sys/import/secret"),
        ("update", "sys/import/transit-key"),
    ],
)
async def test_denials_report_masks_a_secret_path_embedded_in_a_sys_path(node, operation, prefix):
    await node.policy("nothing", rule("x", "read"))
    assert not await send(node, operation, f"{prefix}/secret/hr/marked", await node.token("nothing"))
    operator = await create_operator(node, rule("sys/*", "read", "list"), rule("secret/*", "deny"))
    denials = (await report(node, "denials", operator)).data["denials"]
    assert [one["path"] for one in denials] == [f"{prefix}/*"]


async def test_sys_who_does_not_reveal_a_denied_secret_path_through_sys_internal_ui_mounts_requests(node):
    path = "sys/internal/ui/mounts/secret/hr/marked"
    await node.request("read", path)
    operator = await create_operator(node, rule("sys/*", "read", "list"), rule("secret/*", "deny"))
    assert (await node.request("update", "sys/who", operator, path=path, operation="read")).data["callers"] == []


async def test_a_secret_is_not_stale_until_it_has_been_at_its_path_for_the_whole_period(node):
    await write_secrets(node, "moved", "copied")
    await pass_time(node, 100 * DAY)
    for name in ("moved", "copied"):
        await node.request("read", f"secret/data/{name}")
        await node.request("update", "sys/move", **{"from": f"secret/{name}"}, to="secret/new/", copy=name == "copied")
    history = {"created": 1, "updated": 1, "current": 1, "versions": [{"created": 1, "data": "{}"}]}
    await node.request("update", "sys/import/secret/secret/new/imported", history=history)
    await pass_time(node, 10 * DAY)
    assert await list_stale(node, days=30) == {}
    assert set(await list_stale(node, days=5, path="secret/new/")) == {
        f"secret/new/{name}" for name in ("moved", "copied", "imported")
    }


@pytest.mark.parametrize("interval", ["week", "Hour", ""])
async def test_unknown_interval_is_rejected(node, interval):
    with pytest.raises(BadRequest, match="interval must be one of: minute, hour, day"):
        await report(node, "requests", interval=interval)
