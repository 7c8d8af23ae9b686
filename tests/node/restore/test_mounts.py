"""Mounts, namespaces and policies through a restore: their paths, their usage, and the report."""

import re
from contextlib import nullcontext
from pathlib import Path

import pytest
from support.harness.clusters.restores import SNAPSHOT
from support.harness.polling import wait_until
from support.harness.raft_node import Body

from strongroom_node import restore
from strongroom_node.external_keys import records as external_keys
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.response import WARNING_HEADER

pytestmark = pytest.mark.integration

READ_ALL = 'path "kv/*" { capabilities = ["read"] }'
DENY = 'path "kv/payroll" { capabilities = ["deny"] }'


async def create_kv(node, path: str, value: str) -> None:
    await node.write(f"sys/mounts/{path}", type="kv")
    await node.write(f"{path}/a", value=value)


async def move_mount(node, source: str, target: str) -> None:
    runtime = node.core.namespaces.open(node.core.namespaces.store.resolve("", node.prefix)[0].namespace.id)
    await runtime.mount_manager.move(runtime.components.mounts.get(source), target, "id")


async def delete_namespace(node, name: str, *, is_erased=False) -> None:
    await node.delete(f"sys/namespaces/{name}")
    store = node.core.namespaces.store
    await wait_until(lambda: all(store.get(each).name != name for each in store.records_view.list_page()))
    if is_erased:
        await node.delete(f"sys/trash/namespaces/{name}")


async def test_secrets_return_while_later_mounts_and_namespaces_stay(node):
    await node.write("sys/mounts/kv", type="kv-v2")
    await node.write("kv/data/a", data={"k": "v"})
    archive = await node.save()
    await node.write("kv/destroy/a", versions=[1])
    await node.write("kv/data/later", data={"k": "v"})
    await create_kv(node, "cards", "later")
    await node.write("sys/namespaces/child")
    await node.write("child/sys/namespaces/grandchild")
    await node.write("child/grandchild/cubbyhole/a", value="later")
    expected = {"kept": ["cards/", "child/"]}
    assert await node.preview(archive) == expected
    assert await node.read("kv/data/later")
    await node.restore(archive)
    assert await node.read_report() == expected
    assert ((await node.read("kv/data/a"))["data"], await node.succeeds("read", "kv/data/later")) == ({"k": "v"}, False)
    assert [await node.read(path) for path in ("cards/a", "child/grandchild/cubbyhole/a")] == [{"value": "later"}] * 2
    assert await node.verify() == "match"


@pytest.mark.parametrize("change", ["disabled", "moved"])
async def test_kv_mount_returns_to_its_path_and_displaces_a_later_one(node, change):
    await create_kv(node, "kv", "saved")
    archive = await node.save()
    if change == "moved":
        await move_mount(node, "kv/", "moved/")
    else:
        await node.delete("sys/mounts/kv")
    await create_kv(node, "kv", "later")
    await node.restore(archive)
    assert await node.read_report() == {"kept": ["kv-later/"], "renamed": ["kv/ -> kv-later/"]}
    assert [(await node.read(f"{path}/a"))["value"] for path in ("kv", "kv-later")] == ["saved", "later"]
    assert not (await node.read("sys/trash/mounts"))["mounts"]


async def test_later_auth_method_keeps_its_path_and_its_tokens(node):
    async def add_user(name: str) -> str:
        await node.write("sys/auth/userpass", type="userpass")
        await node.write(f"auth/userpass/users/{name}", password="x")
        return (await node.write(f"auth/userpass/login/{name}", password="x")).auth.client_token

    former = await add_user("ann")
    archive = await node.save()
    await node.delete("sys/auth/userpass")
    current = await add_user("bob")
    await node.restore(archive)
    assert (await node.read_report())["renamed"] == ["auth/userpass/ -> auth/userpass-restored/"]
    assert await node.succeeds("update", "auth/userpass-restored/login/ann", password="x")
    assert [await node.succeeds("update", "auth/token/renew-self", token=each) for each in (former, current)] == [
        False,
        True,
    ]


async def test_namespace_and_mount_return_beside_their_later_namesakes(node):
    await node.write("sys/namespaces/shop")
    await node.write("shop/sys/namespaces/child")
    await node.write("shop/child/sys/mounts/kv", type="kv")
    await node.write("shop/child/kv/a", value="saved")
    await create_kv(node, "cards", "saved")
    archive = await node.save()
    node.prefix += "shop/"
    await delete_namespace(node, "child")
    node.prefix = node.prefix.removesuffix("shop/")
    await delete_namespace(node, "shop")
    await node.delete("sys/mounts/cards")
    for name in ("shop", "cards"):
        await node.write(f"sys/namespaces/{name}")
    await node.restore(archive)
    renamed = ["cards/ -> cards-restored/", "shop/ -> shop-restored/"]
    assert await node.read_report() == {"kept": ["cards/", "shop/"], "renamed": renamed}
    assert [(await node.read(f"{path}/a"))["value"] for path in ("shop-restored/child/kv", "cards-restored")] == [
        "saved"
    ] * 2
    assert (await node.read("shop-restored/sys/namespaces/child"))["path"] == f"{node.prefix}shop-restored/child/"


async def test_mount_of_an_undeclared_engine_is_restored_only_once_it_is_disabled(node):
    await node.write("sys/mounts/accounts", type="accounts", description="saved")
    archive = await node.save()
    await node.write("sys/mounts/accounts/tune", description="later")
    for outcome, description in (("unchanged", "later"), ("returned_with_credentials", "saved")):
        await node.restore(archive)
        assert await node.read_report() == {outcome: ["accounts/"]}
        assert (await node.read("sys/mounts"))["accounts/"]["description"] == description
        await node.delete("sys/mounts/accounts")


@pytest.mark.parametrize("holder", ["token", "later group", "saved group", "parent group"])
async def test_later_token_keeps_its_denials(node, holder):
    await create_kv(node, "kv", "v")
    await node.write("kv/payroll", value="v")
    await node.write("sys/policies/acl/read", policy=READ_ALL)
    await node.write("sys/auth/userpass", type="userpass")
    await node.write("identity/group", name="saved group", policies=["deny"])
    archive = await node.save()
    await node.write("sys/policies/acl/deny", policy=DENY)
    await node.write("auth/userpass/users/ann", password="x", token_policies=["read", *["deny"] * (holder == "token")])
    login = (await node.write("auth/userpass/login/ann", password="x")).auth
    if holder == "parent group":
        child_id = (await node.write("identity/group", name="child", member_entity_ids=[login.entity_id])).data["id"]
        await node.write("identity/group/name/saved group", member_group_ids=[child_id])
    elif holder != "token":
        await node.write(f"identity/group/name/{holder}", policies=["deny"], member_entity_ids=[login.entity_id])
    await node.restore(archive)
    assert "sys/policies/acl/deny" in (await node.read_report())["kept"]
    assert [await node.succeeds("read", f"kv/{name}", token=login.client_token) for name in ("a", "payroll")] == [
        True,
        False,
    ]


async def test_later_policy_keeps_its_expiry_and_a_later_token_role_stays(node):
    archive = await node.save()
    await node.write("sys/policies/acl/brief", policy=READ_ALL, ttl=60)
    await node.write("sys/policies/password/pin", policy='length = 8\nrule "charset" { charset = "0123456789" }')
    await node.write("auth/token/roles/r", period=600)
    token = (await node.write("auth/token/create/r", policies=["default"])).auth.client_token
    await node.restore(archive)
    assert await node.read_report() == {
        "kept": ["auth/token/roles/r", "sys/policies/acl/brief", "sys/policies/password/pin"]
    }
    await node.write("auth/token/renew-self", token=token)
    node.clock.advance(61)
    assert "brief" not in (await node.request("list", node.prefix + "sys/policies/acl")).data["keys"]


async def test_deleted_external_key_is_reported_when_it_returns(node):
    namespace_id = (await node.request("read", "sys/namespaces/team")).data["id"] if node.prefix else ROOT_ID
    view = node.core.namespaces.store.create_scope(namespace_id).view(external_keys.PREFIX)
    config = external_keys.ProviderConfig(plugin="pkcs11", values={})
    with view.transaction() as tx:  # the API would contact the HSM
        external_keys.CONFIGS.put(tx, "hsm", None, config)
        external_keys.KEYS.put(tx, "hsm/ca", None, external_keys.KeyMapping(values={}))
    await tx.commit()
    archive = await node.save()
    path = "sys/external-keys/configs/hsm"
    await node.delete(path)
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": [path, f"{path}/keys/ca"]}


async def test_usage_after_a_restore_equals_that_of_ordinary_writes(node):
    async def delete_everything() -> None:
        for name in ("kept", "trashed", "erased", "later"):
            await delete_namespace(node, name, is_erased=True)

    def read_usage():
        return node.core.namespaces.ledger.get(
            node.core.namespaces.store.resolve("", node.prefix)[0].namespace.id
        ).usage

    await node.write("sys/namespaces/top")
    node.prefix += "top/"
    empty = read_usage()
    for name in ("kept", "trashed", "erased", "gone"):
        await node.write(f"sys/namespaces/{name}")
        await node.write(f"{name}/sys/mounts/kv", type="kv")
        await node.write(f"{name}/kv/a", value="saved")
    await delete_namespace(node, "gone")
    archive = await node.save()
    await node.write("kept/kv/b", value="later" * 100)
    await node.write("kept/auth/token/create", policies=["default"], ttl=600)
    await node.write("sys/namespaces/later")
    await delete_namespace(node, "trashed")
    await delete_namespace(node, "erased", is_erased=True)
    await node.restore(archive)
    usage = read_usage()
    assert (usage.leases, usage.mounts, usage.namespaces) == (1, 3, 4)
    await delete_everything()
    await node.delete("sys/trash/namespaces/gone")
    assert read_usage() == empty


async def test_lease_of_a_namespace_expires_after_a_restore(root_node, accounts):
    await root_node.write("sys/namespaces/team")
    await root_node.write("team/sys/mounts/accounts", type="accounts")
    archive = await root_node.save()
    await root_node.read("team/accounts/creds")
    await root_node.core.duties.stop()
    root_node.clock.advance(601)
    await root_node.restore(archive)
    await wait_until(lambda: not accounts.existing)


async def test_header_summarizes_the_report_that_the_log_and_the_audit_record_have_whole(root_node, capsys):
    archive = await root_node.save()
    names = [f"{'é' * 30}{number:02}" for number in range(60)]
    for name in names:
        await root_node.write(f"sys/policies/acl/{name}", policy=READ_ALL)
    await create_kv(root_node, "zebra", "v")
    response = await root_node.request("update", SNAPSHOT, upload=Body(archive))
    header = response.headers[WARNING_HEADER]
    assert (response.raw.status, header.startswith("A restore logs nobody out"), len(header) < 1000) == (
        204,
        True,
        True,
    )
    assert re.search(r"kept: +zebra/, sys/policies/acl/\S+, 59 more in sys/storage/raft/snapshot-report", header)
    for text in ("".join(response.warnings), capsys.readouterr().out, str(await root_node.read_report())):
        assert [name for name in names if name not in text] == []
    await root_node.restore(archive, exact=True)
    assert not await root_node.succeeds("read", f"{SNAPSHOT}-report")


def test_restore_imports_no_engine():
    sources = [path.read_text() for path in Path(restore.__file__).parent.glob("*.py")]
    assert sources
    assert not any(re.search(r"strongroom_node\.(engines|auth)\b|\.type\b ==", source) for source in sources)


@pytest.mark.parametrize(("capability", "is_granted"), [("read", True), ("deny", False)])
async def test_wildcard_grants_the_report_only_with_the_snapshot(root_node, capability, is_granted):
    node = root_node
    await node.restore(await node.save())
    policy = f'path "sys/*" {{ capabilities = ["read"] }}\npath "{SNAPSHOT}" {{ capabilities = ["{capability}"] }}'
    await node.write("sys/policies/acl/auditor", policy=policy)
    token = await node.create_token(policies=["auditor"])
    assert await node.succeeds("read", f"{SNAPSHOT}-report", token=token) == is_granted


@pytest.mark.parametrize("mount_type", ["kv", "transit"])
@pytest.mark.parametrize(("grant", "is_rejected"), [("*", True), ("{}shop/*", False)])
@pytest.mark.parametrize("is_in_root", [False, True])
async def test_rename_that_escapes_a_restriction_is_rejected(node, mount_type, grant, is_rejected, is_in_root):
    prefix = node.prefix if is_in_root else ""
    rules = {grant.format(prefix): "read", f"{prefix}shop/keys/*": "deny"}
    text = "\n".join(f'path "{path}" {{ capabilities = ["{name}"] }}' for path, name in rules.items())
    await node.request("update", f"{node.prefix.removeprefix(prefix)}sys/policies/acl/staff", policy=text)
    await node.write("sys/mounts/shop", type=mount_type)
    archive = await node.save()
    await node.delete("sys/mounts/shop")
    await node.write("sys/mounts/shop", type=mount_type)
    if is_rejected:
        with pytest.raises(BadRequest, match=r"staff.* would grant"):
            await node.restore(archive)
        await node.delete("sys/mounts/shop")
    await node.restore(archive)


@pytest.mark.parametrize(
    ("path", "denied_path", "granted_path", "is_rejected"),
    [
        ("shop", "shop/keys/*", "*", True),
        ("shop", "shop*", "*", False),
        ("shop", "+/keys/*", "*", False),
        ("shop", "shop/*", "+/keys/a", True),
        ("shop", "shop/keys/*", "+/public/*", False),
        ("team/shop", "team/*", "*", True),
        ("team/shop", "team/+/hr/*", "+/shop/*", True),
        ("team/shop", "team/+/hr*", "*", True),
        ("team/shop", "team/cards/*", "*", False),
    ],
)
async def test_rename_that_escapes_another_policys_restriction_is_rejected(
    node, path, denied_path, granted_path, is_rejected
):
    await node.write("sys/policies/acl/reader", policy=f'path "{granted_path}" {{ capabilities = ["read"] }}')
    await node.write("sys/policies/acl/block", policy=f'path "{denied_path}" {{ capabilities = ["deny"] }}')
    await node.write(f"sys/mounts/{path}", type="kv")
    archive = await node.save()
    await node.delete(f"sys/mounts/{path}")
    await node.write(f"sys/mounts/{path}", type="kv")
    with pytest.raises(BadRequest, match=r"reader.* would grant .*block") if is_rejected else nullcontext():
        await node.restore(archive)


@pytest.mark.parametrize(("denied_path", "is_rejected"), [("hr/*", True), ("+/export/*", False)])
async def test_later_move_that_escapes_a_restored_restriction_is_rejected(node, denied_path, is_rejected):
    await node.write("sys/policies/acl/reader", policy='path "*" { capabilities = ["read"] }')
    await node.write("sys/policies/acl/block", policy=f'path "{denied_path}" {{ capabilities = ["deny"] }}')
    await node.write("sys/mounts/hr", type="transit")
    archive = await node.save()
    await node.write("sys/policies/acl/block", policy='path "people/*" { capabilities = ["deny"] }')
    await move_mount(node, "hr/", "people/")
    if is_rejected:
        with pytest.raises(BadRequest, match=r"hr/ would be at .*people/.*move it back"):
            await node.restore(archive)
        await move_mount(node, "people/", "hr/")
    await node.restore(archive)
