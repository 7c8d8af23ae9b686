"""`sys/audit-find` distinguishes namespaces, and shows nothing that a `deny` of its caller covers."""

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import build_policy, create_token
from support.harness.namespaces import create_namespaces, request_in

from strongroom_node.audit import search
from strongroom_node.audit.anchors import ReportedLink
from strongroom_node.audit.files.coverage import format_time
from strongroom_node.namespaces.names import DEPTH_MAX
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.request import Operation
from strongroom_node.system.audit import find as audit_find
from strongroom_node.system.audit.uncovered import list_node_periods

AUDITOR = {"sys/audit-find": "update sudo"}
PATHS = ["secret/data/board/pay", "secret/data/db", "a/secret/data/board/pay", "a/secret/data/db", "a/b/secret/data/db"]


@pytest.fixture
async def node(tmp_path):
    async with run_audited_node(tmp_path) as running:
        await create_namespaces(running, "a", "a/b")
        for namespace in ("a", "a/b"):
            await running.request("update", f"{namespace}/sys/mounts/secret", type="kv-v2")
        for path in PATHS:
            namespace, _, name = path.partition("secret/")
            running.time += 1
            await request_in(running, namespace.rstrip("/"), "update", f"secret/{name}", data={"k": "v"})
        await wait_for_entries(running, tmp_path)
        yield running


async def find(node, path, token="root", **fields):
    return (await node.request("update", "sys/audit-find", token, path=path, **fields)).data


def list_paths(data):
    return sorted(entry["path"] for entry in data["entries"] if "/data/" in entry["path"])


async def test_audit_paths_are_matched_and_returned_relative_to_the_root_namespace(node):
    for namespace in ("", "a/", "a/b/"):
        for path in ("secret/data/db", "secret/db", "secret/data/d*"):
            entries = (await find(node, namespace + path))["entries"]
            assert [(one["namespace"], one["path"]) for one in entries] == [(namespace, f"{namespace}secret/data/db")]
    assert list_paths(await find(node, "a*")) == sorted(PATHS[2:])
    await node.request("delete", "a/sys/namespaces/b")
    assert list_paths(await find(node, "a/b/secret/data/db")) == ["a/b/secret/data/db"]
    assert search.NAMESPACE_DEPTH_MAX == DEPTH_MAX


@pytest.mark.parametrize("rule", ["secret/+/board/*", "secret/metadata/board/", "secret/metadata/board/pay"])
@pytest.mark.parametrize("namespace", ["", "a/"])
@pytest.mark.parametrize("is_disabled", [False, True])
async def test_entries_for_paths_denied_to_the_caller_are_omitted_and_counted_as_hidden(
    node, rule, namespace, is_disabled
):
    token = await create_token(node, AUDITOR | {namespace + rule: "deny"})
    if is_disabled:
        await node.request("delete", f"{namespace}sys/mounts/secret")
    data = await find(node, f"{namespace}secret/*", token)
    assert (list_paths(data), data["hidden"]) == ([f"{namespace}secret/data/db"], 1)


@pytest.mark.parametrize("namespace", ["", "a/"])
async def test_audit_find_hides_a_denied_secret_path_in_mount_lookups_and_sys_move_errors(node, tmp_path, namespace):
    for name in ("board/pay", "db"):
        await node.request("read", f"{namespace}sys/internal/ui/mounts/secret/{name}")
    await node.expect_error("update", f"{namespace}sys/move", to="secret/board/pay", **{"from": "secret/db"})
    await wait_for_entries(node, tmp_path)
    assert repr(await find(node, f"{namespace}sys/*")).count("board/pay") == 2
    token = await create_token(node, AUDITOR | {f"{namespace}secret/data/board/*": "deny"})
    text = repr(await find(node, f"{namespace}sys/*", token))
    assert ("board" in text, "mounts/secret/db" in text, "sys/move" in text) == (False, True, True)
    lookup = f"{namespace}sys/internal/ui/mounts/secret/board/pay"
    assert isinstance(await node.expect_error("update", "sys/audit-find", token, path=lookup), PermissionDenied)


async def test_response_does_not_reveal_whether_a_denied_path_exists(node):
    token = await create_token(node, AUDITOR | {"secret/data/+/pay": "deny", "secret/data/board/x*": "deny"})
    right, wrong = [await find(node, f"secret/data/board/{guess}*", token, limit=1) for guess in "pq"]
    assert right == wrong
    for path in ("secret/data/board/pay", "secret/data/none/pay", "secret/data/board/xy*"):
        assert isinstance(await node.expect_error("update", "sys/audit-find", token, path=path), PermissionDenied)


async def test_deny_from_a_group_in_a_namespace_hides_the_entries_of_that_namespace(node):
    await node.policy("auditor", build_policy(AUDITOR))
    await node.request("update", "auth/token/roles/r", allowed_entity_aliases=["ann"], allowed_policies=["auditor"])
    auth = (await node.request("update", "auth/token/create/r", entity_alias="ann")).auth
    await node.request("update", "a/sys/policies/acl/board", policy=build_policy({"secret/data/board/*": "deny"}))
    await node.request("update", "a/identity/group", policies=["board"], member_entity_ids=[auth.entity_id])
    assert list_paths(await find(node, "a/secret/*", auth.client_token)) == ["a/secret/data/db"]


async def test_audit_find_and_the_lease_owner_list_use_the_same_caller_names(tmp_path):
    async with run_audited_node(tmp_path) as node:
        await node.request("update", "sys/auth/ci/up", type="userpass")
        await node.request("update", "auth/ci/up/users/ann-b", password="pw")
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request(
            "update", "auth/approle/role/web", role_id="id", bind_secret_id=False, token_bound_cidrs="127.0.0.1"
        )
        logins = (("auth/ci/up/login/ann-b", {"password": "pw"}), ("auth/approle/login", {"role_id": "id"}))
        tokens = [(await node.request("update", path, "", **fields)).auth.client_token for path, fields in logins]
        await node.policy("parent", build_policy({"auth/token/create": "update"}))
        entity_id = node.core.components.tokens.lookup(tokens[0]).entity_id
        await node.request("update", f"identity/entity/id/{entity_id}", policies=["parent"])
        child = (await node.request("update", "auth/token/create", tokens[0])).auth.client_token
        for token in (*tokens, child, await node.token("app", display_name="job"), "root"):
            await node.expect_error("read", "secret/data/db", token)
        await wait_for_entries(node, tmp_path)
        owners = (await node.request("list", "sys/leases/owners")).data["key_info"].values()
        assert {one["caller"] for one in (await find(node, "secret/db"))["entries"]} == {one["name"] for one in owners}


async def test_remaining_bytes_decreases_to_zero_across_pages(node):
    pages = [await find(node, "a*", limit=1)]
    while pages[-1]["next"]:
        pages.append(await find(node, "a*", limit=1, after=pages[-1]["next"]))
    remaining = [page["remaining_bytes"] for page in pages]
    assert (len(remaining) > 2, remaining[-1], remaining) == (True, 0, sorted(set(remaining), reverse=True))


async def test_search_and_offboarding_report_read_rotated_files_and_report_a_deleted_one(node, tmp_path):
    entity_id = (await node.request("update", "identity/entity", name="ann")).data["id"]
    rotated = (tmp_path / "audit.log").rename(tmp_path / "audit.log.1")
    (tmp_path / "audit.log").touch()
    await wait_for_entries(node, tmp_path)
    data = await find(node, "secret/db")
    assert (list_paths(data), data["uncovered"]) == (["secret/data/db"], [])
    assert (await node.request("read", f"sys/offboard/{entity_id}")).data["uncovered"] == []
    rotated.unlink()
    [period] = (await find(node, "secret/db"))["uncovered"]
    assert (await node.request("read", f"sys/offboard/{entity_id}")).data["uncovered"] == [period]


def test_period_of_a_failed_node_is_uncovered():
    query = search.SearchQuery("file/", ("*",), 1, 0, 1)
    [(_, period)] = list_node_periods(query, {"n1": search.SearchResult(error="sealed")})
    assert period.reason == "sealed"


async def test_denied_kv_subpath_of_a_secret_is_reported_in_a_warning(node):
    token = await create_token(node, AUDITOR | {"secret/destroy/*": "deny"})
    response = await node.request("update", "sys/audit-find", token, path="secret/db")
    assert list_paths(response.data) == ["secret/data/db"]
    assert response.warnings == ['secret/destroy/db was not searched, because the token has "deny" on it.']


async def test_result_of_a_peer_is_included(node, monkeypatch):
    class FakePeer:
        async def send(self, _header, payload, _timeout):
            return await audit_find.handle_peer_request(node.core, payload)

    monkeypatch.setattr(type(node.core.cluster), "list_peers", lambda _: {"peer": FakePeer()})
    errors = {one["node_id"]: one["error"] for one in (await find(node, "secret/db"))["nodes"]}
    assert errors["peer"] == ""


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("sys/audit-find", {"path": "secret/db"}),
        ("sys/search", {}),
        ("sys/explain", {"path": "secret/data/db"}),
        ("sys/who", {"path": "secret/data/none"}),
        ("sys/policies/try", {"proposed_policies": {"app": ""}}),
        ("sys/move", {"from": "secret/db", "to": "secret/other", "dry_run": True}),
    ],
)
async def test_null_field_in_a_request_to_a_sys_tool_endpoint_counts_as_omitted(node, path, body):
    declaration, _ = node.core.components.router.find(path).match(path.removeprefix("sys/"), Operation.UPDATE)
    expected = (await node.request("update", path, "root", body)).data
    assert (await node.request("update", path, "root", dict.fromkeys(declaration.fields) | body)).data == expected


@pytest.mark.parametrize("retained_count", [0, 2])
async def test_missing_end_of_the_log_is_uncovered_while_the_current_file_is_empty(node, tmp_path, retained_count):
    await node.core.audit_manager.deliveries[0].wait_until_delivered()
    query = search.SearchQuery(node.core.audit_manager.deliveries[0].path, ("none",), 0, 0, 1)
    rotated = (tmp_path / "audit.log").rename(tmp_path / "audit.log.1")
    (tmp_path / "audit.log").touch()
    assert (await audit_find._search_locally(node.core, query)).uncovered == ()  # as a peer, which logs no request
    rotated.write_bytes(b"".join(rotated.read_bytes().splitlines(keepends=True)[:retained_count]))
    [period] = (await audit_find._search_locally(node.core, query)).uncovered
    assert (bool(period.start), period.end) == (bool(retained_count), None)


async def test_log_of_a_former_member_is_uncovered_until_its_last_anchor(node):
    entity_id = (await node.request("update", "identity/entity", name="ann")).data["id"]
    await node.core.audit_manager.prepare_for_seal()  # anchors this node's chain
    await node.core.audit_manager.deliveries[0].wait_until_delivered()
    await node.core.audit_manager.anchors.store_links("removed", [ReportedLink("cd" * 8, "file/", 1, "0" * 64)])
    assert len(node.core.audit_manager.anchors.list_chains()) == 2
    [period] = (await find(node, "secret/db"))["uncovered"]
    assert period["node_id"] == "removed"
    assert (await node.request("read", f"sys/offboard/{entity_id}")).data["uncovered"] == [period]
    assert (await find(node, "secret/db", **{"from": format_time(node.time + 11)}))["uncovered"] == []
