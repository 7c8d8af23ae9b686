"""What an application that reads only at its start gets in an outage, after events on a real server."""

import pytest
from support.harness.clocks import ManualClock
from support.harness.polling import wait_until
from support.servers.proxies import AUTO_TOKEN, get_token, is_hit, running_proxy

from strongroom_node.agent.proxy import static_cache
from strongroom_node.agent.proxy.messages import is_stale
from strongroom_node.agent.proxy.outage import LOOKUP_INTERVAL_SECONDS_MAX

pytestmark = pytest.mark.integration

STALE = 'cache {\n cache_static_secrets = true\n static_secret_stale_if_error = "1h"\n}'
MOUNTS = "sys/internal/ui/mounts"
DAY_SECONDS = 86_400


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def path(app):
    app.put("a", "MARKED")
    return f"secret/data/{app.name}/a"


@pytest.fixture
async def proxy(app, relay, clock, monkeypatch):
    """A proxy whose `cache` lets a test wait for background reads. A request would itself fill the cache."""
    monkeypatch.setattr(static_cache, "WATCH_START_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(static_cache, "STALE_TIMEOUT_SECONDS", 60)
    caches = []
    run_refetches = static_cache.StaticSecretCache.run_refetches
    monkeypatch.setattr(
        static_cache.StaticSecretCache, "run_refetches", lambda self: caches.append(self) or run_refetches(self)
    )
    app.write(app.role_path, token_ttl="100h")
    connection = {"address": f"http://{relay.address}", "vault": "retry { num_retries = -1 }"}
    async with running_proxy(app, STALE, AUTO_TOKEN, clock=clock, **connection) as proxy:
        await wait_until(lambda: caches and app.read("token"))
        (proxy.cache,) = caches
        yield proxy


async def wait_for_entries(proxy, count, text="", step=0.0):
    """Wait until the cache has exactly `count` responses with a text, and all are ready for an outage."""

    def is_ready():
        entries = [
            each for each in proxy.cache._entries.values() if each.response and text.encode() in each.response.body
        ]
        return len(entries) == count and all(
            entry.mount and entry.subscription.is_open and proxy.cache._may_serve_stale(entry) for entry in entries
        )

    await proxy.running.wait_for(is_ready, step)


async def cut_off(proxy, relay):
    await relay.close()
    await wait_until(lambda: not any(entry.subscription.is_open for entry in proxy.cache._entries.values()))


async def test_requests_that_accompany_a_read_are_served_only_to_its_caller(app, proxy, relay, clock, path):
    targets = [path, f"{path}?version=1", f"secret/metadata/{app.name}?list=true"]
    for target in targets:
        await proxy.get(target)
    await wait_for_entries(proxy, 3)
    assert [is_hit(await proxy.get(target)) for target in targets] == [True, False, False]
    await cut_off(proxy, relay)
    clock.advance(3000)
    targets += [f"{MOUNTS}/secret", f"{MOUNTS}/secret/{app.name}/", f"{MOUNTS}/{path}", "auth/token/lookup-self"]
    for target in targets:
        assert is_stale(response := await proxy.get(target)), target
        assert (await proxy.get(target, "other")).status == 500
        assert (await proxy.get(target, X_Forwarded_For="192.0.2.1")).status == 500
    assert response.data()["ttl"] <= 100 * 3600 - 3000
    assert not {"id", "accessor"} & response.data().keys()
    assert is_stale(await proxy.call("LIST", f"secret/metadata/{app.name}/"))
    assert {(await proxy.get(target)).status for target in (f"{MOUNTS}/secrets", f"{path}?version=2")} == {500}
    clock.advance(600)
    assert {(await proxy.get(target)).status for target in targets} == {500}


@pytest.mark.parametrize("event", ["rotation", "write", "logout", "policy", "max TTL", "revocation", "idle day"])
async def test_secret_outlasts_an_ordinary_event(app, proxy, relay, clock, path, event):
    await proxy.get(path)
    await wait_for_entries(proxy, 1)
    token = app.read("token")
    value = "rotated" if event in {"rotation", "write"} else "MARKED"
    match event:
        case "rotation":
            app.put("a", value)
        case "write":
            await proxy.call("PUT", path, {"data": {"value": value}}, app.root_token)
        case "logout":
            await proxy.call("PUT", "auth/token/revoke-self", {}, get_token(await proxy.log_in(app)))
        case "policy":
            await proxy.call("DELETE", f"sys/policies/acl/{app.name}-other", None, app.root_token)
        case "max TTL":
            app.write(app.role_path, token_ttl="50h", token_max_ttl="50h")
            clock.advance(90 * 3600)
        case "revocation":
            app.write("auth/token/revoke", token=token)
        case "idle day":
            clock.advance(DAY_SECONDS)
            proxy.cache.evict_unused()
    if event in {"max TTL", "revocation"}:
        await proxy.running.wait_for(lambda: app.read("token") != token, step=0.1)
    await wait_for_entries(proxy, 1, value)
    await cut_off(proxy, relay)
    response = await proxy.get(path)
    assert (is_stale(response), response.data()["data"]) == (True, {"value": value})
    assert is_stale(await proxy.get(f"{MOUNTS}/secret"))


async def test_new_auto_auth_token_inherits_no_response(app, proxy, relay, clock, path):
    await proxy.get(path)
    token = app.read("token")
    app.write(app.role_path, token_policies="default", token_ttl="50h", token_max_ttl="50h")
    clock.advance(90 * 3600)
    await proxy.running.wait_for(lambda: app.read("token") != token, step=0.1)
    await cut_off(proxy, relay)
    assert (await proxy.get(path)).status == 500


async def test_only_auto_auth_and_the_latest_idle_tokens_retain_secrets(app, proxy, relay, clock, path, monkeypatch):
    monkeypatch.setattr(static_cache, "IDLE_TOKENS_MAX", 1)
    tokens = ["", *(get_token(app.root.call("PUT", "auth/token/create", {"policies": [app.name]})) for _ in range(2))]
    for token in tokens:
        await proxy.get(path, token)
    await wait_for_entries(proxy, 3)
    clock.advance(DAY_SECONDS)
    proxy.cache.evict_unused()
    await cut_off(proxy, relay)
    assert [(await proxy.get(path, token)).status for token in tokens] == [200, 500, 200]


async def test_folder_is_kept_complete_only_for_a_token_that_read_all_of_it(app, proxy, relay, path):
    for token in ("", app.root_token):
        await proxy.call("LIST", f"secret/metadata/{app.name}", token=token)
    await proxy.get(path)
    app.delete("a")
    app.put("sub/new key", "added")
    for count, text in [(0, "MARKED"), (2, "sub/"), (1, "added"), (5, "")]:
        await wait_for_entries(proxy, count, text)
    await cut_off(proxy, relay)
    new_path = f"secret/data/{app.name}/sub/new%20key"
    assert (await proxy.get(path)).status == 404
    assert is_stale(await proxy.get(new_path))
    assert (await proxy.get(new_path, app.root_token)).status == 500


@pytest.mark.parametrize("expiring", ["policy", "parent"])
async def test_secret_is_not_served_after_its_access_expires_in_an_outage(app, proxy, relay, clock, path, expiring):
    text = f'path "{path}" {{ capabilities = ["read"] }}'
    app.write(f"sys/policies/acl/{app.name}", policy=text, ttl=1000 if expiring == "policy" else 0)
    parent = get_token(app.root.call("PUT", "auth/token/create", {"ttl": 1000 if expiring == "parent" else 9000}))
    token = get_token(
        app.root.with_token(parent).call("PUT", "auth/token/create", {"policies": [app.name], "ttl": 9000})
    )
    await proxy.get(path, token)
    await wait_for_entries(proxy, 1)
    await cut_off(proxy, relay)
    for status in (200, 500):
        clock.advance(500)
        assert (await proxy.get(path, token)).status == status


@pytest.mark.parametrize("is_in_header", [True, False])
@pytest.mark.parametrize("is_unlocked", [True, False])
async def test_locked_namespace_has_no_stale_secret_until_it_is_unlocked(app, proxy, relay, is_in_header, is_unlocked):
    app.write(f"sys/namespaces/{app.name}")
    app.write(f"{app.name}/sys/mounts/kv", type="kv")
    app.write(f"{app.name}/kv/a", value="MARKED")
    path = "kv/a" if is_in_header else f"{app.name}/kv/a"
    headers = {"X_Vault_Namespace": app.name} if is_in_header else {}
    await proxy.get(path, **headers)
    await wait_for_entries(proxy, 1)
    lock = app.write(f"sys/namespaces/api-lock/lock/{app.name}")
    await wait_for_entries(proxy, 0)
    if is_unlocked:
        app.write(f"sys/namespaces/api-lock/unlock/{app.name}", **lock)
        await wait_for_entries(proxy, 1, step=0.1)
    await cut_off(proxy, relay)
    for target in (path, f"{MOUNTS}/{path}"):
        assert (await proxy.get(target, **headers)).status == (200 if is_unlocked else 500)


@pytest.mark.parametrize("operation", ["delete", "destroy"])
async def test_earlier_version_is_not_served_after_its_deletion(app, proxy, relay, path, operation):
    app.put("a", "rotated")
    await proxy.get(f"{path}?version=1")
    await wait_for_entries(proxy, 1, "MARKED")
    app.write(f"secret/{operation}/{app.name}/a", versions=[1])
    await wait_for_entries(proxy, 0, "MARKED")
    await cut_off(proxy, relay)
    assert (await proxy.get(f"{path}?version=1")).status == 500


async def test_version_is_not_served_after_a_policy_denies_the_parameter(app, proxy, relay, clock, path):
    text = f'path "{path}" {{\n capabilities = ["read"]\n%s }}'
    app.write(f"sys/policies/acl/{app.name}", policy=text % "")
    targets = [path, f"{path}?version=1"]
    for target in targets:
        await proxy.get(target)
    await wait_for_entries(proxy, 2)
    app.write(f"sys/policies/acl/{app.name}", policy=text % 'denied_parameters = { "version" = [] }')
    clock.advance(300)
    await wait_for_entries(proxy, 1)
    await cut_off(proxy, relay)
    assert [(await proxy.get(target)).status for target in targets] == [200, 500]


async def test_version_with_a_deletion_time_is_served_until_then(app, proxy, relay, clock, path):
    app.write(f"secret/metadata/{app.name}/a", delete_version_after="1000s")
    app.put("a", "temporary")
    await proxy.get(path)
    await wait_for_entries(proxy, 1)
    assert not is_hit(await proxy.get(path))
    await cut_off(proxy, relay)
    for status in (200, 500):
        clock.advance(500)
        assert (await proxy.get(path)).status == status


async def test_batch_token_of_auto_auth_gets_secrets_until_it_expires(app, proxy, relay, clock, path):
    app.write(app.role_path, token_type="batch", token_ttl=1000)
    await proxy.get(path)
    app.write("auth/token/revoke", token=app.read("token"))
    await proxy.running.wait_for(lambda: app.read("token").startswith("hvb."), step=0.1)
    await wait_for_entries(proxy, 1)
    assert not is_hit(await proxy.get(path))
    await cut_off(proxy, relay)
    for status in (200, 500):
        clock.advance(500)
        assert (await proxy.get(path)).status == status


async def test_locked_namespace_does_not_affect_the_other_secrets_of_a_token(app, proxy, relay, clock, path):
    app.write(f"sys/namespaces/{app.name}")
    app.write(f"{app.name}/sys/mounts/kv", type="kv")
    app.write(f"{app.name}/kv/a", value="MARKED")
    await proxy.get("kv/a", X_Vault_Namespace=app.name)
    await proxy.get(path)
    await wait_for_entries(proxy, 2)
    app.write(f"sys/namespaces/api-lock/lock/{app.name}")
    await wait_for_entries(proxy, 1)
    clock.advance(LOOKUP_INTERVAL_SECONDS_MAX)
    await wait_until(lambda: pytest.approx(LOOKUP_INTERVAL_SECONDS_MAX) in clock.delays)
    await cut_off(proxy, relay)
    assert is_stale(await proxy.get(path))
