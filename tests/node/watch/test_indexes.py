"""What `sys/watch` can watch besides single secrets: listings, leases, policies and CAs."""

import asyncio
import itertools

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.namespaces import Accounts
from support.harness.node import START, running_node

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.system.events import watch as endpoint
from strongroom_node.tokens.record import encode_entry
from strongroom_node.watch import indexes
from strongroom_node.watch.indexes import fingerprint_listing

NAMES = st.sets(st.text("ab/", min_size=1, max_size=3), max_size=4).map(sorted)


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/mounts/v1", type="kv")
        await node.request("update", "sys/mounts/v2", type="kv", options={"version": "2"})
        yield node


async def watch(node, token="root", wait="0s", **body):
    response = await node.request("update", "sys/watch", token, wait=wait, **body)
    try:
        return msgspec.json.decode(b"".join([chunk async for chunk in response.stream.pieces]))["data"]
    finally:
        response.stream.pieces.close()


async def get_index(node, path, token="root"):
    result = await watch(node, token, paths={path: None})
    return {**result["changed"], **result["refused"]}[path]


async def start_watch(node, token="root", **body):
    count = len(node.core.components.watchers)
    task = asyncio.create_task(watch(node, token, "30s", **body))
    while len(node.core.components.watchers) == count:
        assert not task.done(), task.result()
        await asyncio.sleep(0)
    return task


@pytest.mark.integration
@given(NAMES, NAMES)
def test_only_equal_listings_have_equal_fingerprints(first, second):
    assert (fingerprint_listing(first) == fingerprint_listing(second)) == (first == second)
    assert (fingerprint_listing(first) == 0) == (not first)
    assert fingerprint_listing(first) < 2**53


@pytest.mark.parametrize(
    ("listing", "writes", "deletes"),
    [
        ("v1/", "v1/", "v1/"),
        ("v1/team/", "v1/team/", "v1/team/"),
        ("v2/metadata/", "v2/data/", "v2/metadata/"),
        ("v2/metadata/team/", "v2/data/team/", "v2/metadata/team/"),
    ],
)
async def test_index_of_a_listing_changes_with_its_keys_but_not_with_their_values(node, listing, writes, deletes):
    task = await start_watch(node, paths={listing: 0})
    await node.request("update", writes + "a", data={"x": "1"})
    first = (await task)["changed"][listing]
    await node.request("update", writes + "a", data={"x": "2"})
    assert await get_index(node, listing) == first
    await node.request("update", writes + "sub/b", data={"x": "1"})
    second = await get_index(node, listing)
    await node.request("update", writes + "sub/c", data={"x": "1"})
    assert await get_index(node, listing) == second != first
    task = await start_watch(node, paths={listing: second})
    await node.request("delete", deletes + "a")
    assert (await task)["changed"][listing] not in {0, first, second}


@pytest.mark.parametrize(
    ("rule", "capability", "is_allowed"),
    [
        ("v2/metadata/team/*", "list", True),
        ("v2/metadata/team", "list", True),
        ("v2/metadata/*", "read", False),
        ("v2/data/*", "list", False),
    ],
)
async def test_watching_a_listing_needs_the_same_permission_as_listing_it(node, rule, capability, is_allowed):
    await node.request("update", "v2/data/team/a", data={"x": "1"})
    await node.policy("app", f'path "{rule}" {{ capabilities = ["{capability}"] }}')
    token = await node.token("app")
    (listed,) = await asyncio.gather(node.request("list", "v2/metadata/team/", token), return_exceptions=True)
    is_denied = await get_index(node, "v2/metadata/team/", token) == "permission denied"
    assert is_denied == isinstance(listed, Exception) == (not is_allowed)


async def test_large_listings_cannot_be_watched_and_must_be_polled(node, monkeypatch):
    monkeypatch.setattr(indexes, "LISTING_NAMES_MAX", 2)
    monkeypatch.setattr(endpoint, "KEYS_MAX", 4)
    for path in ("a/1", "a/2", "a/3", "b/1", "b/2", "c/1"):
        await node.request("update", f"v1/{path}", x="1")
    result = await watch(node, paths=dict.fromkeys(("v1/a/", "v1/b/", "v1/c/")))
    assert list(result["changed"]) == ["v1/b/"]
    assert result["refused"] == dict.fromkeys(("v1/a/", "v1/c/"), "cannot be watched")


async def test_listings_that_reach_the_limit_leave_the_secrets_of_the_watch_watched(node, monkeypatch):
    monkeypatch.setattr(endpoint, "KEYS_MAX", 2)
    for path in ("a/1", "a/2"):
        await node.request("update", f"v1/{path}", x="1")
    result = await watch(node, paths=dict.fromkeys(("v1/a/", "v1/a/1", "v1/a/2", "v1/a/3", "v1/b/")))
    assert result["refused"] == dict.fromkeys(("v1/a/3", "v1/b/"), "cannot be watched")


async def test_unwatchable_path_is_rejected_without_failing_the_other_paths_of_the_watch(node):
    await node.request("update", "sys/mounts/db", type="database")
    paths = ("v1/" + "a" * 600, "v1/" + "a" * 600 + "/", "db/static-creds/a b", "db/creds/app")
    result = await watch(node, paths=dict.fromkeys((*paths, "v1/a")))
    assert result == {"changed": {"v1/a": 0}, "refused": dict.fromkeys(paths, "cannot be watched")}


@pytest.mark.parametrize("token_type", ["service", "batch"])
@pytest.mark.parametrize("sync", [True, False])
async def test_a_token_watches_its_own_leases_until_they_are_revoked(node, token_type, sync):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/roles/app", key_type="otp", default_user="app", cidr_list="127.0.0.0/8")
    await node.policy("app", 'path "ssh/creds/app" { capabilities = ["update"] }')
    owner, other = await node.token("app", type=token_type, ttl="1h"), await node.token("app")
    lease_id = (await node.request("update", "ssh/creds/app", owner, ip="127.0.0.1")).secret.lease_id
    assert (await watch(node, other, leases={lease_id: None}))["refused"] == {lease_id: "permission denied"}
    task = await start_watch(node, owner, leases=(await watch(node, owner, leases={lease_id: None}))["changed"])
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=sync)
    assert await task == {"changed": {lease_id: 0}, "refused": {}}


async def test_lease_ids_that_cannot_exist_have_index_0(node):
    names = ("", "/", "a\0b", "x" * 600, "x" * 2000)
    assert (await watch(node, leases=dict.fromkeys(names)))["changed"] == dict.fromkeys(names, 0)


@pytest.mark.parametrize("path", ["sys/policies/acl/App", "sys/policy/app"])
async def test_policy_can_be_watched(node, path):
    task = await start_watch(node, paths={path: 0})
    await node.policy("app", 'path "a" { capabilities = ["read"] }')
    task = await start_watch(node, paths=(await task)["changed"])
    await node.request("delete", "sys/policies/acl/app")
    assert (await task)["changed"] == {path: 0}


async def test_any_token_can_watch_the_public_ca_paths_and_every_issuer_change_updates_their_index(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    token, observed_indexes = await node.token("default"), []

    async def record_index():
        (index,) = {await get_index(node, f"pki/{path}", token) for path in ("cert/ca", "ca_chain", "issuer/a/json")}
        observed_indexes.append(index)

    await record_index()
    for name in "ab":
        await node.request("update", "pki/root/generate/internal", common_name=name, issuer_name=name, key_type="ec")
        await record_index()
    for operation, path, data in (
        ("update", "config/issuers", {"default": "b"}),
        ("patch", "issuer/b", {"manual_chain": ["self", "a"]}),
        ("delete", "issuer/a", {}),
        ("delete", "root", {}),
    ):
        await node.request(operation, f"pki/{path}", **data)
        await record_index()
    assert observed_indexes[0] == 0
    assert all(before != after for before, after in itertools.pairwise(observed_indexes))
    assert await get_index(node, "pki/cert/01", token) == "permission denied"


async def test_ssh_ca_can_be_watched(node):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    task = await start_watch(node, await node.token("default"), paths={"ssh/public_key": 0})
    await node.request("update", "ssh/config/ca", generate_signing_key=True, key_type="ed25519")
    assert (await task)["changed"]["ssh/public_key"] > 0


async def test_an_ssh_issuer_and_a_change_of_the_default_can_be_watched(node):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/config/ca", key_type="ed25519")
    token = await node.token("default")
    for watched, path, fields in (
        ("ssh/issuer/next/public_key", "ssh/issuers/import/next", {"key_type": "ed25519"}),
        ("ssh/public_key", "ssh/config/issuers", {"default": "next"}),
        ("ssh/issuer/next/public_key", "ssh/issuer/next", {"issuer_name": "current"}),
    ):
        task = await start_watch(node, token, paths={watched: await get_index(node, watched, token)})
        await node.request("update", path, **fields)
        assert list((await task)["changed"]) == [watched]


async def test_watch_reports_index_0_for_an_expired_lease_that_is_not_revoked_yet(node):
    Accounts().install(node).is_down = True
    await node.request("update", "sys/mounts/accounts", type="accounts")
    lease_id = (await node.request("read", "accounts/creds")).secret.lease_id
    node.time += 599
    assert (await watch(node, leases={lease_id: 0}))["changed"] == {lease_id: 1}
    node.time += 2
    assert (await watch(node, leases={lease_id: 1}))["changed"] == {lease_id: 0}


async def test_path_that_needs_sudo_is_watched_only_with_sudo(node):
    path, results = "sys/config/cors", []
    for capabilities in ('["read"]', '["read", "sudo"]'):
        await node.policy("watcher", f'path "{path}" {{ capabilities = {capabilities} }}')
        results.append(await get_index(node, path, await node.token("watcher")))
    assert [result == "permission denied" for result in results] == [True, False]


async def test_waiting_watch_is_denied_once_the_entity_of_its_token_is_disabled(node):
    await node.request("update", "v1/a", x="1")
    await node.policy("watcher", 'path "v1/*" { capabilities = ["read"] }')
    await node.request("update", "auth/token/roles/app", allowed_entity_aliases=["ann"])
    auth = (await node.request("update", "auth/token/create/app", policies=["watcher"], entity_alias="ann")).auth
    task = await start_watch(node, auth.client_token, paths={"v1/a": await get_index(node, "v1/a")})
    await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
    assert (await task)["refused"] == {"v1/a": "permission denied"}


@pytest.mark.parametrize(("cidr", "is_denied"), [("127.0.0.1/32", False), ("127.0.0.2/32", True)])
async def test_waiting_watch_is_denied_once_its_address_is_outside_the_tokens_cidrs(node, cidr, is_denied):
    await node.policy("watcher", 'path "v1/*" { capabilities = ["read"] }')
    token = await node.token("watcher")
    task = await start_watch(node, token, paths={"v1/a": 0})
    components = node.core.components
    entry = msgspec.structs.replace(components.tokens.lookup(token), bound_cidrs=(cidr,))
    with components.scope.view("token/").transaction() as tx:
        tx.put(f"id/{entry.key}", encode_entry(entry))
    await tx.commit()
    await node.request("update", "v1/a", x="1")
    assert (await task)["refused"] == ({"v1/a": "permission denied"} if is_denied else {})


async def test_watch_waits_for_at_most_ten_minutes(node):
    assert (await watch(node, wait="600s", paths={"v1/a": None}))["changed"] == {"v1/a": 0}
    with pytest.raises(BadRequest, match="between 0 and 600"):
        await watch(node, wait="601s", paths={"v1/a": None})


async def test_watch_is_rejected_for_a_use_limited_token(node):
    with pytest.raises(BadRequest, match="use-limited token"):
        await watch(node, await node.token("default", num_uses=5), paths={"v1/a": None})


async def test_same_path_has_its_own_index_in_each_namespace(node):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/v1", type="kv")
    await node.request("update", "v1/a", x="1")
    changed = (await watch(node, paths={"v1/a": None, "team/v1/a": None}))["changed"]
    assert changed["v1/a"] > changed["team/v1/a"] == 0


async def test_watch_of_a_policy_is_denied_by_a_deny_rule_that_differs_only_in_case(node):
    rules = 'path "sys/policies/acl/*" { capabilities = ["read"] }'
    await node.policy("watcher", rules + 'path "sys/policies/acl/hidden" { capabilities = ["deny"] }')
    token = await node.token("watcher")
    assert await get_index(node, "sys/policies/acl/Other", token) == 0
    assert await get_index(node, "sys/policies/acl/Hidden", token) == "permission denied"


def build_rule(path, capability="read", seconds=0, more=""):
    expiration = f'expiration = "{int(START) + seconds}"' if seconds else ""
    return f'path "{path}" {{\n capabilities = ["{capability}"]\n {expiration}\n {more}\n}}\n'


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize(
    ("policies", "seconds"),
    [
        ([(build_rule("v1/a"), 0)], 1000),
        ([(build_rule("v1/a"), 100)], 100),
        ([(build_rule("v1/*", seconds=50), 100)], 50),
        ([(build_rule("v1/a"), 0), (build_rule("v1/ab"), 100)], 1000),
        ([(build_rule("v1/a"), 0), (build_rule("v1/a"), 100)], 1000),
        ([(build_rule("v1/a", "update"), 0), (build_rule("v1/a"), 100)], 100),
        ([(build_rule("v1/*", "deny"), 0), (build_rule("v1/a"), 100)], 100),
        (
            [
                (build_rule("v1/a"), 0),
                (build_rule("v1/a", seconds=50) + build_rule("v1/*", more='mfa_methods = ["m"]'), 0),
            ],
            50,
        ),
    ],
)
async def test_watch_reports_the_first_expiry_that_can_deny_a_path(node, prefix, policies, seconds):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/v1", type="kv")
    for number, (text, ttl) in enumerate(policies):
        await node.request("update", f"sys/policies/acl/p{number}", policy=text.replace("v1/", f"{prefix}v1/"), ttl=ttl)
    paths = {f"{prefix}v1/a": None, "v2/data/denied": None}
    result = await watch(node, await node.token("p0", "p1", ttl=1000), paths=paths, expiries=paths)
    assert result["expiries"] == {f"{prefix}v1/a": result["time"] + seconds}


async def test_watch_returns_when_the_expiry_of_a_policy_or_an_ancestor_changes(node):
    text = build_rule("v1/a") + build_rule("auth/token/create", "update")
    await node.policy("app", text)
    await node.request("update", "sys/policies/acl/other", policy=build_rule("v1/b"), ttl=10)
    parent = await node.token("app", "other", ttl=1000)
    token = (await node.request("update", "auth/token/create", parent, ttl=2000)).auth.client_token
    expiries = {"v1/a": int(START) + 1000}
    for path, body, seconds in [
        ("auth/token/renew", {"token": parent, "increment": 500}, 500),
        ("sys/policies/acl/app", {"policy": text, "ttl": 100}, 100),
        ("sys/policies/acl/app", {"policy": text}, 500),
    ]:
        task = await start_watch(node, token, paths={"v1/a": 0}, expiries=expiries)
        await node.request("update", path, "root", body)
        expiries = (await task)["expiries"]
        assert expiries == {"v1/a": int(START) + seconds}


@pytest.mark.parametrize("expiries", [{"v1/b": None}, {"v1/a": "1"}, {"v1/a": -1}, {"v1/a": True}])
async def test_invalid_expiries_are_rejected(node, expiries):
    with pytest.raises(BadRequest, match="expiries"):
        await watch(node, paths={"v1/a": None}, expiries=expiries)
