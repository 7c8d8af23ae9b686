"""After a recovery to an earlier time, credentials are as they were last, and later changes are listed."""

from functools import partial

import pytest
from cryptography import x509
from support.harness.namespaces import Accounts, create_namespaces, create_token
from support.harness.polling import wait_until
from support.takeover.recovery import SECRET

from strongroom_node.engines.aws.static_roles import STATIC_ROLES, StaticIAMRole
from strongroom_node.namespaces.deletion import advance_deletion
from strongroom_node.sdk.errors import PermissionDenied

pytestmark = pytest.mark.integration

ONLY_REVOCATIONS = "-only-revocations"
in_both_modes = pytest.mark.parametrize("flags", [(), (ONLY_REVOCATIONS,)], ids=["credentials", "revocations"])


@in_both_modes
@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_token_and_certificate_revoked_later_never_work_on_hold(rig, prefix, flags):
    async with rig.run_source() as old:
        await create_namespaces(old, "team")
        write = partial(old.request, "update")
        await write(prefix + "sys/mounts/pki", type="pki")
        await write(prefix + "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
        await write(prefix + "pki/config/crl", auto_rebuild=True)
        await write(prefix + "pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
        serial, _ = [(await write(prefix + "pki/issue/r", common_name="a")).data["serial_number"] for _ in range(2)]
        revoked, valid = [await create_token(old, prefix) for _ in range(2)]
        child = (await write(prefix + "auth/token/create", token=revoked)).auth.client_token
        index = await old.put("a")
        await write(prefix + "auth/token/revoke", body={"token": revoked})
        await write(prefix + "pki/revoke", serial_number=serial)
        await old.request("delete", prefix + "sys/mounts/pki")  # the mistake, which also deletes the revocation
        await old.archive()
    report = await rig.recover(f"-to-index={index}", *flags)
    assert report["revoked"] == {"tokens": 2, "certificates": 1, "later_leases": 0}
    assert {"path": prefix + "sys/mounts/pki", "operation": "deleted"} in report["later_changes"]
    async with rig.run_recovered(old) as new:
        for token in (revoked, child):
            assert isinstance(await new.expect_error("read", prefix + "sys/mounts", token=token), PermissionDenied)
        crl = (await new.request("read", prefix + "pki/cert/crl", token=valid)).data["certificate"]
        assert [entry.serial_number for entry in x509.load_pem_x509_crl(crl.encode())] == [
            int(serial.replace(":", ""), 16)
        ]
        assert await new.request("read", prefix + "sys/mounts", token=valid)


@in_both_modes
async def test_certificate_revoked_after_an_undo_stays_revoked(rig, flags):
    async with rig.run_source() as old:
        await old.request("update", "sys/mounts/pki", type="pki")
        await old.request("update", "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
        await old.request("update", "pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
        serial = (await old.request("update", "pki/issue/r", common_name="a")).data["serial_number"]
        await old.request("delete", "sys/mounts/pki")
        index = await old.put("a")
        await old.request("update", "sys/trash/mounts/pki")
        await old.request("update", "pki/revoke", serial_number=serial)
        await old.archive()
    await rig.recover(f"-to-index={index}", *flags)
    async with rig.run_recovered(old) as new:
        if flags:  # otherwise the mount has stayed
            await new.request("update", "sys/trash/mounts/pki")
        assert (await new.request("read", f"pki/cert/{serial}")).data["revocation_time"]


async def test_later_token_mount_and_lease_stay_until_they_are_revoked(rig):
    async with rig.run_source() as old:
        accounts = Accounts().install(old.node)
        index = await old.put("a")
        await old.request("update", "sys/mounts/newer", type="accounts")
        token = await create_token(old, "")
        lease_id = (await old.request("read", "newer/creds", token=token)).secret.lease_id
        await old.archive()
    report = await rig.recover(f"-to-index={index}")
    assert (report["revoked"]["later_leases"], report["unrevoked_leases"]) == (0, [])
    assert "newer/" in report["credentials"]["kept"]
    async with rig.run_recovered(old, before_start=accounts.install) as new:
        await new.request("update", "sys/takeover/activate")
        assert (await new.request("update", "sys/leases/lookup", lease_id=lease_id)).data["ttl"] > 0
        assert accounts.existing == {lease_id}
        await new.request("update", "auth/token/revoke-self", token=token)
        await wait_until(lambda: not accounts.existing)


async def test_only_revocations_revokes_a_later_lease_at_activation_and_lists_one_without_a_mount(rig):
    async with rig.run_source() as old:
        accounts = Accounts().install(old.node)
        await old.request("update", "sys/mounts/accounts", type="accounts")
        earlier = (await old.request("read", "accounts/creds")).secret.lease_id
        index = await old.put("a")
        await old.request("update", "sys/mounts/newer", type="accounts")
        later, stranded = [
            (await old.request("read", f"{path}/creds")).secret.lease_id for path in ("accounts", "newer")
        ]
        await old.archive()
    report = await rig.recover(f"-to-index={index}", ONLY_REVOCATIONS)
    assert (report["revoked"]["later_leases"], [lease["path"] for lease in report["unrevoked_leases"]]) == (
        1,
        [stranded],
    )
    assert "not installed on this host" in report["warnings"][0]  # which does not stop a recovery
    async with rig.run_recovered(old, before_start=accounts.install) as new:
        await wait_until(lambda: new.core.components.leases.get_stored(later).is_revocation_postponed)
        assert accounts.existing == {earlier, later, stranded}
        await new.request("update", "sys/takeover/activate")
        await wait_until(lambda: accounts.existing == {earlier, stranded})


async def store_static_role(node, username: str) -> None:
    view = node.store.barrier.view(node.core.components.mounts.get("aws/").storage_prefix)
    with view.transaction() as tx:
        STATIC_ROLES.put(
            tx, "replaced", None, StaticIAMRole(username=username, rotation_period=60, secret_key=username)
        )
    await tx.commit()


async def test_user_and_secret_id_that_were_deleted_later_never_work_on_hold(rig):
    async with rig.run_source() as old:
        write = partial(old.request, "update")
        for kind in ("approle", "userpass"):
            await write(f"sys/auth/{kind}", type=kind)
        await write("auth/userpass/users/ann", password=SECRET)
        await write("auth/approle/role/app", role_id="app")
        destroyed, kept = [(await write("auth/approle/role/app/secret-id")).data["secret_id"] for _ in range(2)]
        index = await old.put("a")
        await old.request("delete", "auth/userpass/users/ann")
        await write("auth/approle/role/app/secret-id/destroy", secret_id=destroyed)
        await old.archive()
    await rig.recover(f"-to-index={index}")
    async with rig.run_recovered(old) as new:
        assert await new.expect_error("update", "auth/userpass/login/ann", password=SECRET)
        assert await new.expect_error("update", "auth/approle/login", role_id="app", secret_id=destroyed)
        assert await new.request("update", "auth/approle/login", role_id="app", secret_id=kept)


async def test_only_revocations_undoes_a_deletion_and_a_rotation_but_revives_no_token(rig):
    async with rig.run_source() as old:
        write = partial(old.request, "update")
        await write("sys/auth/userpass", type="userpass")
        await write("auth/userpass/users/ann", password=SECRET)
        await write("sys/mounts/transit", type="transit")
        await write("transit/keys/k")
        token = await create_token(old, "")
        index = await old.put("a")
        await old.request("delete", "auth/userpass/users/ann")
        await write("transit/keys/k/rotate")
        await write("transit/keys/created")
        await write("auth/token/revoke-self", token=token)
        await old.archive()
    _, out, _ = await rig.command(f"-to-index={index}", ONLY_REVOCATIONS)
    assert "\nRevoked:   1 token and 0 certificates again; 0 later leases at activation\n\n" in out
    assert "\n  transit/keys/created (versions: all)\n  transit/keys/k (versions: 2)\n" in out
    assert (await rig.recover(f"-to-index={index}", ONLY_REVOCATIONS))["credentials"] is None
    async with rig.run_recovered(old) as new:
        assert await new.request("update", "auth/userpass/login/ann", password=SECRET)
        assert await new.expect_error("read", "auth/token/lookup-self", token=token)


async def test_later_keys_and_rotations_are_kept_and_reported_unless_a_policy_denies_them(rig):
    async with rig.run_source() as old:
        write = partial(old.request, "update")
        for path, kind in (("transit", "transit"), ("aws", "aws"), ("aws2", "aws"), ("kv", "kv-v2")):
            await write(f"sys/mounts/{path}", type=kind)
        for path in ("transit/keys/rotated", "transit/keys/tuned"):
            await write(path)
        for path in ("aws", "aws2"):
            await write(f"{path}/config/root", access_key="AKIA1", secret_key=SECRET)
        rules = 'path "*" { capabilities = ["read"] }\npath "kv/*" { capabilities = ["deny"] }'
        rules += '\npath "transit/keys/created" { capabilities = ["deny"] }'
        reader = await create_token(old, "", rules)
        await store_static_role(old, "first")
        index = await old.put("a")
        for path in ("transit/keys/rotated/rotate", "transit/keys/rotated/rotate", "transit/keys/created"):
            await write(path)
        await write("transit/keys/tuned/config", deletion_allowed=True)
        await write("aws/config/root", access_key="AKIA2", secret_key=SECRET + "2")
        await write("aws2/config/root", access_key="AKIA1", secret_key=SECRET, region="eu-west-1")
        await store_static_role(old, "second")
        await write("kv/data/board", data={"a": SECRET})
        await old.archive()
    code, out, _ = await rig.command(f"-to-index={index}")
    assert (code, "\n  kv/board (written)\n" in out, "at activation" in out) == (2, True, False)
    assert "\nCreated later, and kept (1):\n  transit/keys/created\n" in out
    report = await rig.recover(f"-to-index={index}")
    assert (report["rotated_credentials"], report["missing_keys"]) == ([], [])
    assert {"aws/config/root", "aws/static-roles/replaced"} <= set(report["credentials"]["changed"])
    async with rig.run_recovered(old) as new:
        assert (await new.request("read", "aws/config/root")).data["access_key"] == "AKIA2"
        assert (await new.request("read", "transit/keys/rotated")).data["latest_version"] == 3
        assert await new.request("read", "transit/keys/created")
        stored = (await new.request("read", "sys/takeover")).data
        assert (stored["credentials"], stored["later_changes"]) == (report["credentials"], report["later_changes"])
        visible = (await new.request("read", "sys/takeover", token=reader)).data
        assert visible["credentials"] == {**report["credentials"], "kept": []}
        assert visible["later_changes"] == [
            change for change in report["later_changes"] if not change["path"].startswith(("kv/", "transit/keys/cr"))
        ]


@pytest.mark.parametrize("is_rekeyed", [False, True])
async def test_later_rekey_is_repeated_for_the_key_that_signs_batch_tokens(rig, is_rekeyed):
    async with rig.run_source(is_shamir=True) as old:
        batch = (await old.request("update", "auth/token/create", type="batch", policies=["default"])).auth.client_token
        index = await old.put("a")
        if is_rekeyed:
            await old.rekey()
        await old.put("b")
        await old.archive()
    report = await rig.recover(f"-to-index={index}", seal="", keys=[old.share])
    assert any("batch tokens" in warning for warning in report["warnings"]) == is_rekeyed
    async with rig.run_recovered(old, share=old.share) as new:
        assert (new.core.components.tokens.lookup(batch) is None) == is_rekeyed


@in_both_modes
async def test_issuer_that_was_revoked_later_cannot_issue(rig, flags):
    async with rig.run_source() as old:
        write = partial(old.request, "update")
        await write("sys/mounts/pki", type="pki")
        await write("pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
        for name in ("leaked", "renamed"):
            await write("pki/root/generate/internal", common_name=name, issuer_name=name, key_type="ec", ttl="24h")
        index = await old.put("a")
        await write("pki/issuer/leaked/revoke")
        await write("pki/issuer/renamed", issuer_name="other", leaf_not_after_behavior="truncate")
        await old.request("delete", "sys/mounts/pki")
        await old.archive()
    await rig.recover(f"-to-index={index}", *flags)
    async with rig.run_recovered(old) as new:
        assert (await new.request("read", "pki/issuer/leaked")).data["revoked"]
        assert await new.expect_error("update", "pki/issuer/leaked/issue/r", common_name="a")
        assert await new.request("update", f"pki/issuer/{'renamed' if flags else 'other'}/issue/r", common_name="a")


async def finish_deletion(tree, namespace_id):
    while (record := tree.store.get(namespace_id)) is not None and record.tainted:
        await advance_deletion(tree, tree.open(namespace_id), record)


@pytest.mark.parametrize(
    ("deleted", "flags"),
    [
        ("sys/namespaces/team", ()),
        ("sys/namespaces/team", (ONLY_REVOCATIONS,)),
        ("team/identity/entity/name/ann", (ONLY_REVOCATIONS,)),  # otherwise the entity stays deleted
    ],
)
async def test_later_offboarding_is_repeated_although_its_subject_was_deleted_afterwards(rig, deleted, flags):
    async with rig.run_source() as old:
        await create_namespaces(old, "team")
        team_id = (await old.request("read", "sys/namespaces/team")).data["id"]
        entity_id = (await old.request("update", "team/identity/entity", name="ann")).data["id"]
        index = await old.put("a")
        await old.request("update", f"team/sys/offboard/{entity_id}")
        await old.request("delete", deleted)
        await finish_deletion(old.core.namespaces, team_id)
        await old.archive()
    await rig.recover(f"-to-index={index}", *flags)
    async with rig.run_recovered(old) as new:
        assert (await new.request("read", "team/identity/entity/name/ann")).data["disabled"]


async def read_crl_number(node, name):
    crl = x509.load_pem_x509_crl((await node.request("read", f"pki/cert/{name}")).data["certificate"].encode())
    return crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number


@pytest.mark.parametrize(("rotation", "is_deleted"), [("rotate", True), ("rotate-delta", False)])
async def test_crl_number_exceeds_every_number_that_was_published_later(rig, rotation, is_deleted):
    async with rig.run_source() as old:
        await old.request("update", "sys/mounts/pki", type="pki")
        await old.request("update", "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
        await old.request("update", "pki/config/crl", auto_rebuild=True, enable_delta=True)
        index = await old.put("a")
        for _ in range(4):
            await old.request("read", f"pki/crl/{rotation}")
        published = await read_crl_number(old, "delta-crl")
        if is_deleted:
            await old.request("delete", "sys/mounts/pki")
        await old.archive()
    await rig.recover(f"-to-index={index}")
    async with rig.run_recovered(old) as new:
        assert await read_crl_number(new, "crl") > published > 4


@pytest.mark.parametrize(
    ("path", "fields", "new_path"),
    [
        ("sys/mounts/shop", {"type": "kv"}, "shop-later/"),
        ("sys/mounts/shop", {"type": "transit"}, "shop-restored/"),
        ("sys/namespaces/shop", {}, "shop-restored/"),
    ],
)
async def test_rename_that_escapes_a_restriction_needs_consent(rig, path, fields, new_path):
    async with rig.run_source() as old:
        await old.request("update", path, **fields)
        await old.request("update", "sys/policies/acl/reader", policy='path "*" { capabilities = ["read"] }')
        unrestricted_index = await old.put("a")
        await old.request("update", "sys/policies/acl/block", policy='path "shop/*" { capabilities = ["deny"] }')
        index = await old.put("b")
        await old.request("delete", path)
        for namespace_id in old.core.namespaces.store.records_view.list_page():
            await finish_deletion(old.core.namespaces, namespace_id)
        await old.request("update", path, **fields)
        await old.archive()
    cause = f'shop/ would be at {new_path}, where the policy "reader" would grant what "block" restricts'
    for target in (index, unrestricted_index):  # a later policy stays, and so does its restriction
        code, _, error = await rig.command("-yes", f"-to-index={target}")
        assert (code, cause in error, "-allow-renames" in error) == (1, True, True)
    report = await rig.recover(f"-to-index={index}", "-allow-renames")
    assert report["credentials"]["renamed"] == [f"shop/ -> {new_path}"]
    assert [cause in warning for warning in report["warnings"]].count(True) == 1
    async with rig.run_recovered(old) as new:  # the remedy works on hold
        token = (await new.request("update", "auth/token/create", policies=["reader", "block"])).auth.client_token
        denial = f'path "{new_path}*" {{ capabilities = ["deny"] }}'
        await new.request("update", "sys/policies/acl/block", policy=denial)
        assert isinstance(await new.expect_error("read", f"{new_path}keys/a", token=token), PermissionDenied)


async def test_rename_within_a_restriction_needs_no_consent(rig):
    async with rig.run_source() as old:
        await old.request("update", "sys/mounts/shop", type="kv")
        await old.request("update", "sys/policies/acl/reader", policy='path "*" { capabilities = ["read"] }')
        await old.request("update", "sys/policies/acl/block", policy='path "shop*" { capabilities = ["deny"] }')
        index = await old.put("a")
        await old.request("delete", "sys/mounts/shop")
        await old.request("update", "sys/mounts/shop", type="kv")
        await old.archive()
    report = await rig.recover(f"-to-index={index}")
    assert report["credentials"]["renamed"] == ["shop/ -> shop-later/"]
