"""`static_secret_stale_if_error`: a cached secret outlasts an outage, but not its limit, its token or a denial."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, hang, respond
from support.harness.clients.agents import Application
from support.harness.clocks import ManualClock
from support.harness.clusters.cluster import running_cluster
from support.harness.polling import wait_until
from support.servers.proxies import AUTO_TOKEN, is_hit, running_proxy

from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.agent.proxy import static_cache
from strongroom_node.agent.proxy.messages import is_stale
from strongroom_node.agent.proxy.outage import LOOKUP_INTERVAL_SECONDS_MAX, OUTAGE_RECHECK_SECONDS
from strongroom_node.watch import protocol

pytestmark = pytest.mark.integration

STALE = 'cache {\n cache_static_secrets = true\n static_secret_stale_if_error = "1h"\n}'
NO_RETRIES = "retry { num_retries = -1 }"
LOOKUP = "auth/token/lookup-self"
MOUNTS = "sys/internal/ui/mounts"
LOCKED = "API access to this namespace has been locked by an administrator"
SECRET = {"mount_type": "kv", "data": {"value": "MARKED"}}


@pytest.fixture
def clock():
    return ManualClock()


def describe_token(ttl, **fields):
    return respond(body={"data": {"ttl": ttl, "expire_time": "2030-01-01T00:00:00Z" if ttl else None, **fields}})


def end_watch(reason):
    return respond(body={"data": protocol.build_empty_result(reason)})


def report_first_indexes(request):
    changed = {path: 1 for path, index in request.json["paths"].items() if index is None}
    return respond(body={"data": {"changed": changed, "refused": {}}}) if changed else hang(request)


@pytest.fixture
def outage(app, upstream, clock, monkeypatch):
    """Return a context in which the token `t` has cached `kv/a` and `kv/b`, and the server responds with 503."""
    monkeypatch.setattr(static_cache, "WATCH_START_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(static_cache, "OUTAGE_TIMEOUT_SECONDS", 60)

    @asynccontextmanager
    async def outage(lookup=None, block=STALE, vault=NO_RETRIES):
        upstream.script(LOOKUP, lookup or describe_token(0), fail(503))
        upstream.script("sys/watch", report_first_indexes)
        async with running_proxy(app, block, address=upstream.address, vault=vault, clock=clock) as proxy:
            for path in ("kv/a", "kv/b"):
                upstream.script(path, respond(body=SECRET))
                await proxy.get(path, "t")
                upstream.script(path, fail(503))
            yield proxy

    return outage


@pytest.mark.parametrize("failure", [fail(502), fail(503), fail(504), DISCONNECT, hang])
async def test_stale_secret_is_served_if_the_server_cannot_respond(outage, upstream, clock, monkeypatch, failure):
    async with outage() as proxy:
        monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", 0.1)
        upstream.script("kv/a", failure)
        clock.advance(1000)
        response = await proxy.get("kv/a", "t")
        assert (response.json(), is_stale(response), response.get_header("Age")) == (SECRET, True, "1000")
        assert proxy.running.metric("cache.stale") == 1


@pytest.mark.parametrize(
    "failure",
    [fail(503, Retry_After="1", X_Strongroom_Outcome="rejected"), DISCONNECT, hang],
    ids=["503", "disconnect", "hang"],
)
async def test_only_the_first_read_of_a_start_waits_for_the_server(outage, upstream, monkeypatch, failure):
    async with outage(vault="") as proxy:  # the clock stands still, so a retry would never be sent
        assert is_stale(await proxy.get("kv/a", "t"))
        monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", None)
        monkeypatch.setattr(static_cache, "OUTAGE_TIMEOUT_SECONDS", 0.01 if failure is hang else None)
        for path in ("kv/b", LOOKUP):
            upstream.script(path, failure)
            assert is_stale(await proxy.get(path, "t"))


@pytest.mark.parametrize("has_recovered", [True, False])
async def test_slow_denial_arrives_after_a_recovery_or_a_recheck(outage, upstream, clock, monkeypatch, has_recovered):
    async with outage() as proxy:
        assert is_stale(await proxy.get("kv/a", "t"))
        clock.advance(OUTAGE_RECHECK_SECONDS - 1)
        upstream.script("kv/b", respond(body=SECRET) if has_recovered else fail(503))
        await proxy.get("kv/b", "t")
        clock.advance(0 if has_recovered else 1)
        monkeypatch.setattr(static_cache, "OUTAGE_TIMEOUT_SECONDS", 0)
        upstream.script("kv/a", fail(403))
        assert (await proxy.get("kv/a", "t")).status == 403


@pytest.mark.guarantee(label="G63")
@pytest.mark.parametrize(("ttl", "seconds"), [(0, 3600), (9000, 3600), (100, 100)])
async def test_stale_secret_expires_with_the_limit_or_the_token(outage, upstream, clock, ttl, seconds):
    async with outage(describe_token(ttl)) as proxy:
        clock.advance(seconds - 2)
        assert is_stale(await proxy.get("kv/a", "t"))
        upstream.script("kv/a", lambda _: clock.advance(2) or fail(503))  # expires while the read is in flight
        assert (await proxy.get("kv/a", "t")).status == 503


@pytest.mark.parametrize("lookup", [fail(403), fail(503), respond(), describe_token(0, num_uses=9)])
async def test_token_with_an_unknown_expiry_or_a_use_limit_gets_no_stale_secret(outage, lookup):
    async with outage(lookup) as proxy:
        assert (await proxy.get("kv/a", "t")).status == 503


@pytest.mark.parametrize(("ttl", "status"), [(44, 503), (444, 200)])
async def test_renewal_changes_how_long_a_token_gets_stale_secrets(outage, upstream, clock, ttl, status):
    async with outage(describe_token(100)) as proxy:
        upstream.script(LOOKUP, describe_token(ttl), fail(503))
        upstream.script("auth/token/renew-self", respond())
        await proxy.call("PUT", "auth/token/renew-self", {}, "t")
        await wait_until(lambda: ttl / 4 in clock.delays)
        clock.advance((ttl + 100) / 2)
        assert (await proxy.get("kv/a", "t")).status == status


@pytest.mark.guarantee(label="G63")
async def test_stale_secret_is_served_only_for_the_same_request_and_until_the_cache_is_cleared(outage, clock):
    async with outage() as proxy:
        assert (await proxy.get("kv/a", "other")).status == 503
        for header in ("X_Forwarded_For", "X_Vault_Namespace", "X_Vault_Wrap_TTL", "X_Vault_MFA"):
            assert (await proxy.get("kv/a", "t", **{header: "1"})).status == 503
        assert is_stale(await proxy.get("kv/a", "t"))
        await proxy.call("POST", "/agent/v1/cache-clear", {"type": "all"})
        assert (await proxy.get("kv/a", "t")).status == 503
        assert LOOKUP_INTERVAL_SECONDS_MAX not in clock.delays


@pytest.mark.parametrize(
    ("status", "message", "statuses"),
    [
        (403, "permission denied", [503, 503]),
        (503, LOCKED, [503, 503]),
        (404, "", [503, 200]),
        (429, "", [200, 200]),
        (500, "", [200, 200]),
    ],
)
async def test_other_errors_reach_the_client_and_a_denial_evicts(outage, upstream, status, message, statuses):
    async with outage() as proxy:
        upstream.script("kv/a", fail(status, message), fail(503))
        assert (await proxy.get("kv/a", "t")).status == status
        assert [(await proxy.get(path, "t")).status for path in ("kv/a", "kv/b")] == statuses


@pytest.mark.parametrize(
    ("path", "outcome", "status"),
    [("kv/a", "rejected", 200), ("kv/a", "unknown", 503), ("auth/token/revoke-self", "rejected", 503)],
)
async def test_failed_write_evicts_only_if_it_revokes_or_may_have_been_applied(outage, upstream, path, outcome, status):
    async with outage() as proxy:
        upstream.script(path, fail(503, X_Strongroom_Outcome=outcome))
        await proxy.call("PUT", path, {}, "t")
        assert (await proxy.get("kv/a", "t")).status == status


@pytest.mark.parametrize(
    ("path", "body", "statuses"),
    [
        ("kv/a", {}, [503, 200]),
        ("kv/destroy/a", {}, [503, 200]),
        ("kv/ab", {}, [200, 200]),
        ("sys/policies/acl/App", {}, [503, 503]),
        ("sys/policies/acl/other", {}, [200, 200]),
        ("sys/mounts/kv", {}, [503, 503]),
        ("sys/mounts/k", {}, [200, 200]),
        ("sys/offboard/ann", {}, [503, 503]),
        ("sys/offboard/bob", {}, [200, 200]),
        ("sys/namespaces/api-lock/lock/other", {}, [200, 200]),
        ("auth/token/revoke-accessor", {"accessor": "own"}, [503, 503]),
        ("auth/token/revoke-accessor", {"accessor": "other"}, [200, 200]),
        ("auth/token/revoke", {"token": "other"}, [200, 200]),
    ],
)
async def test_write_with_an_unknown_outcome_discards_only_what_a_known_token_names(
    outage, upstream, path, body, statuses
):
    async with outage(describe_token(0, policies=["app"], accessor="own", entity_id="ann")) as proxy:
        upstream.script(path, fail(503))
        for token, expected in [("invalid", [200, 200]), ("t", statuses)]:
            await proxy.call("PUT", path, body, token)
            assert [(await proxy.get(secret, "t")).status for secret in ("kv/a", "kv/b")] == expected


@pytest.mark.parametrize(
    ("path", "is_orphan", "status"),
    [
        ("kv/c", False, 200),
        ("sys/seal", False, 200),
        ("sys/storage/raft/remove-peer", False, 200),
        ("sys/leases/revoke/database/creds/app/1", False, 200),
        ("auth/token/revoke-self", True, 200),
        ("auth/token/revoke-self", False, 503),
        ("sys/leases/revoke/auth/approle/login/1", True, 503),
        ("sys/storage/raft/snapshot-force", True, 503),
        ("identity/group/name/team", True, 503),
        ("kv/a", True, 503),
    ],
)
async def test_last_write_before_an_outage_discards_only_what_it_can_change(outage, upstream, path, is_orphan, status):
    async with outage(describe_token(0, orphan=is_orphan)) as proxy:
        upstream.script(path, respond(), fail(503))
        await proxy.call("PUT", path, {}, "other")
        assert (await proxy.get("kv/a", "t")).status == status


@pytest.mark.parametrize(
    ("response", "status"),
    [
        (end_watch(protocol.NAMESPACE_LOCKED), 503),
        (end_watch(protocol.POLICIES_CHANGED), 503),
        (end_watch(protocol.RESTORED), 503),
        (fail(503, LOCKED), 503),
        (fail(403, "permission denied"), 503),
        (fail(404, "namespace not found"), 503),
        (respond(body={"data": {"changed": {}, "refused": {"kv/a": "permission denied"}}}), 503),
        (end_watch(protocol.SEALED), 200),
        (end_watch(protocol.NO_QUORUM), 200),
        (fail(503), 200),
    ],
    ids=["lock", "policies", "restore", "locked", "403", "404", "denied", "sealed", "no quorum", "503"],
)
async def test_watch_that_reports_a_possible_loss_of_access_discards_the_secret(outage, upstream, response, status):
    async with outage() as proxy:
        upstream.script(LOOKUP, hang)
        upstream.script("sys/watch", lambda request: response if "kv/c" in request.json["paths"] else hang(request))
        upstream.script("kv/c", respond(body=SECRET))
        read = asyncio.create_task(proxy.get("kv/c", "t"))  # restarts the watch
        await wait_until(lambda: read.done() or len(upstream.sent_to(LOOKUP)) > 1)
        assert (await proxy.get("kv/a", "t")).status == status
        await proxy.call("POST", "/agent/v1/cache-clear", {"type": "all"})
        await read


@pytest.mark.parametrize(
    ("path", "token", "response", "status"),
    [
        (f"{MOUNTS}/kv/a", "t", fail(403), 503),
        (f"{MOUNTS}/kv/a", "other", fail(403), 200),
        (f"{MOUNTS}/kv2/a", "t", fail(403), 200),
        (f"{MOUNTS}/kv/a", "other", fail(503, LOCKED), 503),
        ("kv2/a", "t", fail(503, LOCKED), 200),
    ],
)
async def test_denial_of_another_request_discards_the_secrets_that_it_covers(
    outage, upstream, path, token, response, status
):
    upstream.script(f"{MOUNTS}/kv/a", respond(body={"data": {"path": "kv/"}}))
    async with outage() as proxy:
        upstream.script(path, response)
        await proxy.get(path, token)
        assert (await proxy.get("kv/a", "t")).status == status


async def test_failed_refetch_is_retried(outage, upstream):
    async with outage() as proxy:
        upstream.script("kv/a", respond(), fail(503), fail(429), respond(body=SECRET), fail(503))
        await proxy.call("PUT", "kv/a", {}, "t")
        await proxy.running.wait_for(lambda: len(upstream.sent_to(f"{MOUNTS}/kv/a")) == 2, step=0.2)
        assert is_stale(await proxy.get("kv/a", "t"))


@pytest.mark.parametrize("reads", [[("kv/a", "t")] * 3, [(f"kv/{number}", "other") for number in range(8)]])
async def test_reads_with_other_headers_or_tokens_do_not_displace_a_secret(outage, upstream, monkeypatch, reads):
    monkeypatch.setattr(static_cache, "ENTRIES_MAX", 6)
    async with outage() as proxy:
        for number, (path, token) in enumerate(reads):
            upstream.script(path, respond(body=SECRET))
            await proxy.get(path, token, X_Client=str(number))
        upstream.script("kv/a", fail(503))
        assert is_stale(await proxy.get("kv/a", "t"))


@pytest.mark.parametrize(("method", "path"), [("GET", "kv/uncached"), ("PUT", "auth/token/renew-self")])
async def test_token_that_any_response_reports_as_invalid_gets_no_stale_secret(outage, upstream, method, path):
    async with outage() as proxy:
        for message, status in [("permission denied", 200), ("invalid token", 503)]:
            upstream.script(path, fail(403, message))
            await proxy.call(method, path, None, "t")
            assert (await proxy.get("kv/a", "t")).status == status


async def test_stale_response_of_an_upstream_proxy_stays_marked_and_is_not_cached(outage, upstream):
    async with outage() as proxy:
        upstream.script("kv/a", respond(body=SECRET, X_Cache="STALE"), fail(503))
        assert is_stale(await proxy.get("kv/a", "t"))
        assert (await proxy.get("kv/a", "t")).status == 503


async def test_proxy_without_the_setting_serves_nothing_stale_and_logs_that(outage, upstream, log):
    async with outage(block="cache { cache_static_secrets = true }") as proxy:
        assert (await proxy.get("kv/a", "t")).status == 503
    assert "set static_secret_stale_if_error" in log.getvalue()
    assert not upstream.sent_to(LOOKUP)


@pytest.mark.parametrize("watched_seconds", [200, 30_000])
async def test_limit_counts_from_when_the_secret_was_last_fresh(app, relay, clock, watched_seconds):
    app.put("a", "MARKED")
    path = f"secret/data/{app.name}/a"
    connection = {"address": f"http://{relay.address}", "vault": NO_RETRIES}
    async with running_proxy(app, STALE, AUTO_TOKEN, clock=clock, **connection) as proxy:
        await proxy.get_until(path, is_hit)
        await wait_until(lambda: LOOKUP_INTERVAL_SECONDS_MAX in clock.delays)
        clock.advance(watched_seconds)
        await relay.close()
        await proxy.get_until(path, is_stale)
        clock.advance(3599)
        assert is_stale(await proxy.get(path))
        clock.advance(1)
        assert (await proxy.get(path)).status == 500


def test_setting_requires_the_cache_of_static_secrets(app):
    config = app.configure(STALE.replace("true", "false"))
    plan = load_plan(AgentOptions(config_paths=(str(config),), environ={}))
    assert "static_secret_stale_if_error requires cache_static_secrets" in str(plan.errors)


@pytest.mark.parametrize("is_in_header", [True, False])
async def test_secret_in_a_namespace_outlasts_an_outage_but_not_a_lock(app, relay, clock, monkeypatch, is_in_header):
    app.write(f"sys/namespaces/{app.name}")
    app.write(f"{app.name}/sys/mounts/kv", type="kv")
    app.write(f"{app.name}/kv/a", value="MARKED")
    app.write(f"{app.name}/sys/policies/acl/reader", policy='path "kv/a" { capabilities = ["read"] }')
    login = app.root.call("PUT", f"{app.name}/auth/token/create", {"policies": ["reader"]})
    token = login.json()["auth"]["client_token"] if is_in_header else app.root_token
    path = "kv/a" if is_in_header else f"{app.name}/kv/a"
    headers = {"X_Vault_Namespace": app.name} if is_in_header else {}
    monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(static_cache, "OUTAGE_TIMEOUT_SECONDS", 60)
    async with running_proxy(app, STALE, address=f"http://{relay.address}", vault=NO_RETRIES, clock=clock) as proxy:
        await proxy.get_until(path, is_hit, token, **headers)
        await wait_until(lambda: LOOKUP_INTERVAL_SECONDS_MAX in clock.delays)
        await relay.close()
        assert is_stale(await proxy.get_until(path, lambda response: not is_hit(response), token, **headers))
        app.write(f"sys/namespaces/api-lock/lock/{app.name}")
        await relay.open()
        assert (await proxy.get(path, token, **headers)).status == 503


async def test_cached_secret_is_served_without_a_quorum_until_a_revocation_or_the_limit(tmp_path, clock, monkeypatch):
    with running_cluster(tmp_path) as cluster:
        survivor = cluster.standbys()[0]
        others = [node for node in cluster if node is not survivor]
        app = Application(survivor.address, cluster.token, tmp_path / "app", kv="kv")
        app.write("sys/mounts/kv", type="kv-v2")
        app.put("a", "MARKED")
        path = f"kv/data/{app.name}/a"
        token = app.root.call("PUT", "auth/token/create", {"policies": [app.name]}).json()["auth"]["client_token"]
        async with running_proxy(app, STALE, AUTO_TOKEN, clock=clock) as proxy:
            for reader in (token, ""):
                await proxy.get_until(path, is_hit, reader)
            await wait_until(lambda: clock.delays.count(LOOKUP_INTERVAL_SECONDS_MAX) == 2)
            for node in others:
                cluster.kill(node)
            response = await proxy.get_until(path, lambda response: not is_hit(response), token)
            assert (is_stale(response), response.data()["data"]) == (True, {"value": "MARKED"})

            monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", 60)  # a busy host must not count as an outage
            monkeypatch.setattr(static_cache, "OUTAGE_TIMEOUT_SECONDS", 60)
            await asyncio.to_thread(cluster.start, others[0])
            cluster.wait(lambda: cluster.health(survivor) in {200, 429}, "the quorum is back")
            app.write("auth/token/revoke", token=token)
            assert (await proxy.get(path, token)).status == 403  # the clock stands still, so no watch has reconnected

            cluster.kill(others[0])
            assert is_stale(await proxy.get(path))
            assert (await proxy.get(path, token)).status == 503
            clock.advance(3600)
            assert (await proxy.get(path)).status == 503
