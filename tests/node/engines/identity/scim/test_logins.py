"""Logins lead to the provisioned user, and the client's status says when they do not."""

import pytest
from support.harness.clients.scim import register_provider
from support.harness.due_work import revoke_all_due
from support.harness.inline_auth import JWT_ROLE
from support.harness.kv_tools import create_token
from support.harness.namespaces import create_namespaces, run_due_work
from support.harness.problems import read_summaries

from strongroom_node.core.offboarding.search import has_index
from strongroom_node.namespaces.store import NamespaceStore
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
    for _ in range(2):
        with pytest.raises(PermissionDenied, match=f"must link the earlier entity {bob}"):
            await okta.log_in("sub-bob", oid="bob")
    assert (await okta.link())[bob] == "link"
    assert (await okta.log_in("sub-bob", oid="bob")).entity_id == bob_user


async def test_alias_that_was_renamed_before_mfa_cannot_be_taken_by_another_former_claim(okta, node):
    ann = (await okta.log_in("sub-ann")).entity_id
    await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE)
    method_id = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
    await node.request("update", "identity/mfa/login-enforcement/a", mfa_method_ids=method_id, identity_entity_ids=ann)
    assert (await okta.log_in("sub-ann", oid="ann")).mfa_requirement
    with pytest.raises(PermissionDenied, match="already has a new user claim"):
        await okta.log_in("ann", oid="eve")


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
        patch.setattr("strongroom_node.engines.identity.scim.status.schedule_tasks", lambda _engine, _tx: None)
        patch.setattr(NamespaceStore, "needs_migration", False)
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
    assert ["is disabled" in text for text in await read_summaries(node.core, "scim_failing")] == [True]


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
    for previous_name in ("ann", "confirmed", "unlinked"):
        with pytest.raises(PermissionDenied):
            await okta.log_in(previous_name, oid="eve")
    await okta.log_in("SUB-BOB", oid="eve")
    assert "merge" not in (await okta.link()).values()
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


@pytest.mark.parametrize(("method", "attribute"), [("PUT", "userName"), ("PATCH", "userName"), ("PUT", "externalId")])
async def test_rename_with_a_rejected_activation_gives_the_person_no_new_entity(okta, node, method, attribute):
    await okta.configure(alias_attribute=attribute)
    user_id = await okta.create_user("ann", externalId="ann")
    await node.request("update", f"identity/entity/id/{user_id}", disabled=True)
    path = f"Users/{user_id}"
    body = {"userName": "ann", "active": True, attribute: "anna"}
    assert (await (okta.send("PUT", path, body) if method == "PUT" else okta.replace(path, **body))).status == 400
    for name in ("ann", "anna"):
        with pytest.raises(PermissionDenied):
            await okta.log_in(name)
    await node.request("update", f"identity/entity/id/{user_id}", disabled=False)
    with pytest.raises(PermissionDenied, match="link-scim"):
        await okta.log_in("anna")
    await (okta.send("PUT", path, body) if method == "PUT" else okta.link())
    assert (await okta.log_in("anna")).entity_id == user_id


async def test_rejected_creation_of_a_disabled_linked_user_can_be_retried(okta, node):
    entity_id = (await okta.log_in("ann")).entity_id
    await okta.link()
    for is_disabled, status in ((True, 400), (False, 201)):
        await node.request("update", f"identity/entity/id/{entity_id}", disabled=is_disabled)
        assert (await okta.send("POST", "Users", {"userName": "ann", "active": True})).status == status


@pytest.mark.parametrize("credential", ["login", "factor", "alias"])
async def test_only_an_administrator_merges_into_a_user_with_credentials(okta, node, credential):
    async def write(path, **fields):
        return await node.request("update", f"identity/{path}", **fields)

    old_id = (await okta.log_in("sub")).entity_id
    await okta.link()
    await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE)
    user_id = await okta.create_user("oid")
    [alias] = node.core.components.identity.get_entity(user_id).aliases
    if credential == "login":
        await okta.log_in("other", oid="oid")
    elif credential == "factor":
        method_id = (await write("mfa/method/totp", issuer="x", qr_size=0)).data["method_id"]
        await write("mfa/method/totp/admin-generate", method_id=method_id, entity_id=user_id)
    else:
        accessor = (await node.request("read", "sys/auth")).data["token/"]["accessor"]
        await write("entity-alias", name="other", mount_accessor=accessor, canonical_id=user_id)
    with pytest.raises(PermissionDenied, match="must merge"):
        await okta.log_in("sub", oid="oid")
    await okta.link(unlink=True, entity_ids=[old_id, user_id])
    await write("entity/merge", to_entity_id=user_id, from_entity_ids=old_id, conflicting_alias_ids_to_keep=alias.id)
    assert await okta.link() == {user_id: "link"}
    assert (await okta.log_in("sub", oid="oid")).entity_id == user_id


async def test_former_claim_selects_no_alias_of_the_new_claim(okta, node):
    await okta.configure(alias_attribute="externalId")
    await okta.create_user("bob", externalId="oid-bob")
    await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE)
    await okta.log_in("sub-ann", oid="oid-ann")
    for name in ("oid-ann", "oid-bob"):
        with pytest.raises(PermissionDenied, match="new user claim"):
            await okta.log_in(name, oid="oid-eve")


async def test_role_that_keeps_the_former_claim_prevents_neither_the_merge_nor_later_logins(okta, node):
    async def log_in(user_claim, **fields):
        await node.request("update", "auth/jwt/role/ci", **NEW_CLAIM_ROLE | {"user_claim": user_claim} | fields)
        return (await okta.log_in("sub", oid="oid")).entity_id

    old_id = await log_in("sub")
    await okta.link()
    user_id = await okta.create_user("oid")
    assert node.core.components.identity.get_entity(await log_in("oid")).merged_ids == (old_id,)
    stray_id = await log_in("sub")
    assert await log_in("oid", claim_mappings={"sub": "previous_alias", "oid": "id"}) == user_id
    await node.request("update", f"identity/entity/id/{stray_id}", disabled=True)
    with pytest.raises(PermissionDenied):
        await okta.log_in("sub", oid="oid")
