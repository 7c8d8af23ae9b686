"""Logins lead to the provisioned user, and the client's status says when they do not."""

import pytest
from support.harness.clients.scim import register_provider
from support.harness.due_work import revoke_all_due
from support.harness.inline_auth import JWT_ROLE
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces, run_due_work

from strongroom_node.core.offboarding.search import has_index
from strongroom_node.sdk.errors import PermissionDenied

DAY = 86400
NEW_CLAIM_ROLE = JWT_ROLE | {"user_claim": "oid", "claim_mappings": {"sub": "previous_alias"}}


async def list_problems(provider):
    return set((await provider.read_status())["problems"])


async def test_first_login_decides_the_case_of_a_provisioned_name(okta, node):
    user_id = await okta.create_user("Ann.Lee")
    assert (await okta.log_in("ann.lee")).entity_id == user_id
    await okta.replace(f"Users/{user_id}", title="Engineer")
    with pytest.raises(PermissionDenied):
        await okta.log_in("ANN.LEE")
    [alias] = node.core.components.identity.get_entity(user_id).aliases
    await node.request("update", f"identity/entity-alias/id/{alias.id}", name="ANN.LEE")
    assert (await okta.log_in("ANN.LEE")).entity_id == user_id
    for user_name, login_name in (("Ann.LEE", "ann.lee"), ("Ann.Kim", "ann.kim")):
        await okta.replace(f"Users/{user_id}", userName=user_name)
        assert (await okta.log_in(login_name)).entity_id == user_id


async def test_alias_from_external_id_is_required_and_outlives_the_attribute(okta):
    await okta.configure(alias_attribute="externalId")
    assert (await okta.send("POST", "Users", {"userName": "ann"})).status == 400
    user_id = await okta.create_user("ann", externalId="00uAnn")
    assert (await okta.send("PUT", f"Users/{user_id}", {"userName": "anna"})).status == 200
    assert (await okta.log_in("00uAnn")).entity_id == user_id


async def test_new_user_claim_keeps_entities_and_readmits_no_offboarded_person(okta, node):
    ann, bob, eve = [(await okta.log_in(f"sub-{name}")).entity_id for name in ("ann", "bob", "eve")]
    await node.request("update", f"sys/offboard/{eve}")
    role = JWT_ROLE | {"user_claim": "oid", "claim_mappings": {"sub": "previous_alias"}}
    await node.request("update", "auth/jwt/role/ci", **role)
    assert (await okta.log_in("SUB-ANN", oid="other")).entity_id != ann
    assert (await okta.log_in("sub-ann", oid="ann")).entity_id == ann
    bob_user = await okta.create_user("bob")
    await okta.create_user("eve")
    with pytest.raises(PermissionDenied):
        await okta.log_in("sub-eve", oid="eve")
    await okta.log_in("sub-bob", oid="bob")
    assert (await okta.link())[bob] == "merge"
    assert (await okta.log_in("sub-bob", oid="bob")).entity_id == bob_user


async def test_unprovisioned_logins_are_rejected_while_any_client_demands_it(okta, entra, node):
    await okta.log_in("old")
    await okta.create_user("ann")
    token = await create_token(node, {"identity/*": "update"})
    with pytest.raises(PermissionDenied, match="sys/auth/jwt/tune"):
        await node.request("update", okta.client_path, token, reject_unprovisioned_logins=True)
    await entra.configure(reject_unprovisioned_logins=True)
    await okta.configure(reject_unprovisioned_logins=False)
    await okta.log_in("ann")
    for name in ("old", "new"):
        with pytest.raises(PermissionDenied, match="not provisioned"):
            await okta.log_in(name)
    assert node.core.components.identity.get_entity_by_alias(okta.accessor, "new") is None
    await node.request("delete", entra.client_path)
    await okta.log_in("new")


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_deactivation_that_matches_no_login_is_a_problem_while_other_logins_exist(okta, node, method):
    user_ids = [await okta.create_user(name) for name in ("ann", "bob")]
    stray = await okta.log_in("opaque-sub")
    await okta.log_in("bob")
    for user_id in user_ids:
        await okta.send(method, f"Users/{user_id}", {"userName": user_id, "active": False})
    status = await okta.read_status()
    assert set(status["problems"]) == {"unmatched_deactivations", "unlinked_logins", "user_claim"}
    assert (status["unmatched_deactivations"], status["unlinked_logins"]) == (user_ids[:1], [stray.entity_id])
    await okta.link()
    assert await list_problems(okta) == {"unmatched_deactivations", "unconfirmed_users", "user_claim"}
    await node.request("update", f"sys/offboard/{stray.entity_id}")
    assert await list_problems(okta) <= {"user_claim"}


async def test_new_client_warns_of_a_user_claim_that_is_unlikely_to_match(okta, node):
    for claim, attribute, is_warned in (
        ("sub", "userName", True),
        ("oid", "userName", True),
        ("email", "externalId", True),
        ("email", "userName", False),
        ("sub", "externalId", False),
    ):
        await node.request("delete", okta.client_path)
        await node.request("update", "auth/jwt/role/ci", **JWT_ROLE | {"user_claim": claim})
        fields = {"access_grant_principal": okta.principal, "alias_mount_accessor": okta.accessor}
        response = await node.request("update", okta.client_path, alias_attribute=attribute, **fields)
        assert bool(response.warnings) is is_warned


async def test_expiring_token_and_silent_provider_are_problems(okta, node):
    await okta.configure(alias_attribute="externalId")
    assert await list_problems(okta) == {"silent"}
    await okta.create_group("team")
    for days, problems in ((17, set()), (2, {"token"}), (12, {"token", "silent"})):
        node.time += days * DAY
        assert await list_problems(okta) == problems
    await okta.configure(max_silence=0)
    auth = (await node.request("update", "auth/token/create/scim", entity_alias="okta", policies=["scim"])).auth
    assert await list_problems(okta) == set()
    node.time += 2 * DAY
    await node.request("update", "auth/token/revoke", token=auth.client_token)
    assert "no valid token" in (await okta.read_status())["problems"]["token"]


async def test_clients_of_an_earlier_format_get_the_hourly_check_and_the_index(node, monkeypatch):
    await create_namespaces(node, "team")
    with monkeypatch.context() as patch:
        patch.setattr(node.core.store.barrier, "is_format_readable", lambda number: number < 6)
        for prefix in ("", "team/"):
            await register_provider(node, None, prefix=prefix)
    components = node.core.components
    await node.core.periodic.run_hooks()
    for _ in range(3):
        await run_due_work(node, 3601)
        await revoke_all_due(components.expiration)
    metrics = components.metrics.render("prometheus").body.decode()
    assert all(f'client="{name}",problem="silent"' in metrics for name in ("okta", "team/"))
    assert has_index(components.scope)


@pytest.mark.parametrize("has_other_login", [False, True])
async def test_disabled_principal_is_a_problem(okta, node, has_other_login):
    if has_other_login:
        alias = {"name": "provider", "mount_accessor": okta.accessor, "canonical_id": okta.principal}
        await node.request("update", "identity/entity-alias", **alias)
    assert "token" not in await list_problems(okta)
    await node.request("update", f"identity/entity/id/{okta.principal}", disabled=True)
    assert (await okta.send("GET", "Users")).status == 403
    assert "disabled" in (await okta.read_status())["problems"]["token"]


async def test_replaced_auth_method_is_a_problem(okta, node):
    await okta.create_user("ann")
    await okta.log_in("ann")
    assert await list_problems(okta) == set()
    await node.request("delete", "sys/auth/jwt")
    await node.request("update", "sys/auth/jwt", type="jwt")
    assert await list_problems(okta) == {"auth_method"}


async def test_deactivation_is_a_problem_if_no_user_has_ever_logged_in_with_the_auth_method(okta):
    await okta.configure(alias_attribute="externalId")
    ann, _ = [await okta.create_user(name, externalId=name) for name in ("ann", "bob")]
    await okta.replace(f"Users/{ann}", active=False)
    assert await list_problems(okta) == {"unmatched_deactivations"}
    await okta.log_in("bob")
    assert await list_problems(okta) == set()


@pytest.mark.parametrize("steps", ["deactivate", "offboard", "disable deactivate", "deactivate offboard", "disable"])
async def test_merge_into_an_offboarded_user_revokes_the_tokens_of_the_duplicate(okta, node, steps):
    await node.core.components.offboarding.build_indexes()
    login = await okta.log_in("00uAnn")
    user_id = await okta.create_user("ann", externalId="00uAnn")
    entity_path = f"identity/entity/id/{user_id}"
    if "disable" in steps:
        await node.request("update", entity_path, disabled=True)
    if "deactivate" in steps:
        await okta.replace(f"Users/{user_id}", active=False)
    if "offboard" in steps:
        await node.request("update", f"sys/offboard/{user_id}")
    await okta.configure(alias_attribute="externalId")
    assert await okta.link() == {login.entity_id: "merge"}
    assert (node.core.components.descendants.lookup_token(login.client_token) is not None) is (steps == "disable")
    assert (await okta.replace(f"Users/{user_id}", active=True)).status == (200 if steps == "deactivate" else 400)
    await node.request("update", entity_path, disabled=False)
    send = node.request if steps == "disable" else node.expect_error
    await send("read", "auth/token/lookup-self", login.client_token)


async def test_person_who_is_provisioned_before_using_a_new_claim_keeps_their_factors_and_metadata(okta, node):
    async def write(path, **fields):
        return await node.request("update", f"identity/{path}", **fields)

    old = await okta.log_in("sub")
    await write(f"entity/id/{old.entity_id}", metadata={"team": "a"})
    await write("entity-alias", name="sub", mount_accessor=okta.accessor, custom_metadata={"site": "b"})
    method_id = (await write("mfa/method/totp", issuer="x", qr_size=0, enable_self_enrollment=True)).data["method_id"]
    await write("mfa/method/totp/admin-generate", method_id=method_id, entity_id=old.entity_id)
    await write("mfa/login-enforcement/own", mfa_method_ids=method_id, identity_entity_ids=old.entity_id)
    await okta.link()
    await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE)
    user_id = await okta.create_user("oid")
    [method] = (await okta.log_in("sub", oid="oid")).mfa_requirement["mfa_constraints"]["own"]["any"]
    assert "self_enrollment_enabled" not in method
    user = (await node.request("read", f"identity/entity/id/{user_id}")).data
    assert (user["metadata"], user["aliases"][0]["custom_metadata"]) == ({"team": "a"}, {"site": "b"})
    await okta.replace(f"Users/{user_id}", active=False)
    await node.expect_error("read", "auth/token/lookup-self", old.client_token)


async def test_login_merges_only_the_callers_own_linked_entity_into_an_enabled_user(okta, node):
    for name in ("sub-ann", "sub-bob", "confirmed"):
        await okta.log_in(name)
    await okta.link()
    unlinked = await okta.log_in("unlinked")
    await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE)
    await okta.log_in("sub-ann", oid="ann")
    user_ids = [await okta.create_user(name, active=name != "left") for name in ("eve", "left", "confirmed")]
    for previous_name in ("ann", "SUB-BOB", "confirmed", "unlinked"):
        await okta.log_in(previous_name, oid="eve")
    await node.request("update", f"sys/offboard/{unlinked.entity_id}")
    for previous_name, name in (("unlinked", "eve"), ("sub-bob", "EVE"), ("sub-bob", "left")):
        with pytest.raises(PermissionDenied):
            await okta.log_in(previous_name, oid=name)
    assert not any(node.core.components.identity.get_entity(each).merged_ids for each in user_ids)


async def test_disabled_user_who_is_renamed_cannot_log_in_under_the_new_name(okta, node):
    user_ids = {name: await okta.create_user(name) for name in ("offboarded", "disabled", "deactivated", "deleted")}
    await node.request("update", f"sys/offboard/{user_ids['offboarded']}")
    await node.request("update", f"identity/entity/id/{user_ids['disabled']}", disabled=True)
    for name, user_id in user_ids.items():
        attributes = {"active": False} if name in {"deactivated", "deleted"} else {}
        await okta.replace(f"Users/{user_id}", userName=f"{name}.new", **attributes)
        if name == "deleted":
            await okta.send("DELETE", f"Users/{user_id}")
        with pytest.raises(PermissionDenied):
            await okta.log_in(f"{name}.new")
    unmanaged_id = (await okta.log_in("other")).entity_id
    await node.request("update", f"identity/entity/id/{unmanaged_id}", name="namesake", disabled=True)
    await okta.log_in("namesake")
