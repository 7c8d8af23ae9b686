"""Service tokens are converted with all of their restrictions and after their parents, or not at all."""

import hashlib

import pytest
from support.harness.node import START
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND, build_batch_token, put_token, sign_token

from strongroom_node.sdk.errors import PermissionDenied

pytestmark = pytest.mark.integration

LOST = "sys/leases/lookup/auth/token/"


def lookup(node, token, namespace=None):
    tree = node.core.namespaces
    return (tree.open(namespace.id) if namespace else tree.root).components.tokens.lookup(token)


async def test_invalid_tokens_and_their_descendants_are_dropped_without_being_reported_as_omitted(tmp_path):
    storage = SourceStorage()
    dead = [
        put_token(storage, expires_in=0),
        put_token(storage, expires_in=None),
        put_token(storage, lease=None),
        put_token(storage, lease=None, ttl=0),
        put_token(storage, lease=None, policies=["root"]),
        put_token(storage, expires_in=-1, policies=["root"], ttl=0),
        put_token(storage, num_uses=-1),
        put_token(storage, num_uses=5, NumUses=-1),
        put_token(storage, lease={"revokeErr": "failed"}),
    ]
    dead.append(put_token(storage, parent=put_token(storage, parent=dead[0])))
    alive = [put_token(storage, expires_in=1), put_token(storage, lease=None, policies=["root"], ttl=0)]
    storage.put("sys/expire/id/auth/token/create/gone", {"auth": {"lease": 1}, "secret": None})
    async with taken_over(storage, tmp_path) as node:
        assert [token for token in dead + alive if lookup(node, token)] == alive
    assert (list_reasons(node.report), node.report["items"]["tokens"]) == ({}, 2)


async def test_token_with_an_unsupported_restriction_is_omitted_with_its_descendants(tmp_path):
    storage = SourceStorage()
    tenant = storage.namespace("tenant")
    sibling = storage.namespace("sibling")
    in_root = [
        put_token(storage, inline_policy='path "*" { capabilities = ["deny"] }'),
        put_token(storage, no_identity_policies=True),
        put_token(storage, internal_meta={"control_group": "{}"}),
        put_token(storage, auth={"mfa_requirement": {"mfa_request_id": "a"}}),
        put_token(storage, bound_cidrs=["/run/vault.sock"]),
        put_token(storage, policies=["root", "default"]),
        put_token(storage, type=2),
        put_token(storage, namespace_id=tenant.id),
        put_token(storage, id="hvs.cycle1", parent=put_token(storage, id="hvs.cycle2", parent="hvs.cycle1")),
        put_token(storage, parent=put_token(tenant)),
    ]
    in_root.append(put_token(storage, parent=put_token(storage, parent=in_root[0])))
    in_tenant = [
        put_token(tenant, policies=["root"]),
        put_token(tenant, auth={"external_namespace_policies": {"root": ["a"]}}),
        put_token(tenant, parent=put_token(sibling)),
        put_token(tenant, parent=in_root[0]),
        put_token(tenant, id="s.without-suffix"),
    ]
    member = put_token(storage, auth={"external_namespace_policies": {tenant.id: ["a"]}})
    async with taken_over(storage, tmp_path) as node:
        assert [token for token in in_root if lookup(node, token)] == []
        assert [token for token in in_tenant if lookup(node, token, tenant)] == []
        assert lookup(node, member)
    reasons = list_reasons(node.report)
    assert list(reasons) == [LOST, "tenant/" + LOST]
    assert "its parent is omitted (tokens that stop working: 2)" in reasons["tenant/" + LOST]
    assert "hvs." not in str(node.report)


@pytest.mark.smoke
async def test_token_hierarchy_is_preserved_in_any_storage_key_order_and_across_namespaces(tmp_path):
    storage = SourceStorage()
    tenant = storage.namespace("tenant")
    chain = [put_token(storage, salted_id="h9")]
    for name in "8172":
        chain.append(put_token(storage, salted_id=f"h{name}", parent=chain[-1]))
    guest_child = put_token(tenant, parent=chain[-1], entity_id="entity")
    orphan = put_token(storage, parent="hvs.revoked-as-orphan")
    async with taken_over(storage, tmp_path) as node:
        assert all(lookup(node, token) for token in chain)
        assert lookup(node, guest_child, tenant).entity_id == f"entity.{tenant.id}"
        assert lookup(node, orphan).is_orphan
        await node.request("update", "auth/token/revoke", "root", {"token": sign_token(chain[0])})
        assert not any(lookup(node, token) for token in chain)
        assert not lookup(node, guest_child, tenant)


def test_token_is_omitted_if_its_parent_may_be_an_unreadable_record(tmp_path):
    storage = SourceStorage()
    put_token(storage, parent=put_token(storage, salted_id="hz"), salted_id="ha")
    storage.records["sys/token/id/hz"] += b"!"
    report = plan(storage, tmp_path)
    assert ("tokens" in report["items"], list(list_reasons(report))) == (False, [LOST, "sys/token/id/hz"])


async def test_legacy_fields_of_tokens_and_roles_are_converted(tmp_path):
    storage = SourceStorage()
    legacy = {"DisplayName": "old", "NumUses": 2, "CreationTime": 5, "ExplicitMaxTTL": 9 * SECOND}
    old = put_token(storage, id="0-1", type=0, namespace_id="", accessor="", creation_time=0, num_uses=3, **legacy)
    limits = {"explicit_max_ttl": 7 * SECOND, "period": 8 * SECOND, "max_ttl": 9 * SECOND}
    login = put_token(storage, auth=limits)
    by_role = put_token(storage, role="old", auth=limits)
    role = {"period": SECOND, "explicit_max_ttl": 2 * SECOND, "bound_cidrs": ["10.0.0.0/8"], "token_type": "service"}
    storage.put("sys/token/roles/old", role)
    storage.put("sys/token/roles/contradictory", {"token_type": 2, "token_num_uses": 1, "orphan": True})
    async with taken_over(storage, tmp_path) as node:
        entry = lookup(node, old)
        assert (entry.display_name, entry.num_uses, entry.creation_time, entry.explicit_max_ttl) == ("old", 2, 5, 9)
        assert node.core.components.tokens.lookup_accessor(entry.accessor) == entry
        assert (lookup(node, login).explicit_max_ttl, lookup(node, login).max_ttl) == (7, 9)
        assert (lookup(node, by_role).explicit_max_ttl, lookup(node, by_role).period) == (0, 0)
        assert "batch tokens cannot have" in str(await node.expect_error("update", "auth/token/create/contradictory"))
        data = (await node.request("read", "auth/token/roles/old")).data
    assert (data["token_period"], data["token_explicit_max_ttl"], data["token_bound_cidrs"]) == (1, 2, ["10.0.0.0/8"])
    assert list_reasons(node.report) == {}
    assert "token_num_uses=0" in list_reasons(node.report, "changed")["auth/token/roles/contradictory"]


async def test_server_side_consistent_token_is_returned_unchanged_and_valid_only_if_taken_over(tmp_path):
    storage = SourceStorage()
    signed = sign_token(put_token(storage))
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "auth/token/lookup-self", signed)).data["id"] == signed
        assert (await node.request("update", "auth/token/renew-self", signed)).auth.client_token == signed
        for token in (await node.token("default"), "root", signed, "hvs." + "0" * 24):
            assert isinstance(
                await node.expect_error("read", "auth/token/lookup-self", sign_token(token)), PermissionDenied
            )
        node.time = START + 3660
        assert lookup(node, signed) is None


async def test_cubbyholes_are_converted_or_dropped_with_their_tokens(tmp_path):
    storage = SourceStorage()
    cubbyholes = storage.mount("cubbyhole/", "cubbyhole")
    tenant = storage.namespace("tenant")
    token = put_token(storage, cubbyhole_id="alive", policies=["root"])
    chosen = put_token(storage, id="chosen", cubbyhole_id="", salted_id="abc")
    put_token(storage, cubbyhole_id="dead", num_uses=-1)
    put_token(storage, cubbyhole_id="omitted", inline_policy="a")
    hashed = hashlib.sha1(f"{cubbyholes.entry['uuid']}abc".encode()).hexdigest()
    for directory in ("alive", "dead", "omitted", "unowned", hashed):
        cubbyholes.put(f"{directory}/wrapinfo", {"in": directory})
    tenant.mount("cubbyhole/", "ns_cubbyhole").put("alive/a", {"in": "tenant"})
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "cubbyhole/wrapinfo", token)).data == {"in": "alive"}
        assert (await node.request("read", "cubbyhole/wrapinfo", chosen)).data == {"in": hashed}
        guest_cubbyholes = node.core.namespaces.open(tenant.id).components.scope.view("cubbyhole/")
        assert guest_cubbyholes.walk() == [f"{lookup(node, token).key}/a"]
        await node.request("update", "auth/token/revoke-self", token)
        assert guest_cubbyholes.walk() == []
    assert list(list_reasons(node.report)) == ["cubbyhole/", LOST]
    assert (node.report["items"]["cubbyhole_secrets"], node.report["records"]["omitted"]) == (3, 3)


async def test_tokens_and_roles_keep_their_restrictions(tmp_path):
    storage = SourceStorage()
    service = put_token(storage, bound_cidrs=["10.0.0.0/8"], auth={"renewable": False})
    storage.put("sys/token/roles/app", {"disallowed_policies_glob": ["admin*"]})
    async with taken_over(storage, tmp_path) as node:
        for token in (service, build_batch_token(storage, {15: ["10.0.0.0/8"]})):
            assert lookup(node, token).bound_cidrs == ("10.0.0.0/8",)
        assert not lookup(node, service).renewable
        role = (await node.request("read", "auth/token/roles/app")).data
    assert list(role["disallowed_policies_glob"]) == ["admin*"]


async def test_duplicate_record_for_a_token_id_is_omitted_and_does_not_replace_the_first(tmp_path):
    storage = SourceStorage()
    token = put_token(storage, salted_id="h1")
    put_token(storage, id=token, salted_id="h2", policies=["admin"])
    async with taken_over(storage, tmp_path) as node:
        assert lookup(node, token).policies == ("default",)
    assert list(list_reasons(node.report)) == [LOST]


async def test_wrapping_token_unwraps_once_if_header_and_body_have_different_server_side_consistent_forms(tmp_path):
    storage = SourceStorage()
    token = put_token(storage, "kv/a", policies=["response-wrapping"], num_uses=1, cubbyhole_id="wrapped")
    storage.mount("cubbyhole/", "cubbyhole").put("wrapped/response", {"response": '{"data": {"a": "secret"}}'})
    async with taken_over(storage, tmp_path) as node:
        response = await node.request("update", "sys/wrapping/unwrap", sign_token(token), {"token": sign_token(token)})
        assert b"secret" in response.raw.body
        assert lookup(node, token) is None
