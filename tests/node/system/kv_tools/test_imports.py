"""`sys/import`."""

import hashlib

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.engines.kv.engine import VERSIONS
from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied

PATH = "sys/import/secret/secret/app"
SUDO = 'path "sys/import*" { capabilities = ["read", "update", "sudo"] }\n'
ALL = '{ capabilities = ["create", "read", "update", "sudo"] }\n'
AES_KEY = "A" * 43 + "="
FIRST, SECOND, ALIAS = (f"{digit * 8}-0000-0000-0000-000000000000" for digit in "123")


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


def build_history(*versions, **fields):
    return {"created": 1_000_000, "updated": 9_000_000, "current": 4, "oldest": 3, "versions": list(versions), **fields}


HISTORY = build_history({"created": 3_000_000, "data": '{"k":1.10}'}, {"created": 4_000_001, "data": '{"k":"b"}'})


async def read_digest(node):
    metadata = (await node.request("read", "secret/metadata/app")).data
    return hashlib.sha256(msgspec.json.encode(metadata, order="sorted")).hexdigest()


async def test_imported_history_keeps_its_version_numbers_and_times_and_accepts_new_versions(node):
    await node.request("update", PATH, history=HISTORY)
    old = (await node.request("read", "secret/data/app", version=3)).data
    assert (bytes(old["data"]), old["metadata"]["created_time"]) == (b'{"k":1.10}', "1970-01-01T00:00:03Z")
    assert (await node.request("update", "secret/data/app", data={"k": "c"})).data["version"] == 5


async def test_replacing_a_history_keeps_retained_versions_and_erases_dropped_ones(node):
    await node.request("update", PATH, history=HISTORY)
    later = build_history({"created": 4_000_001}, {"created": 5_000_000, "destroyed": True}, current=5)
    await node.request("update", PATH, history=later, cas=await read_digest(node))
    assert bytes((await node.request("read", "secret/data/app", version=4)).data["data"]) == b'{"k":"b"}'
    assert isinstance(await node.expect_error("read", "secret/data/app", version=3), NotFound)
    assert len(node.core.components.router.find("secret/").engine.view.walk(VERSIONS)) == 1


async def test_history_import_fails_check_and_set_if_the_secret_changed_since_it_was_read(node):
    await node.request("update", PATH, history=HISTORY)
    stale = await read_digest(node)
    await node.request("delete", "secret/data/app")
    for cas in (stale, ""):
        assert "check-and-set" in str(await node.expect_error("update", PATH, history=HISTORY, cas=cas))


@pytest.mark.parametrize(
    "history",
    [
        {},
        build_history(),
        build_history({"created": 1}),
        build_history({"created": -1, "data": "{}"}),
        build_history({"created": 1 << 62, "data": "{}"}),
        build_history({"created": 1, "data": '["marked"]'}),
        build_history({"created": 1, "data": '{"marked'}),
        build_history({"created": 1, "data": "[" * 5000 + '"marked'}),
        build_history({"created": 1, "data": '{"k":"marked"}', "destroyed": True}),
        build_history({"created": 1, "data": "{}"}, current=0),
        build_history({"created": 1, "data": "{}"}, custom={"": "x"}),
    ],
)
async def test_an_invalid_history_is_rejected_without_its_data_in_the_error(node, history):
    error = await node.expect_error("update", PATH, history=history)
    assert isinstance(error, BadRequest)
    assert "marked" not in str(error)
    assert isinstance(await node.expect_error("read", "secret/metadata/app"), NotFound)


@pytest.mark.parametrize(
    ("path", "fields", "ordinary"),
    [
        (PATH, {"history": HISTORY}, "secret/data/app"),
        (PATH, {"history": HISTORY}, "secret/metadata/app"),
        ("sys/import/auth/people", {"type": "userpass", "accessor": "auth_userpass_1"}, "sys/auth/people"),
        (f"sys/import/entity/{FIRST}", {"name": "a"}, f"identity/entity/id/{FIRST}"),
        (f"sys/import/entity/{FIRST}", {"name": "a"}, "identity/entity/name/a"),
        (f"sys/import/group/{FIRST}", {"name": "a"}, "identity/group-alias"),
    ],
)
async def test_import_needs_sudo_and_the_capabilities_of_the_equivalent_write(node, path, fields, ordinary):
    await node.policy("sudo", SUDO)
    await node.policy("all", f'path "*" {ALL}')
    await node.policy("plain", 'path "sys/import*" { capabilities = ["update"] }')
    await node.policy("deny", f'path "{ordinary}" {{ capabilities = ["deny"] }}')
    for policies in (["sudo"], ["all", "plain"], ["all", "deny"]):
        assert isinstance(
            await node.expect_error("update", path, await node.token(*policies), **fields), PermissionDenied
        )
    await node.request("update", path, await node.token("all"), **fields)


async def test_a_caller_without_access_does_not_learn_whether_a_mount_exists(node):
    await node.policy("sudo", SUDO)
    token = await node.token("sudo")
    for mount in ("secret", "missing"):
        error = await node.expect_error("update", f"sys/import/secret/{mount}/a", token, history=HISTORY)
        assert isinstance(error, PermissionDenied)
        assert isinstance(await node.expect_error("read", f"sys/import/fields/{mount}/config", token), PermissionDenied)


async def test_import_rejects_accessors_and_ids_that_are_in_use(node):
    await node.request("update", "sys/import/auth/a", type="userpass", accessor="auth_userpass_1")
    error = await node.expect_error("update", "sys/import/auth/b", type="userpass", accessor="auth_userpass_1")
    assert "already in use" in str(error)
    alias = {"id": ALIAS, "name": "ann", "mount_accessor": "auth_userpass_1"}
    await node.request("update", f"sys/import/entity/{FIRST}", name="first", aliases=[alias])
    for fields in (
        {"name": "first"},
        {"name": "second", "aliases": [{**alias, "name": "bob"}]},
        {"name": "second", "aliases": [{**alias, "id": SECOND}]},
    ):
        assert "already in use" in str(await node.expect_error("update", f"sys/import/entity/{SECOND}", **fields))
    assert (await node.request("read", f"identity/entity-alias/id/{ALIAS}")).data["canonical_id"] == FIRST


@pytest.mark.parametrize("kind", ["entity", "group"])
@pytest.mark.parametrize(
    "fields", [{}, {"name": "a", "policies": ["root"]}, {"name": "a", "aliases": [{}]}, {"name": "a", "aliases": "x"}]
)
async def test_import_of_an_invalid_identity_record_is_rejected(node, kind, fields):
    assert isinstance(await node.expect_error("update", f"sys/import/{kind}/{FIRST}", **fields), BadRequest)


def build_key(key_type="aes256-gcm96", key=AES_KEY, **settings):
    return {"type": key_type, "versions": [{"created": 1, "key": key, "hmac_key": AES_KEY}], **settings}


async def test_transit_key_import_needs_the_restore_capability_and_overwrites_only_with_force(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.policy("sudo", SUDO)
    path, key = "sys/import/transit-key/transit/k", build_key(min_decryption_version=3)
    assert isinstance(await node.expect_error("update", path, await node.token("sudo"), key=key), PermissionDenied)
    await node.request("update", path, key=key)
    assert (await node.request("read", "transit/keys/k")).data["keys"] == {"3": 1}
    assert "already exists" in str(await node.expect_error("update", path, key=key))
    await node.request("update", path, key=key, force=True)
    assert "not in a transit mount" in str(
        await node.expect_error("update", "sys/import/transit-key/secret/k", key=key)
    )


@pytest.mark.parametrize(
    "key",
    [
        {},
        build_key("rot13"),
        build_key(key="marked"),
        build_key("rsa-2048", "marked"),
        build_key("ed25519", ""),
        build_key(versions=[]),
        build_key(min_decryption_version=-1),
    ],
)
async def test_an_invalid_transit_key_is_rejected_without_its_material_in_the_error(node, key):
    await node.request("update", "sys/mounts/transit", type="transit")
    error = await node.expect_error("update", "sys/import/transit-key/transit/k", key=key)
    assert isinstance(error, BadRequest)
    assert "marked" not in str(error)


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_import_rejects_an_identity_id_that_the_parent_namespace_uses(node, kind):
    await node.request("update", "sys/namespaces/a")
    await node.request("update", f"sys/import/{kind}/{FIRST}", name="outer")
    assert "parent namespace" in str(await node.expect_error("update", f"a/sys/import/{kind}/{FIRST}", name="inner"))
    await node.request("update", f"a/sys/import/{kind}/{SECOND}", name="inner")
    assert isinstance(await node.expect_error("read", f"identity/{kind}/id/{SECOND}"), NotFound)


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_sys_import_lists_enforced_policy_keys_also_during_an_upgrade(node, prefix):
    await node.request("update", "sys/namespaces/a")
    node_records = NodeRecordStore(node.core.components.barrier, node.now)
    await node_records.store_record("other", NodeRecord(version="1.21.0+strongroom.older"))
    response = await node.request("read", f"{prefix}sys/import")
    assert response.data["enforced_policy_keys"] == ["control_group", "mfa_methods", "expiration"]


async def test_namespace_cannot_access_the_mounts_or_the_fingerprint_key_of_its_parent(node):
    await node.request("update", "sys/namespaces/a")
    assert "not in a KV version 2 mount" in str(await node.expect_error("update", f"a/{PATH}", history=HISTORY))
    keys = {(await node.request("read", f"{prefix}sys/import")).data["fingerprint_key"] for prefix in ("", "a/")}
    assert len(keys) == 2


@pytest.mark.parametrize("prefix", ["delete", "undelete", "destroy"])
async def test_replacing_a_history_needs_the_delete_undelete_and_destroy_capabilities(node, prefix):
    await node.request("update", PATH, history=HISTORY)
    await node.request("delete", "secret/data/app")
    await node.policy("most", f'path "*" {ALL} path "secret/{prefix}/*" {{ capabilities = ["deny"] }}')
    undeleted, token = build_history({"created": 3_000_000}, {"created": 4_000_001}), await node.token("most")
    error = await node.expect_error("update", PATH, token, history=undeleted, cas=await read_digest(node))
    assert isinstance(error, PermissionDenied)


@pytest.mark.parametrize(
    ("ordinary", "denied"),
    [("identity/entity", 'policies = ["admin"]'), ("identity/entity-alias", 'mount_accessor = ["auth_userpass_1"]')],
)
async def test_an_import_does_not_bypass_parameter_constraints(node, ordinary, denied):
    await node.request("update", "sys/import/auth/a", type="userpass", accessor="auth_userpass_1")
    constrained = f'path "{ordinary}" {{ capabilities = ["update"] denied_parameters = {{ {denied} }} }}'
    await node.policy("most", f'path "*" {ALL} {constrained}')
    fields = {"policies": "a,admin", "aliases": [{"id": ALIAS, "name": "ann", "mount_accessor": "auth_userpass_1"}]}
    error = await node.expect_error(
        "update", f"sys/import/entity/{FIRST}", await node.token("most"), name="a", **fields
    )
    assert isinstance(error, PermissionDenied)


async def test_importing_a_deleted_entity_again_does_not_revive_its_tokens(node):
    await node.request("update", "sys/import/auth/a", type="userpass", accessor="auth_userpass_1")
    await node.request("update", "auth/a/users/ann", password="password")
    entity = {"name": "ann", "aliases": [{"id": ALIAS, "name": "ann", "mount_accessor": "auth_userpass_1"}]}

    async def import_and_log_in():
        node.time += 1.5
        await node.request("update", f"sys/import/entity/{FIRST}", **entity)
        return (await node.request("update", "auth/a/login/ann", "", password="password")).auth.client_token

    old = await import_and_log_in()
    await node.request("delete", f"identity/entity/id/{FIRST}")
    new = await import_and_log_in()
    await import_and_log_in()
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", old), PermissionDenied)
    assert (await node.request("read", "auth/token/lookup-self", new)).data["entity_id"] == FIRST


async def test_import_of_an_auth_method_needs_sudo_on_its_sys_auth_path(node):
    await node.policy("importer", SUDO + 'path "sys/auth/people" { capabilities = ["create", "update"] }')
    token = await node.token("importer")
    with pytest.raises(PermissionDenied):
        await node.request("update", "sys/import/auth/people", token, type="userpass", accessor="auth_userpass_1")
    assert "people/" not in (await node.request("read", "sys/auth")).data


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("auth/people", {"type": "token", "accessor": "auth_token_1"}, "is not mountable"),
        ("auth/people", {"type": "userpass", "accessor": "auth_userpass_1/x"}, "accessor must look like"),
        ("secret/plain/app", {"history": HISTORY}, "not in a KV version 2 mount"),
        ("secret/secret/app/", {"history": HISTORY}, "ending in '/'"),
    ],
)
async def test_import_to_an_unsuitable_target_is_rejected(node, path, fields, message):
    await node.request("update", "sys/mounts/plain", type="kv")
    with pytest.raises(BadRequest, match=message):
        await node.request("update", f"sys/import/{path}", **fields)


async def test_check_policy_rejects_what_a_write_would_and_stores_nothing(node):
    await node.request("update", "sys/import/check-policy/p", policy='path "a/+/b" { capabilities = ["deny"] }')
    assert "p" not in (await node.request("list", "sys/policies/acl")).data["keys"]
    with pytest.raises(BadRequest, match="restricts nothing"):
        await node.request("update", "sys/import/check-policy/p", policy='path "a/*/b" { capabilities = ["deny"] }')
