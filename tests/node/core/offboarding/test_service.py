"""An offboarding invalidates every token of a person for good, and revokes what the person holds."""

import pytest
from support.harness.namespaces import list_keys

from strongroom_node.core.offboarding import service
from strongroom_node.identity import offboarding


async def offboard(people, auth):
    assert await (await people.start(auth)).finish_offboarding(auth.entity_id)


async def test_every_kind_of_token_is_rejected_and_stays_rejected_when_the_entity_is_enabled(people):
    ann = people.ann.client_token
    await people.write("auth/token/roles/apps", allowed_entity_aliases=["*"])
    child = await people.create_token(ann)
    team_child = await people.create_token(ann, "team/auth/token/create")
    tokens = [
        ann,
        child,
        await people.create_token(child, type="batch"),
        await people.create_token(ann, "auth/token/create/apps", entity_alias="app"),
        (await people.log_in("ann", type="batch")).client_token,
        team_child,
        await people.create_token(team_child, "team/auth/token/create"),
        await people.create_token(ann, "team/auth/token/create", type="batch"),
    ]
    assert [await people.is_valid(token, "team/") for token in tokens] == [True] * 8
    await offboard(people, people.ann)
    assert [await people.is_valid(token, "team/") for token in tokens] == [False] * 8
    await people.enable(people.ann)
    assert [await people.is_valid(token, "team/") for token in tokens] == [False] * 8
    assert await people.is_valid(people.bob.client_token)


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_tokens_issued_after_enabling_work_until_the_next_offboarding(people, token_type):
    await offboard(people, people.ann)
    await people.enable(people.ann)
    token = (await people.log_in("ann", type=token_type)).client_token
    child = await people.create_token((await people.log_in("ann")).client_token, type=token_type)
    await people.run_due_work(60)
    assert [await people.is_valid(token), await people.is_valid(child)] == [True, True]
    await offboard(people, people.ann)
    await people.enable(people.ann)
    assert [await people.is_valid(token), await people.is_valid(child)] == [False, False]


async def test_role_token_requested_while_the_entity_is_offboarded_never_works(people):
    await offboard(people, people.ann)
    token = (await people.log_in("ann", type="batch")).client_token
    await people.enable(people.ann)
    assert not await people.is_valid(token)


async def test_merge_does_not_revive_a_batch_token_or_invalidate_those_of_the_target(people):
    token = (await people.log_in("ann", type="batch")).client_token
    await offboard(people, people.ann)
    await people.enable(people.ann)
    target = (await people.write("identity/entity", name="target")).data["id"]
    later_token = (await people.log_in("ann", type="batch")).client_token
    await people.write("identity/entity/merge", to_entity_id=target, from_entity_ids=[people.ann.entity_id])
    assert not await people.is_valid(token)
    assert await people.is_valid(later_token)
    assert await people.is_valid((await people.log_in("ann")).client_token)


async def test_tokens_of_entities_that_were_merged_into_the_person_are_revoked(people):
    batch_token = (await people.log_in("ann", type="batch")).client_token
    target = (await people.write("identity/entity", name="target")).data["id"]
    await people.write("identity/entity/merge", to_entity_id=target, from_entity_ids=[people.ann.entity_id])
    assert await people.is_valid(batch_token)
    merged = await people.log_in("ann")
    await offboard(people, merged)
    await people.enable(merged)
    assert not await people.is_valid(batch_token)
    assert not people.is_stored(people.ann.client_token)


async def test_import_of_a_deleted_entity_does_not_revive_its_batch_token(people):
    token = (await people.log_in("ann", type="batch")).client_token
    await people.start(people.ann, is_deleted=True)
    await people.write(f"sys/import/entity/{people.ann.entity_id}", name="ann")
    assert not await people.is_valid(token)


async def test_leases_are_revoked_including_those_of_batch_tokens_in_a_child_namespace(people):
    node = people.node
    for token in (people.ann.client_token, (await people.log_in("ann", type="batch")).client_token):
        for prefix in ("", "team/"):
            await node.request("read", prefix + "db/creds", token)
    bob = (await people.log_in("bob", type="batch")).client_token
    others = {(await node.request("read", prefix + "db/creds", bob)).secret.lease_id for prefix in ("", "team/")}
    await offboard(people, people.ann)
    await people.run_due_work()
    assert people.accounts.existing == others


async def test_shares_and_wrapped_responses_are_withdrawn_in_all_namespaces(people):
    async def create_links(token):
        wrapped = await people.node.request("read", "kv/data/db", token, wrap=600)
        return [
            await people.share(token),
            await people.share(token, "team/"),
            await people.share(await people.create_token(token, "team/auth/token/create"), "team/"),
            (await people.node.request("read", "team/kv/data/db", token, wrap=600)).wrap_info.token,
            (await people.write("sys/wrapping/rewrap", token=wrapped.wrap_info.token)).wrap_info.token,
        ]

    links = await create_links(people.ann.client_token)
    other_links = await create_links(people.bob.client_token)
    await offboard(people, people.ann)
    assert list(map(people.is_stored, links + other_links)) == [False] * 5 + [True] * 5


async def wrap_read(people, token, path="team/kv/data/db"):
    return (await people.node.request("read", path, token, wrap=600)).wrap_info.token


async def share_secret(people, token):
    return await people.share(token, "team/")


async def wrap_twice(people, token):
    return await wrap_read(people, await wrap_read(people, token), "team/cubbyhole/response")


async def rewrap_foreign_response(people, token):
    body = {"token": await wrap_read(people, "root")}
    return (await people.node.request("update", "team/sys/wrapping/rewrap", token, body)).wrap_info.token


@pytest.mark.parametrize("create_link", [share_secret, wrap_read, wrap_twice, rewrap_foreign_response])
@pytest.mark.parametrize("kind", ["child", "grandchild", "batch child", "other entity", "long chain"])
async def test_link_of_a_descendant_token_is_withdrawn_after_that_token_is_gone(people, monkeypatch, create_link, kind):
    await people.write("auth/token/roles/apps", allowed_entity_aliases=["*"])
    if kind == "long chain":
        monkeypatch.setattr("strongroom_node.tokens.store.ANCESTORS_MAX", 1)
    links = []
    for login in (people.ann.client_token, people.bob.client_token):
        if kind == "other entity":
            token = await people.create_token(login, "auth/token/create/apps", entity_alias="app")
        else:
            token = await people.create_token(login, "team/auth/token/create")
        if kind not in {"child", "other entity"}:
            token_type = "batch" if kind == "batch child" else "service"
            token = await people.create_token(token, "team/auth/token/create", type=token_type)
        links.append(await create_link(people, token))
        await people.write("auth/token/revoke-self", login)
    await offboard(people, people.ann)
    assert list(map(people.is_stored, links)) == [False, True]


async def test_share_that_an_older_release_stored_without_creators_is_withdrawn(people, monkeypatch):
    monkeypatch.setattr(people.node.core.components.tokens, "list_owners", lambda _entry: ())
    link = await people.share(people.ann.client_token)
    await offboard(people, people.ann)
    assert not people.is_stored(link)


async def test_link_of_an_orphans_child_survives_like_that_token(people):
    orphan = await people.create_token(people.ann.client_token, "auth/token/create-orphan")
    link = await wrap_read(people, await people.create_token(orphan))
    await offboard(people, people.ann)
    assert people.is_stored(link)


async def test_orphan_token_without_the_entity_survives_with_its_share(people):
    orphan = await people.create_token(people.ann.client_token, "auth/token/create-orphan")
    link = await people.share(orphan)
    await offboard(people, people.ann)
    assert await people.is_valid(orphan)
    assert people.is_stored(link)


async def test_entity_of_a_child_namespace_with_the_same_id_is_not_affected(people):
    team_ann = await people.log_in("ann", "team/")
    await people.write(f"sys/import/entity/{team_ann.entity_id}", name="twin")
    batch_token = (await people.log_in("ann", "team/", type="batch")).client_token
    await people.node.request("read", "team/db/creds", batch_token)
    await offboard(people, team_ann)  # the root namespace's entity
    await people.run_due_work(60)
    assert await people.is_valid(team_ann.client_token, "team/")
    assert len(people.accounts.existing) == 1


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_task_completes_an_interrupted_revocation(people, is_deleted):
    child = await people.create_token(people.ann.client_token, "team/auth/token/create")
    await people.node.request("read", "db/creds", people.ann.client_token)
    engine = await people.start(people.ann, is_deleted=is_deleted)
    assert not await people.is_valid(people.ann.client_token)
    assert offboarding.get(engine.store.view, people.ann.entity_id).is_pending
    await people.run_due_work(service.TASK_DELAY_SECONDS + 1)
    assert not await people.is_valid(child, "team/")
    assert not people.accounts.existing
    assert not offboarding.get(engine.store.view, people.ann.entity_id).is_pending


async def test_task_spares_what_the_person_obtained_after_being_enabled_again(people):
    old_link = await people.share(people.ann.client_token)
    await people.start(people.ann)
    await people.enable(people.ann)
    people.node.time += 1
    token = (await people.log_in("ann")).client_token
    await people.node.request("read", "db/creds", (await people.log_in("ann", type="batch")).client_token)
    wrapped = (await people.node.request("read", "kv/data/db", token, wrap=600)).wrap_info.token
    later_tokens = [token, wrapped, await people.share(token)]
    await people.run_due_work(60)
    assert list(map(people.is_stored, [people.ann.client_token, old_link, *later_tokens])) == [False] * 2 + [True] * 3
    assert len(people.accounts.existing) == 1


async def test_corrupt_token_record_does_not_stop_the_revocation(people):
    with people.node.core.components.tokens.view.transaction() as tx:
        tx.put("id/0", b"\xc1" + people.ann.entity_id.encode())
    await tx.commit()
    await offboard(people, people.ann)
    assert not people.is_stored(people.ann.client_token)


async def test_lost_offboarding_is_repeated_only_once(people):
    repeat = people.node.core.components.offboarding.repeat
    lost = offboarding.Offboarding(generation=1, time=0.0)
    link = await people.share(people.ann.client_token)
    await repeat(people.ann.entity_id, lost)
    assert not people.is_stored(link)
    assert not await people.is_valid((await people.log_in("ann")).client_token)
    await people.enable(people.ann)
    token = (await people.log_in("ann")).client_token
    await repeat(people.ann.entity_id, lost)
    assert await people.is_valid(token)


async def test_lost_offboarding_of_a_merged_entity_invalidates_only_its_own_tokens(people):
    token = (await people.log_in("ann", type="batch")).client_token
    target = (await people.write("identity/entity", name="target")).data["id"]
    await people.write("identity/entity/merge", to_entity_id=target, from_entity_ids=[people.ann.entity_id])
    target_token = (await people.log_in("ann")).client_token
    assert await people.is_valid(token)
    lost = offboarding.Offboarding(generation=1, time=0.0)
    await people.node.core.components.offboarding.repeat(people.ann.entity_id, lost)
    assert [await people.is_valid(token), await people.is_valid(target_token)] == [False, True]


async def test_revocation_stays_pending_if_the_entity_is_offboarded_again_meanwhile(people, monkeypatch):
    engine = await people.start(people.ann)
    monkeypatch.setattr(people.node.core.components.tokens, "revoke", lambda *_keys: people.start(people.ann))
    assert not await engine.finish_offboarding(people.ann.entity_id)


async def test_task_of_a_closed_namespace_runs_once_and_is_deleted(people):
    carol = await people.log_in("carol", "team/")
    await people.offboard(carol, prefix="team/")
    people.node.core.namespaces.evict(people.team_id)
    await people.run_due_work(service.TASK_DELAY_SECONDS + 1)
    assert not [key for key in list_keys(people.node) if f"/{service.TASK_KIND}/" in key]
