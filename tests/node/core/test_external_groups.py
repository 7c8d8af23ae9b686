"""Only an accepted login ends the memberships that the provider no longer reports, and it sheds no restriction."""

import pytest
from support.fakes.authenticator import Authenticator
from support.harness.clients.external_groups import create_external_group
from support.harness.inline_auth import JWT_CONFIG, JWT_ROLE, sign_jwt
from support.harness.node import running_node

from strongroom_node.identity import groups, keys
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

ROLE = {**JWT_ROLE, "groups_claim": "groups", "bound_claims": {"groups": "search", "verified": True}}
DENY = 'path "secret/*" { capabilities = ["deny"] }'


async def log_in(node, name="bob", role="ci", headers=None, **claims):
    jwt = sign_jwt(name, node.now(), **{"verified": True, **claims})
    return (await node.request("update", "auth/jwt/login", "", jwt=jwt, role=role, headers=headers or {})).auth


async def reject_and_list_groups(node, bob, **claims):
    with pytest.raises(BadRequest):
        await log_in(node, **claims)
    return list_groups(node, bob)


def list_groups(node, bob):
    return {group.name for group in node.core.components.identity.list_groups(bob) if group.type == "external"}


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/auth/jwt", type="jwt")
        await node.request("update", "auth/jwt/config", **JWT_CONFIG)
        await node.request("update", "auth/jwt/role/ci", **ROLE)
        for name, claim in (("plain", ""), ("teams", "teams"), ("same", "/groups")):
            await node.request("update", f"auth/jwt/role/{name}", **JWT_ROLE, groups_claim=claim)
        await node.request("update", "sys/policies/acl/search", policy=DENY.replace("deny", "read"))
        for name in ("search", "staff", "other"):
            await create_external_group(node, "jwt", name)
        yield node


@pytest.fixture
async def bob(node):
    return (await log_in(node, groups=["search", "staff"])).entity_id


@pytest.mark.parametrize("bound_name", ["groups", "/groups"])
@pytest.mark.parametrize("claims", [{"groups": ["staff", "other"]}, {"groups": ["stranger"]}, {"groups": []}, {}])
async def test_rejected_login_changes_no_membership(node, bob, bound_name, claims):
    await node.request("update", "auth/jwt/role/ci", **ROLE | {"bound_claims": {bound_name: "search"}})
    assert await reject_and_list_groups(node, bob, **claims) == {"search", "staff"}


async def test_login_that_does_not_prove_the_person_or_their_groups_changes_nothing(node, bob):
    for claims in (
        {"groups": [], "verified": False},
        {"groups": [], "aud": "another"},
        {"groups": [], "name": "Bob"},
        {"groups": [], "name": "stranger"},
        {"groups": [7]},
        {"_claim_names": {"groups": "source"}},
        {"hasgroups": True},
    ):
        assert await reject_and_list_groups(node, bob, **claims) == {"search", "staff"}, claims
    assert node.core.components.identity.count_entities() == 1


@pytest.fixture(params=["deny", "parent", "namespace", "mfa"])
async def restricted_id(request, node, bob):
    """Restrict the group `staff` after Bob has joined it, and return its ID."""
    restriction = request.param
    staff_id = (await node.request("read", "identity/group/name/staff")).data["id"]
    if restriction == "deny":
        await node.request("update", "sys/policies/acl/staff", policy=DENY)
    elif restriction == "mfa":
        method_id = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
        path = "identity/mfa/login-enforcement/staff"
        await node.request("update", path, mfa_method_ids=method_id, identity_group_ids=staff_id)
    else:
        await node.request("update", "sys/namespaces/tenant")
        prefix = "tenant/" if restriction == "namespace" else ""
        await node.request("update", f"{prefix}sys/policies/acl/limits", policy=DENY)
        await node.request("update", f"{prefix}identity/group", policies="limits", member_group_ids=staff_id)
    return staff_id


async def test_rejected_login_sheds_no_restriction(node, bob, restricted_id):
    await node.request("update", "auth/jwt/role/apps", **JWT_ROLE, groups_claim="apps", bound_claims={"apps": "a"})
    await node.request("update", "auth/jwt/role/same", **ROLE)
    await node.request("update", "sys/policies/acl/other", policy=DENY)
    for claims in ({}, {"role": "apps", "apps": []}, {"groups": ["other"]}, {"role": "same", "groups": []}):
        assert await reject_and_list_groups(node, bob, **claims) == {"search", "staff"}, claims


@pytest.mark.parametrize("has_writer", [True, False])
async def test_role_that_cannot_see_a_restrictive_group_keeps_it(node, bob, restricted_id, has_writer):
    identity = node.core.components.identity
    if not has_writer:  # as 0.6.0 stored it
        with identity.view.transaction() as tx:
            groups.set_writer(tx, restricted_id, bob, keys.PRESENT)
        await tx.commit()
    for role in ("plain", "plain", "teams", "teams"):
        auth = await log_in(node, role=role, teams=[])
        assert list_groups(node, bob) == ({"search", "staff"} if auth.mfa_requirement else {"staff"})
        assert bool(auth.mfa_requirement) == identity.mfa.has_enforcements()
    await log_in(node, role="same", groups=[])
    assert list_groups(node, bob) == set()


async def test_role_that_cannot_see_a_group_that_restricts_and_grants_is_rejected(node, bob, restricted_id):
    await node.request("update", "identity/group/name/staff", policies="staff,search")
    for role in ("plain", "teams"):
        with pytest.raises(PermissionDenied, match='log in with the role "ci"'):
            await log_in(node, role=role, teams=[])
    assert list_groups(node, bob) == {"search", "staff"}
    await node.request("delete", "auth/jwt/role/ci")  # a rejection would now lock Bob out
    await log_in(node, role="plain")
    assert list_groups(node, bob) == set()


async def test_restrictive_group_is_kept_through_a_rename_until_its_alias_is_deleted(node, bob):
    await node.request("update", "sys/policies/acl/staff", policy=DENY)
    await node.request("update", "auth/jwt/role/plain", **JWT_ROLE, claim_mappings={"former": "previous_alias"})
    assert (await log_in(node, "robert", "plain", former="bob")).identity_policies == ["staff"]
    alias = (await node.request("read", "identity/group/name/staff")).data["alias"]
    await node.request("delete", f"identity/group-alias/id/{alias['id']}")
    await log_in(node, "robert", "plain", former="bob")
    assert list_groups(node, bob) == set()


async def test_earlier_token_of_a_rejected_leaver_cannot_read_what_their_group_denies(node):
    await node.request("update", "sys/policies/acl/staff", policy=DENY)
    await node.request("update", "auth/jwt/role/ci", **ROLE | {"token_policies": "search"})
    auth = await log_in(node, groups=["search", "staff"])
    await reject_and_list_groups(node, auth.entity_id, groups=[])
    with pytest.raises(PermissionDenied):
        await node.request("read", "secret/data/db", auth.client_token)


async def test_login_of_a_disabled_entity_changes_no_membership(node, bob):
    await node.request("update", f"identity/entity/id/{bob}", disabled=True)
    with pytest.raises(PermissionDenied):
        await log_in(node, groups=["search", "other"])
    assert list_groups(node, bob) == {"search", "staff"}


async def test_login_from_an_unbound_address_changes_no_membership(node, bob):
    await node.request("update", "auth/jwt/role/ci", **ROLE, token_bound_cidrs="192.0.2.0/24")
    with pytest.raises(PermissionDenied):
        await log_in(node, groups=["search", "other"])
    assert list_groups(node, bob) == {"search", "staff"}


async def enforce_mfa(node, bob, group_name):
    """Require MFA of a group's parent, and return the method's ID and Bob's passcode."""
    group_id = (await node.request("read", f"identity/group/name/{group_name}")).data["id"]
    parent_id = (await node.request("update", "identity/group", member_group_ids=group_id)).data["id"]
    method_id = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
    path = "identity/mfa/login-enforcement/parent"
    await node.request("update", path, mfa_method_ids=method_id, identity_group_ids=parent_id)
    secret = await node.request("update", "identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=bob)
    return method_id, Authenticator(secret.data["url"], node.now).passcode()


async def validate_mfa(node, auth, method_id, passcode):
    fields = {"mfa_request_id": auth.mfa_requirement["mfa_request_id"], "mfa_payload": {method_id: [passcode]}}
    return (await node.request("update", "sys/mfa/validate", "", **fields)).auth


@pytest.mark.parametrize("enforced_group", ["search", "other"])
@pytest.mark.parametrize("is_two_phase", [False, True])
async def test_login_changes_memberships_only_after_mfa(node, bob, enforced_group, is_two_phase):
    async def log_in_with(passcode):
        if is_two_phase:
            return await validate_mfa(node, await log_in(node, groups=["search", "other"]), method_id, passcode)
        return await log_in(node, groups=["search", "other"], headers={"X-Vault-MFA": f"{method_id}:{passcode}"})

    await node.request("update", "sys/policies/acl/staff", policy=DENY)
    earlier_token = (await log_in(node, groups=["search", "staff"])).client_token
    method_id, passcode = await enforce_mfa(node, bob, enforced_group)
    with pytest.raises(PermissionDenied):
        await log_in_with("wrong")
    with pytest.raises(PermissionDenied):
        await node.request("read", "secret/data/db", earlier_token)
    assert list_groups(node, bob) == {"search", "staff"}
    assert (await log_in_with(passcode)).identity_policies == ["other", "search"]


async def test_pending_login_does_not_undo_a_removal_during_mfa(node, bob):
    factor = await enforce_mfa(node, bob, "other")
    auth = await log_in(node, groups=["search", "staff", "other"])
    await log_in(node, groups=["search"])
    await validate_mfa(node, auth, *factor)
    assert list_groups(node, bob) == {"search", "other"}


async def test_group_sync_ignores_a_deleted_entity(node, bob):
    components = node.core.components
    await node.request("delete", f"identity/entity/id/{bob}")
    await components.identity.sync_external_groups(components.mounts.all()["auth/jwt/"], bob, ["other"])
    assert not (await node.request("read", "identity/group/name/other")).data["member_entity_ids"]
