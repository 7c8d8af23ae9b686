"""A write with `If-Match` or `If-None-Match` changes a record only if that is still as its caller has read it."""

import asyncio
from contextvars import Context

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.usage import rule

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, PreconditionFailed

RECORDS = {
    "identity/group/name/web": "policies",
    "identity/entity/name/web": "policies",
    "auth/token/roles/web": "allowed_policies",
    "auth/approle/role/Web": "token_policies",
    "auth/ldap/groups/Web": "policies",
    "auth/okta/groups/Web": "policies",
    "auth/okta/users/Web": "policies",
    "auth/radius/users/Web": "policies",
}
ROLE = "auth/token/roles/web"
GROUP = "identity/group/name/web"
ONLY_CREATE = {"If-None-Match": "*"}


async def read_tag(node, path):
    return {"If-Match": (await node.request("read", path)).headers["ETag"]}


@pytest.fixture(params=[*RECORDS, f"shop/{GROUP}", f"shop/{ROLE}"])
async def record(request, node):
    """Return the path of a record that does not exist yet, and its field with policies."""
    prefix = "shop/" if request.param.startswith("shop/") else ""
    path = request.param.removeprefix(prefix)
    if prefix:
        await create_namespaces(node, "shop")
    if path.startswith("auth/") and (kind := path.split("/")[1]) != "token":
        await node.request("update", f"{prefix}sys/auth/{kind}", type=kind)
    return request.param, RECORDS[path]


async def test_only_the_first_of_two_simultaneous_writes_is_stored(node, record):
    path, field = record
    for is_new in (True, False):
        headers = ONLY_CREATE if is_new else await read_tag(node, path)
        writes = (node.request("update", path, headers=headers, **{field: [name]}) for name in ("first", "second"))
        first, second = await asyncio.gather(*writes, return_exceptions=True)
        assert not isinstance(first, Exception)
        assert isinstance(second, PreconditionFailed)
        assert list((await node.request("read", path)).data[field]) == ["first"]


async def test_stale_tag_neither_writes_nor_deletes_nor_creates_again(node, record):
    path, field = record
    await node.request("update", path, **{field: ["same"]})
    stale = await read_tag(node, path)
    await node.request("update", path, headers=stale, **{field: ["same"]})
    for operation in ("update", "delete"):
        assert "has changed" in str(await node.expect_error(operation, path, headers=stale, **{field: ["stale"]}))
    assert list((await node.request("read", path)).data[field]) == ["same"]
    current = await read_tag(node, path)
    await node.request("delete", path, headers=current)
    for headers in (current, {"If-Match": "*"}):
        assert "does not exist" in str(await node.expect_error("update", path, headers=headers, **{field: ["back"]}))
    assert isinstance(await node.expect_error("read", path), NotFound)


@pytest.mark.parametrize("template", ["{}", 'W/"{}"', '"{}-gzip"', '"other", "{}"', "*"])
async def test_tag_matches_as_proxies_and_shells_pass_it_on(node, template):
    await node.request("update", ROLE)
    version = (await read_tag(node, ROLE))["If-Match"].strip('"')
    await node.request("update", ROLE, headers={"If-Match": template.format(version)}, orphan=True)
    assert (await node.request("read", ROLE)).data["orphan"]


@pytest.mark.parametrize("tag", ["", '""', '"other"'])
async def test_empty_or_foreign_tag_does_not_match(node, tag):
    await node.request("update", ROLE)
    assert isinstance(await node.expect_error("update", ROLE, headers={"If-Match": tag}), PreconditionFailed)


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_identity_has_one_tag_on_all_its_paths(node, kind):
    record_id = (await node.request("update", f"identity/{kind}", name="web")).data["id"]
    other_id = (await node.request("update", f"identity/{kind}", name="other")).data["id"]
    by_id, by_name = f"identity/{kind}/id/{record_id}", f"identity/{kind}/name/web"
    writes = [(by_id, {}), (by_name, {"id": other_id}), (f"identity/{kind}", {"id": record_id, "name": "web"})]
    for path, fields in [*writes, (f"identity/{kind}", {"name": "WEB"})]:
        headers = await read_tag(node, by_id)
        assert headers == await read_tag(node, by_name)
        await node.request("update", path, headers=headers, **fields)
        assert isinstance(await node.expect_error("update", path, headers=headers, **fields), PreconditionFailed)


@pytest.mark.parametrize(("kind", "field"), [("entity", "member_entity_ids"), ("group", "member_group_ids")])
@pytest.mark.parametrize("is_in_flight", [False, True])
async def test_group_changes_with_a_member_that_is_deleted(node, kind, field, is_in_flight):
    member = (await node.request("update", f"identity/{kind}", name="member")).data["id"]
    await node.request("update", GROUP, **{field: [member]})
    headers = await read_tag(node, GROUP)
    deletion = asyncio.ensure_future(node.request("delete", f"identity/{kind}/id/{member}"))
    await (asyncio.sleep(0) if is_in_flight else deletion)
    assert isinstance(await node.expect_error("update", GROUP, headers=headers, policies=["p"]), PreconditionFailed)
    await deletion


async def test_write_of_several_transactions_does_not_fail_on_its_own_changes(node, monkeypatch):
    monkeypatch.setattr("strongroom_node.engines.identity.group._MEMBERSHIP_BATCH_SIZE", 1)
    members = [(await node.request("update", "identity/entity")).data["id"] for _ in range(6)]
    await node.request("update", GROUP, member_entity_ids=members[:3])
    await node.request(
        "update", GROUP, headers=await read_tag(node, GROUP), member_entity_ids=members[3:], policies=["new"]
    )
    assert (await node.request("read", GROUP)).data["member_entity_ids"] == sorted(members[3:])


async def test_change_while_the_handler_awaits_is_detected(node, monkeypatch):
    path = "auth/userpass/users/ann"
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", path, password="first password", token_policies=["kept"])
    headers = await read_tag(node, path)

    async def change_policies(_engine, _request):
        write = node.request("update", f"{path}/policies", token_policies=["deny"])
        await asyncio.create_task(write, context=Context())  # as another client's request

    monkeypatch.setattr("strongroom_node.auth.userpass.users._resolve_password_hash", change_policies)
    stale = await node.expect_error("update", path, headers=headers, token_policies=["kept"])
    assert isinstance(stale, PreconditionFailed)
    assert (await node.request("read", path)).data["token_policies"] == ["deny"]


async def test_transit_key_is_configured_onto_the_tag_of_its_read(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/a")
    headers = await read_tag(node, "transit/keys/a")
    await node.request("update", "transit/keys/a/config", headers=headers, deletion_allowed=True)
    assert isinstance(await node.expect_error("update", "transit/keys/a/config", headers=headers), PreconditionFailed)


async def test_tag_covers_hidden_fields_and_does_not_confirm_a_guess(node):
    await node.request("update", "sys/auth/ldap", type="ldap")
    tags = set()
    for password in ("secret", "guess", "secret"):
        await node.request("update", "auth/ldap/config", url="ldap://127.0.0.1:1", binddn="cn=a", bindpass=password)
        tags.add((await read_tag(node, "auth/ldap/config"))["If-Match"])
    assert len(tags) == 3


async def test_permission_is_checked_before_the_precondition(node):
    await node.request("update", ROLE)
    await node.policy("reader", rule(ROLE, "read"))
    token = await node.token("reader")
    for headers in ({"If-Match": '"stale"'}, ONLY_CREATE):
        assert isinstance(await node.expect_error("update", ROLE, token, headers=headers), PermissionDenied)


@pytest.mark.parametrize("headers", [{"If-Match": '"tag"'}, ONLY_CREATE])
async def test_path_without_tags_rejects_a_precondition(node, headers):
    error = await node.expect_error("update", "secret/data/db", headers=headers, data={"a": "b"})
    assert isinstance(error, BadRequest)
    assert "cannot check" in str(error)
    assert isinstance(await node.expect_error("read", "secret/data/db", headers=headers), NotFound)
    await node.request("update", "secret/data/db", headers={"If-Match": "*"}, data={"a": "b"})


async def test_login_ignores_the_precondition_of_an_inline_authentication(node):
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="her password")
    login = await node.request("update", "auth/userpass/login/ann", "", headers=ONLY_CREATE, password="her password")
    assert login.auth.client_token
