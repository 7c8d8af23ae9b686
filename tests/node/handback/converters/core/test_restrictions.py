"""Leases, namespaces, audit devices and unknown records in a handback: nothing is lost without a line in the report."""

import json
import time
from datetime import datetime

import msgspec
import pytest
from support.fakes.public_ca.ca import FakeCA
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.handback.result import hand_back_node
from support.harness.due_work import run_due_jobs

from strongroom_node.audit.table import DeviceTable, create_device
from strongroom_node.core.mounts.external import Executable, PluginRegistration
from strongroom_node.handback.converters.core.leftovers import UNKNOWN_RECORD_REASON
from strongroom_node.identity.imported_lockouts import ImportedLockout, ImportedLockouts
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import Lease, PendingCreation
from strongroom_node.sdk.mount import Mount


async def write(node, change):
    with node.core.components.barrier.view("").transaction() as tx:
        change(tx)
    await tx.commit()


async def test_lease_expires_no_later_than_its_token_and_an_intent_at_once(node, tmp_path):
    components = node.core.components
    registration = PluginRegistration(versions={"": Executable(command="shop", sha256="00" * 32)})
    await components.plugins.external.update("secret", "shop", lambda _current: registration)
    for name in ("shop", "lost"):  # the second plugin is not in the catalog
        await components.mounts.add(Mount(uuid=name, path=f"{name}/", type=name, accessor=name, is_external=True))
    parent = (await node.request("update", "auth/token/create", ttl="1h")).auth.client_token
    child = (await node.request("update", "auth/token/create", token=parent, ttl="5h")).auth.client_token
    now = time.time()
    for lease_id, fields in {
        "shop/owned": {"token": components.tokens.compute_key(child)},
        "shop/batch": {"expiry_limit": now + 36000},
        "shop/intent": {"intent": PendingCreation()},
        "lost/a": {},
    }.items():
        mount = lease_id.partition("/")[0]
        common = {"path": mount, "kind": "k", "mount_accessor": mount, "expire_time": now + 36000, "renewable": True}
        lease = Lease(id=lease_id, **common, **fields)
        await write(node, lambda tx: LeaseIndex(components.scope).put(tx, lease, None))
    returned = await hand_back_node(node, tmp_path)
    leases = {name: returned.read_json(f"sys/expire/id/shop/{name}") for name in ("owned", "batch", "intent")}
    ttls = {name: datetime.fromisoformat(lease["expire_time"]).timestamp() - now for name, lease in leases.items()}
    assert ttls == pytest.approx({"owned": 3600, "batch": 36000, "intent": 0}, abs=600)
    assert [name for name, lease in leases.items() if lease["secret"]["renewable"]] == ["owned"]
    assert returned.omitted.keys() == {"lost/", "sys/leases/lookup/lost/"}
    (owner,) = (json.loads(value) for key, value in returned.records.items() if key.startswith("sys/token/id/"))
    assert (owner["id"], owner["policies"]) == (leases["owned"]["client_token"], [])
    assert owner["id"] not in json.dumps(returned.report)


async def test_what_cannot_return_needs_consent(node, tmp_path):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "sys/mounts/kv", type="kv")
    mounts = node.core.components.mounts.all()
    device = create_device("web/", "http", "", {"uri": "http://127.0.0.1:1"}, local=False)
    lockout = ImportedLockout("root", mounts["auth/token/"].accessor, "ann", time.time() + 600)

    def change(tx):
        tx.put("future/hash", b"1")
        tx.put(mounts["kv/"].storage_prefix + "future/hash", b"1")
        tx.put("sys/quota/rate-limit/newer", msgspec.msgpack.encode({"name": "newer", "rate": 1.0, "future": 1}))
        ImportedLockouts(node.core.components.barrier).put(tx, lockout)

    await write(node, change)
    await DeviceTable(node.core.components.barrier).add(device)
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted["future/"] == returned.omitted["kv/future/"] == UNKNOWN_RECORD_REASON
    assert "-target=openbao" in returned.omitted["team/"]
    assert "cannot return" in returned.omitted["sys/audit/web/"]
    assert "newer release" in returned.omitted["sys/quotas/rate-limit/newer"]
    assert returned.read_json("core/audit")["entries"] == []
    assert not [key for key in returned.records if key.startswith("namespaces/")]
    assert returned.read_json(f"core/login/lockedUsers/root/{lockout.accessor}/ann") >= lockout.locked_until - 900


async def test_audit_rotation_is_reported_and_its_options_do_not_return(node, tmp_path):
    options = {"file_path": str(tmp_path / "audit.log")}
    device = create_device("file/", "file", "", options | {"max_bytes": "1MiB", "max_files": "3"}, local=False)
    await DeviceTable(node.core.components.barrier).add(device)
    returned = await hand_back_node(node, tmp_path)
    assert returned.read_json("core/audit")["entries"][0]["options"] == options
    assert "logrotate" in returned.changed["sys/audit/file/"]


async def test_lockout_tuning_returns_as_numbers(node, tmp_path):
    await node.request("update", "sys/auth/people", type="userpass")
    settings = {"lockout_threshold": "2", "lockout_duration": "1h", "lockout_disable": "false"}
    await node.request("update", "sys/auth/people/tune", user_lockout_config=settings)
    stored = (await hand_back_node(node, tmp_path)).mounts["auth/people/"]["config"]["user_lockout_config"]
    assert list(stored.values()) == [2, 3600 * 10**9, 0, False]


async def test_lease_in_a_namespace_expires_with_its_token_of_an_ancestor(node, tmp_path):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/ssh", type="ssh")
    await node.request("update", "team/ssh/roles/otp", key_type="otp", default_user="ann", cidr_list="10.0.0.0/8")
    token = (await node.request("update", "auth/token/create", ttl="1h")).auth.client_token
    await node.request("update", "team/ssh/creds/otp", token=token, ip="10.0.0.1")
    returned = await hand_back_node(node, tmp_path, "openbao")
    (lease,) = (json.loads(value) for key, value in returned.records.items() if "sys/expire/id/ssh/" in key)
    assert datetime.fromisoformat(lease["expire_time"]).timestamp() <= time.time() + 3600


@pytest.mark.parametrize("target", ["vault", "openbao"])
async def test_trash_does_not_return_and_needs_no_consent(node, tmp_path, target):
    for path, body in (("sys/namespaces/a", {}), ("a/sys/namespaces/c", {}), ("sys/auth/people", {"type": "userpass"})):
        await node.request("update", path, **body)
    await node.request("update", "auth/people/users/ann", password="pw")
    await node.request("update", "auth/people/login/ann", password="pw")
    for path in ("a/sys/namespaces/c", "sys/namespaces/a", "sys/auth/people"):
        await node.request("delete", path)
        await run_due_jobs(node.core.namespaces.scheduler)
    returned = await hand_back_node(node, tmp_path, target)
    assert (returned.omitted, "auth/people/" in returned.mounts) == ({}, False)
    assert returned.changed["a/"] == returned.changed["a/c/"] == "the deleted namespace can no longer be restored"
    assert not [key for key in returned.records if "namespaces/" in key]


async def test_restored_namespace_returns_without_an_omission(node, tmp_path):
    await node.request("update", "sys/namespaces/a")
    await node.request("delete", "sys/namespaces/a")
    await run_due_jobs(node.core.namespaces.scheduler)
    await node.request("update", "sys/trash/namespaces/a")
    returned = await hand_back_node(node, tmp_path, "openbao")
    assert (returned.omitted, "a/" in returned.changed) == ({}, False)
    assert [key for key in returned.records if "namespaces/" in key]


async def test_external_ca_mount_is_omitted_with_its_account_order_and_tasks(node, tmp_path):
    await node.request("update", "sys/mounts/public", type="pki-external-ca")
    async with FakeCA(time.time) as ca:
        await node.request("update", "public/config/acme-account/main", directory_url=ca.directory_url)
        await node.request("update", "public/role/web", **ROLE_FIELDS)
        await node.request("update", "public/role/web/new-order", identifiers=[NAME])
        returned = await hand_back_node(node, tmp_path)
    assert returned.omitted == {"public/": "the type pki-external-ca cannot return"}


async def test_user_whose_disabled_entity_has_lost_its_alias_needs_consent(node, tmp_path):
    await node.request("update", "sys/auth/local", type="userpass")
    await node.request("update", "auth/local/users/ann", password="correct-horse")
    auth = (await node.request("update", "auth/local/login/ann", password="correct-horse")).auth
    await node.request("update", f"identity/entity/id/{auth.entity_id}", disabled=True)
    (alias_id,) = (await node.request("list", "identity/entity-alias/id/")).data["keys"]
    await node.request("delete", f"identity/entity-alias/id/{alias_id}")
    returned = await hand_back_node(node, tmp_path)
    assert "can log in" in returned.omitted["identity/blocked-users"]
