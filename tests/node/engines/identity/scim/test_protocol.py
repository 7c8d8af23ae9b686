"""Paging, limits, costs, concurrency and audit records of the SCIM endpoints."""

import asyncio
import json
from collections import Counter

import pytest
from support.harness.audit import read_audit_entries, run_audited_node, wait_for_entries
from support.harness.clients.scim import describe_failure, register_provider
from support.harness.edge import edge, message

from strongroom_node.engines.identity.scim import documents
from strongroom_node.engines.identity.scim import groups as scim_groups
from strongroom_node.identity import groups
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


def count_storage_work(monkeypatch):
    """Count the calls for identity records from now on, and the keys that they list."""
    work = Counter()

    def wrap(owner, name):
        original = getattr(owner, name)

        def counted(source, path="", *arguments, **options):
            result = original(source, path, *arguments, **options)
            if path.startswith(("scim/", "entity/", "group/")):  # not the node's background work
                work[name] += 1 + (len(result) if isinstance(result, list) else 0)
            return result

        monkeypatch.setattr(owner, name, counted)

    for name in ("get", "list_page", "walk", "count"):
        wrap(StorageView, name)
    for name in ("get", "list_page", "walk", "put", "delete"):
        wrap(Transaction, name)
    return work


async def test_pages_cover_every_user_once(okta, monkeypatch):
    monkeypatch.setattr(documents, "_KEY_BATCH_SIZE", 2)
    monkeypatch.setattr(documents, "_SCAN_BATCH_SIZE", 2)
    user_ids = sorted([await okta.create_user(name) for name in "abcdefg"])
    for query in ({}, {"filter": 'meta.lastModified gt "2020-01-01T00:00:00Z"'}):
        for start, count, expected in (
            (1, 3, user_ids[:3]),
            (6, 3, user_ids[5:]),
            (8, 3, []),
            (-4, 1, user_ids[:1]),
            (1, -1, []),
        ):
            page = await okta.get("Users", startIndex=start, count=count, **query)
            assert [user["id"] for user in page["Resources"]] == expected
            assert (page["totalResults"], page["itemsPerPage"]) == (7, len(expected))


async def test_lookups_and_pages_read_no_more_records_among_many_users(okta, monkeypatch):
    await okta.create_user("ann", externalId="x")
    await okta.create_group("team")
    work = count_storage_work(monkeypatch)

    async def measure():
        work.clear()
        for path, expression in (
            ("Users", 'USERNAME eq "Ann"'),
            ("Users", 'externalId eq "x" and active eq true'),
            ("Groups", 'displayName eq "team"'),
        ):
            assert len(await okta.find(path, expression)) == 1
        await okta.get("Users", count=1)
        return dict(work)

    await measure()
    among_few = await measure()
    for name in "abcde":
        await okta.create_user(name, externalId=name)
        await okta.create_group(name)
    await measure()
    assert await measure() == among_few


async def test_adding_or_removing_a_member_costs_the_same_in_a_group_of_10_and_of_10000(okta, node, monkeypatch):
    user_id = await okta.create_user("ann")
    group_ids = [await okta.create_group(f"size-{size}") for size in (10, 10_000)]
    with node.core.components.identity.view.transaction() as tx:
        for group_id, size in zip(group_ids, (10, 10_000), strict=True):
            for _ in range(size):
                groups.add_member(tx, group_id, random_uuid())
    await tx.commit()
    groups_generation = node.core.components.scope.generation("groups")
    work = count_storage_work(monkeypatch)
    costs = []
    for group_id in group_ids * 2:
        work.clear()
        assert (await okta.add_members(group_id, user_id)).status == 204
        assert await okta.get(f"Groups/{group_id}", excludedAttributes="members")
        await okta.patch(f"Groups/{group_id}", {"op": "remove", "path": f'members[value eq "{user_id}"]'})
        costs.append(dict(work))
    assert costs[2] == costs[3]
    assert costs[3]["put"] > 0
    assert node.core.components.scope.generation("groups") == groups_generation  # cached entities stay valid


async def test_concurrent_patches_of_one_user_all_take_effect(okta):
    path = f"Users/{await okta.create_user('ann')}"
    attributes = {"title": "a", "nickName": "b", "userName": "c", "active": False}
    await asyncio.gather(*(okta.replace(path, **{name: value}) for name, value in attributes.items()))
    assert (await okta.get(path)).items() >= attributes.items()


async def test_invalid_query_is_rejected_with_its_cause(okta):
    for path, query, scim_type, cause in (
        ("Users", {"filter": "userName eq"}, "invalidFilter", "invalid filter"),
        ("Users", {"filter": 'usrName eq "a"'}, "invalidFilter", "usrName"),
        ("Users", {"filter": "(" * 17 + "title pr" + ")" * 17}, "invalidFilter", "16 brackets"),
        ("Users", {"filter": "title pr or " * 200 + "title pr"}, "invalidSyntax", "1500 characters"),
        ("Groups", {"filter": 'members co "a"'}, "invalidFilter", "value eq"),
        ("Users", {"count": "many"}, "invalidSyntax", "count"),
        ("Users", {"attributes": "title", "excludedAttributes": "name"}, "invalidValue", "mutually exclusive"),
    ):
        reply = await okta.send("GET", path, **query)
        assert describe_failure(reply) == (400, scim_type), query
        assert cause in reply.json["detail"]
    assert describe_failure(await okta.send("GET", "Pets")) == (404, None)
    assert describe_failure(await okta.send("DELETE", "Schemas")) == (405, None)
    assert describe_failure(await okta.send("GET", "Me")) == (501, None)


async def test_invalid_resource_is_rejected_with_its_cause(okta):
    for body, status, cause in (
        (b'{"userName": ', 400, "JSON"),
        ({}, 400, "required"),
        ({"userName": " "}, 400, "printable"),
        ({"userName": "a\nb"}, 400, "printable"),
        ({"userName": "a" * 1025}, 400, "1024"),
        ({"userName": "a", "active": "perhaps"}, 400, "active"),
        ({"userName": "a", "emails": [{}] * 101}, 400, "100 items"),
        ({"userName": "a", "name": dict.fromkeys(map(str, range(1001)), 1)}, 400, "1000 values"),
        ({"userName": "a", "name": [[[[[[[1]]]]]]]}, 400, "nested"),
        ({"userName": "a", "title": "a" * (64 << 10)}, 413, "65536 bytes"),
    ):
        reply = await okta.send("POST", "Users", body)
        assert describe_failure(reply)[0] == status
        assert cause in reply.json["detail"]
    assert (await okta.get("Users"))["totalResults"] == 0


async def test_invalid_patch_is_rejected_with_its_cause_and_changes_nothing(okta):
    user_id = await okta.create_user("ann", nickName="n" * 40_000)
    user, group = f"Users/{user_id}", f"Groups/{await okta.create_group('team', user_id)}"
    before = await okta.get(user), await okta.get(group)
    title = {"op": "add", "path": "title", "value": "t"}
    for path, operations, cause in (
        (user, [], "one or more"),
        (user, [title, 1], "op must be"),
        (user, [title, {"op": "move", "path": "title"}], "op must be"),
        (user, [title, {"op": "remove"}], "needs a path"),
        (user, [title, {"op": "replace", "path": "enabled", "value": False}], "enabled"),
        (user, [title, {"op": "remove", "path": "userName"}], "required"),
        (user, [{"op": "remove", "path": 5}], "one string"),
        (user, [{"op": "remove", "path": "a" * 1501}], "1500 characters"),
        (user, [{"op": "remove", "path": "a" * 1500}] * 6, "8000 characters"),
        (user, [title] * 300, "1000 values"),
        (user, [{**title, "value": "t" * 40_000}], "65536 bytes"),
        (group, [{"op": "remove", "path": "members"}] * 1001, "1000 operations"),
        (group, [{"op": "replace", "path": "members"}], "need a value"),
        (group, [{"op": "replace", "path": "members", "value": [user_id]}], "must be an object"),
        (group, [{"op": "remove", "path": f'members[value ne "{user_id}"]'}], "value eq"),
        (group, [{"op": "remove", "path": f'members[display eq "{user_id}"]'}], "value eq"),
        (group, [{"op": "add", "path": f'members[value eq "{user_id}"]', "value": {}}], "only to remove"),
        (group, [{"op": "remove", "path": "members.value"}], "members"),
    ):
        reply = await okta.patch(path, *operations)
        assert describe_failure(reply)[0] == 400
        assert cause in reply.json["detail"]
    assert (await okta.get(user), await okta.get(group)) == before


async def test_other_paths_keep_their_patch_type_and_error_format(okta):
    connection = await okta.server.connect()
    headers = ("X-Vault-Token: root", "Content-Type: application/scim+json")
    assert (await connection.request(message("PATCH", "/v1/secret/data/a", *headers, body=b"{}"))).status == 415
    assert (await connection.get("/v1/secret/data/identity/scim/v2/Users", headers[0])).json == {"errors": []}


@pytest.mark.parametrize("log_raw", ["false", "true"])
async def test_password_is_neither_stored_nor_audited_nor_returned(tmp_path, log_raw):
    async with run_audited_node(tmp_path) as node, edge(node.core) as server:
        options = {"file_path": str(tmp_path / "second.log"), "log_raw": log_raw}
        await node.request("update", "sys/audit/second", type="file", options=options)
        okta = await register_provider(node, server)
        path = f"Users/{await okta.create_user('ann-lee', PassWord='hunter2')}"
        replies = [
            await okta.replace(path, password="hunter2"),
            await okta.patch(path, {"op": "replace", "path": "password", "value": {"wrong type": "hunter2"}}),
            await okta.send("PUT", path, {"userName": "ann-lee", "password": "hunter2", "active": "ann-lee"}),
            await okta.send("GET", path, attributes="password"),
        ]
        hashed = (await node.request("update", "sys/audit-hash/file", input="ann-lee")).data["hash"]
        await wait_for_entries(node, tmp_path)
        view = node.core.components.identity.view
        stored = [view.get(key) for key in view.walk()]
    assert b"hunter2" not in b"".join(
        [*stored, *(reply.body for reply in replies), (tmp_path / "second.log").read_bytes()]
    )
    entries = [
        entry for entry in read_audit_entries(tmp_path / "audit.log") if "/v2/" in entry["request"].get("path", "")
    ]
    assert entries[0]["request"]["data"]["userName"] == hashed
    assert "ann-lee" not in json.dumps(entries)
    assert "password" not in json.dumps([entry["request"].get("data") for entry in entries[:-2]]).lower()
    assert "invalid user" in [entry.get("error") for entry in entries]


async def test_audit_log_shows_which_user_was_created_deactivated_and_reactivated(tmp_path):
    async with run_audited_node(tmp_path) as node, edge(node.core) as server:
        okta = await register_provider(node, server)
        user_id = await okta.create_user("ann", active=True)
        await okta.replace(f"Users/{user_id}", active=False, password="hunter2")
        await okta.replace(f"Users/{user_id}", title="Engineer")
        await okta.send("PUT", f"Users/{user_id}", {"userName": "ann", "active": "True"})
        await wait_for_entries(node, tmp_path)
    responses = [entry.get("response", {}) for entry in read_audit_entries(tmp_path / "audit.log")]
    assert [response["scim"] for response in responses if "scim" in response] == [
        {"id": user_id, "active": True},
        {"id": user_id, "active": False, "unmatched": True},
        {"id": user_id},
        {"id": user_id, "active": True},
    ]


async def test_removal_of_many_absent_members_yields_between_batches(okta, monkeypatch):
    group_id = await okta.create_group("own")
    has_yielded = [True]

    def check_batch(*_arguments):
        assert has_yielded.pop()
        asyncio.get_running_loop().call_soon(has_yielded.append, True)

    monkeypatch.setattr(scim_groups, "MEMBERSHIP_BATCH_SIZE", 1)
    monkeypatch.setattr(scim_groups, "change_members", check_batch)
    removal = {"op": "remove", "path": "members", "value": [{"value": name} for name in "abc"]}
    assert (await okta.patch(f"Groups/{group_id}", removal)).status == 204


async def test_limits_count_discarded_attributes_and_the_items_of_earlier_patches(okta):
    reply = await okta.send("POST", "Users", {"userName": "ann", **dict.fromkeys(map(str, range(1000)))})
    assert "limit of 1000 values" in reply.json["detail"]
    user_id = await okta.create_user("ann", roles=[{"value": str(number)} for number in range(100)])
    reply = await okta.patch(f"Users/{user_id}", {"op": "add", "path": "roles", "value": [{"value": "more"}]})
    assert "limit of 100 items" in reply.json["detail"]


async def test_malformed_removal_removes_no_member(okta):
    user_id = await okta.create_user("ann")
    group_id = await okta.create_group("own", user_id)
    for path, scim_type in (
        ("members.value", "invalidPath"),
        (f'members[value eq "{user_id}"].value', "invalidPath"),
        ("members[value eq 1]", "invalidFilter"),
    ):
        reply = await okta.patch(f"Groups/{group_id}", {"op": "remove", "path": path})
        assert describe_failure(reply) == (400, scim_type)
    assert describe_failure(await okta.send("PATCH", f"Groups/{group_id}", {"Operations": 1})) == (400, "invalidSyntax")
    assert await okta.list_members(group_id) == {user_id}
