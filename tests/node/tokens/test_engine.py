"""`auth/token/` through the whole pipeline, beyond what the recorded responses cover."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.faults.pauses import BLOCKING_CALLS_MAX, counted_calls
from support.harness.node import delete_without_tombstone, running_node

from strongroom_node.core import token_support
from strongroom_node.sdk import errors
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import engine as token_engine

SELF = 'path "auth/token/*" { capabilities = ["create", "read", "update"] }'


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def create_token(node, token="root", /, **fields):
    return (await node.request("update", "auth/token/create", token, **fields)).auth


async def test_huge_policy_list_is_rejected_without_blocking_the_event_loop(node):
    """Each policy name would be matched against the role's globs and looked up."""
    await node.request("update", "auth/token/roles/r", disallowed_policies_glob=["admin*", "*-admin", "ops-*"])
    policies = [f"team-{number}" for number in range(100_000)]
    with counted_calls() as calls:
        error = await node.expect_error("update", "auth/token/create/r", policies=policies)
    assert error.messages[0].endswith('"policies": value exceeds the limit of 10000 items')
    assert calls.most_per_iteration < BLOCKING_CALLS_MAX


async def test_renew_accessor_neither_reveals_nor_creates_a_token(node):
    created = await create_token(node, policies=["default"], ttl="1h")
    before = len((await node.request("list", "auth/token/accessors")).data["keys"])
    auth = (await node.request("update", "auth/token/renew-accessor", accessor=created.accessor, increment=1800)).auth
    assert (auth.client_token, auth.accessor, auth.lease_duration) == ("", created.accessor, 1800)
    assert len((await node.request("list", "auth/token/accessors")).data["keys"]) == before


async def test_accessor_cannot_be_used_as_a_token(node):
    auth = await create_token(node, policies=["default"])
    for operation, path, data in (
        ("read", "auth/token/lookup-self", {}),
        ("update", "auth/token/renew-self", {}),
        ("update", "auth/token/revoke-self", {}),
        ("read", "cubbyhole/x", {}),
    ):
        assert isinstance(await node.expect_error(operation, path, auth.accessor, **data), errors.PermissionDenied)
    assert isinstance(
        await node.expect_error("update", "auth/token/lookup", token=auth.accessor), errors.PermissionDenied
    )
    assert isinstance(await node.expect_error("update", "auth/token/revoke", token=auth.accessor), errors.BadRequest)
    await node.request("read", "auth/token/lookup-self", auth.client_token)


async def test_token_is_rejected_at_its_expiry_before_the_expiration_worker_revokes_it(node):
    auth = await create_token(node, policies=["default"], ttl="10s")
    node.time += 9.9
    await node.request("read", "auth/token/lookup-self", auth.client_token)
    node.time += 0.1
    for path in ("auth/token/lookup-self", "cubbyhole/x"):
        assert isinstance(await node.expect_error("read", path, auth.client_token), errors.PermissionDenied)
    assert isinstance(await node.expect_error("update", "auth/token/renew", token=auth.client_token), errors.BadRequest)


async def test_exactly_one_concurrent_use_of_a_single_use_token_succeeds(node):
    await node.policy("self", SELF)
    auth = await create_token(node, policies=["self"], num_uses=1)
    results = await asyncio.gather(
        *(node.request("read", "auth/token/lookup-self", auth.client_token) for _ in range(6)), return_exceptions=True
    )
    denied = [result for result in results if isinstance(result, errors.PermissionDenied)]
    assert len(denied) == 5


async def test_expiring_or_use_limited_root_token_cannot_create_a_child_without_that_limit(node):
    auth = await create_token(node, policies=["root"], ttl="1h")
    error = await node.expect_error("update", "auth/token/create", auth.client_token, policies=["root"])
    assert error.messages == ("expiring root tokens cannot create non-expiring root tokens",)
    auth = await create_token(node, policies=["root"], num_uses=3)
    error = await node.expect_error("update", "auth/token/create", auth.client_token, policies=["default"])
    assert error.messages == ("restricted use token cannot generate child tokens",)


async def test_child_inherits_bound_cidrs(node):
    await node.policy("self", SELF)
    await node.request("update", "auth/token/roles/r", token_bound_cidrs=["10.0.0.0/8"], allowed_policies=["self"])
    auth = (await node.request("update", "auth/token/create/r")).auth
    inside = (await node.request("update", "auth/token/create", auth.client_token, address="10.1.1.1")).auth
    await node.request("read", "auth/token/lookup-self", inside.client_token, address="10.2.2.2")
    error = await node.expect_error("read", "auth/token/lookup-self", inside.client_token, address="192.0.2.1")
    assert isinstance(error, errors.PermissionDenied)


async def test_batch_token_has_no_children_and_is_revoked_with_its_parent(node):
    await node.policy("self", SELF)
    parent = await create_token(node, policies=["self"])
    batch = await create_token(node, parent.client_token, type="batch")
    error = await node.expect_error("update", "auth/token/create", batch.client_token)
    assert error.messages == ("batch tokens cannot create more tokens",)
    await node.request("update", "auth/token/revoke", token=parent.client_token)
    assert isinstance(
        await node.expect_error("read", "auth/token/lookup-self", batch.client_token), errors.PermissionDenied
    )


async def test_a_batch_token_survives_sealing(node):
    batch = await create_token(node, policies=["default"], type="batch")
    service = await create_token(node, policies=["default"])
    root_key = node.core.components.barrier.keys.root_key()
    node.core.components.barrier.seal()
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", batch.client_token), errors.Sealed)
    node.core.components.barrier.unseal(root_key)
    for auth in (batch, service):
        await node.request("read", "auth/token/lookup-self", auth.client_token)


async def test_sudo_cannot_create_root_tokens(node):
    await node.policy("s", 'path "auth/token/create" { capabilities = ["create", "update", "sudo"] }')
    token = await node.token("s")
    error = await node.expect_error("update", "auth/token/create", token, policies=["root"])
    assert error.messages == ("root tokens may not be created without parent token being root",)
    auth = (
        await node.request("update", "auth/token/create", token, policies=["anything"], period="1h", id="mine")
    ).auth
    assert (auth.client_token, auth.lease_duration) == ("mine", 3600)


async def test_renewal_uses_the_current_period_of_the_role(node):
    await node.request("update", "auth/token/roles/r", token_period="1h", allowed_policies=["default"])
    auth = (await node.request("update", "auth/token/create/r")).auth
    node.time += 1800
    renewed = await node.request("update", "auth/token/renew-self", auth.client_token, increment="9h")
    assert renewed.auth.lease_duration == 3600
    await node.request("update", "auth/token/roles/r", token_period="2h", token_explicit_max_ttl="3h")
    renewed = await node.request("update", "auth/token/renew", token=auth.client_token)
    assert renewed.auth.lease_duration == 7200
    node.time += 7000
    renewed = await node.request("update", "auth/token/renew", token=auth.client_token)
    assert renewed.auth.lease_duration == 3 * 3600 - 1800 - 7000
    await delete_without_tombstone(node, "auth/token/", "role/r")
    error = await node.expect_error("update", "auth/token/renew", token=auth.client_token)
    assert 'original token role "r" could not be found' in error.messages[0]


async def test_explicit_max_ttl_from_creation_limits_renewal_under_a_role(node):
    await node.request("update", "auth/token/roles/r", allowed_policies=["default"])
    auth = (await node.request("update", "auth/token/create/r", explicit_max_ttl="1h", ttl="30m")).auth
    renewed = await node.request("update", "auth/token/renew", token=auth.client_token, increment="9h")
    assert renewed.auth.lease_duration == 3600
    node.time += 3600
    assert isinstance(
        await node.expect_error("read", "auth/token/lookup-self", auth.client_token), errors.PermissionDenied
    )


async def test_concurrent_role_updates_are_all_applied(node):
    await asyncio.gather(
        node.request("update", "auth/token/roles/r", orphan=True),
        node.request("update", "auth/token/roles/r", renewable=False),
        node.request("update", "auth/token/roles/r", path_suffix="v22"),
    )
    data = (await node.request("read", "auth/token/roles/r")).data
    assert (data["orphan"], data["renewable"], data["path_suffix"]) == (True, False, "v22")


async def test_accessor_list_is_paginated(node):
    accessors = {(await create_token(node, policies=["default"])).accessor for _ in range(5)}
    root = (await node.request("read", "auth/token/lookup-self")).data["accessor"]
    listed, after = [], ""
    while True:
        try:
            page = (await node.request("list", "auth/token/accessors", limit=2, after=after)).data["keys"]
        except errors.NotFound:
            break
        assert len(page) <= 2
        listed += page
        after = page[-1]
    assert set(listed) == {*accessors, root}
    assert len(listed) == 6
    assert set((await node.request("list", "auth/token/accessors", limit=0)).data["keys"]) == set(listed)


@pytest.mark.integration
async def test_listing_many_accessors_yields_to_the_event_loop(node):
    draft = TokenEntry(key="", policies=("default",), path="auth/token/create", creation_time=node.now())
    await asyncio.gather(*(node.core.components.tokens.create(draft) for _ in range(8_000)))
    with counted_calls() as calls:
        assert len((await node.request("list", "auth/token/accessors")).data["keys"]) > 8_000
    assert calls.most_per_iteration < BLOCKING_CALLS_MAX


async def test_listing_accessors_needs_sudo(node):
    await node.policy("l", 'path "auth/token/accessors/" { capabilities = ["list"] }')
    assert isinstance(
        await node.expect_error("list", "auth/token/accessors", await node.token("l")), errors.PolicyDenied
    )


async def test_invalid_role_name_is_rejected_as_a_request_error(node):
    from strongroom_storage.errors import InputRefused

    for name in ("..", "x" * 600):
        with pytest.raises((InputRefused, errors.RequestError)):
            await node.request("update", f"auth/token/roles/{name}", orphan=True)


async def test_token_creation_with_an_unknown_policy_returns_a_warning(node):
    response = await node.request("update", "auth/token/create", policies=["nosuch", "default"])
    assert response.warnings == ['Policy "nosuch" does not exist']


async def test_initial_root_token_has_no_lease(node):
    token = await node.core.components.tokens.create_root()
    data = (await node.request("read", "auth/token/lookup-self", token)).data
    assert (data["path"], data["display_name"], data["orphan"], data["expire_time"]) == (
        "auth/token/root",
        "root",
        True,
        None,
    )
    assert "issue_time" not in data
    error = await node.expect_error("update", "auth/token/renew-self", token)
    assert error.messages == ("invalid lease ID",)


def test_every_path_is_declared_with_help():
    assert all(path.help for path in token_engine.PATHS)
    with pytest.raises(TypeError):
        token_engine.ENGINE.create(type("Context", (), {"mount": type("Mount", (), {"path": "auth/token/"})}))
    assert {path.pattern for path in token_engine.PATHS if path.sudo} >= {"accessors"}


async def test_revoke_orphan_requires_sudo(node):
    await node.policy("self", SELF)
    target = (await create_token(node, policies=["default"])).client_token
    await node.expect_error("update", "auth/token/revoke-orphan", await node.token("self"), token=target)
    assert await node.request("read", "auth/token/lookup-self", target)


@pytest.mark.parametrize("path", ["revoke", "revoke-orphan", "revoke-self"])
async def test_revoking_a_batch_token_fails_instead_of_appearing_to_succeed(node, path):
    token = (await create_token(node, policies=["default"], type="batch")).client_token
    caller = token if path == "revoke-self" else "root"
    error = await node.expect_error("update", f"auth/token/{path}", caller, token=token)
    assert error.messages == ("batch tokens cannot be revoked",)


async def test_non_renewable_token_with_a_ttl_is_not_renewed(node):
    token = (await create_token(node, policies=["default"], ttl="1h", renewable=False)).client_token
    assert (await node.expect_error("update", "auth/token/renew-self", token)).messages == ("lease is not renewable",)


@pytest.mark.parametrize(
    ("explicit_max_ttl", "is_plugin", "ttls"),
    [(0, False, (900, 80, 5000)), (200, False, (200, 80, 200)), (0, True, (900, 80, 100))],
)
async def test_renewal_applies_the_current_max_ttl_of_the_role(node, monkeypatch, explicit_max_ttl, is_plugin, ttls):
    if is_plugin:
        monkeypatch.setattr(token_support, "auth_registry", SimpleNamespace(BUILTIN={}))
    await node.request("update", "sys/auth/approle", type="approle")
    role = "auth/approle/role/r"
    await node.request("update", role, token_ttl=60, token_max_ttl=100, token_explicit_max_ttl=explicit_max_ttl)
    role_id = (await node.request("read", f"{role}/role-id")).data["role_id"]
    secret_id = (await node.request("update", f"{role}/secret-id")).data["secret_id"]
    auth = (await node.request("update", "auth/approle/login", "", role_id=role_id, secret_id=secret_id)).auth
    for max_ttl, expected in zip((900, 80, 0), ttls, strict=True):
        await node.request("update", role, token_max_ttl=max_ttl, token_explicit_max_ttl=0)
        renewed = await node.request("update", "auth/token/renew-self", auth.client_token, increment=5000)
        assert renewed.auth.lease_duration == expected


async def test_self_paths_ignore_a_token_in_the_body(node):
    caller = await create_token(node, policies=["default"], ttl="1h")
    other = await create_token(node, policies=["default"], ttl="1h")
    fields = {"token": other.client_token}
    response = await node.request("read", "auth/token/lookup-self", caller.client_token, **fields)
    assert response.data["accessor"] == caller.accessor
    response = await node.request("update", "auth/token/renew-self", caller.client_token, **fields)
    assert response.auth.accessor == caller.accessor
    await node.request("update", "auth/token/revoke-self", caller.client_token, **fields)
    await node.request("read", "auth/token/lookup-self", other.client_token)


@pytest.mark.parametrize(
    ("path", "body", "message"),
    [
        ("create/missing", {}, "unknown role missing"),
        ("create", {"display_name": "x" * 4097}, "display_name has more than 4096 characters"),
        ("lookup-accessor", {"accessor": "unknown"}, "invalid accessor"),
        ("revoke-accessor", {}, "missing accessor"),
        ("renew", {}, "missing token ID"),
        ("revoke", {}, "missing token ID"),
        ("revoke-orphan", {}, "missing token ID"),
        ("revoke-orphan", {"token": "unknown"}, "token to revoke not found"),
    ],
)
async def test_token_request_with_a_missing_or_invalid_target_is_rejected(node, path, body, message):
    with pytest.raises(errors.BadRequest, match=message):
        await node.request("update", f"auth/token/{path}", "root", body)


async def test_revoked_token_can_neither_be_used_nor_own_a_lease_through_an_entry_that_was_read_earlier(node):
    store = node.core.components.tokens
    entry = store.lookup((await create_token(node, policies=["default"], num_uses=2)).client_token)
    await store.revoke(entry.key)
    with pytest.raises(errors.PermissionDenied):
        await store.consume_use(entry)
    with store.view.transaction() as tx:
        assert not store.is_usable(tx, entry.key)
        with pytest.raises(errors.PermissionDenied):
            store.register_owning_token(tx, entry.key)


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        (TokenEntry(key="k", type="batch"), "batch tokens cannot be renewed"),
        (TokenEntry(key="k", lease_id="l", renewable=True), "lease is not renewable"),
    ],
    ids=["batch", "without expiry"],
)
async def test_token_store_does_not_renew_a_batch_token_or_one_that_never_expires(node, entry, message):
    with pytest.raises(errors.BadRequest, match=message):
        await node.core.components.tokens.renew(entry, lambda _: pytest.fail("a TTL was computed"))
