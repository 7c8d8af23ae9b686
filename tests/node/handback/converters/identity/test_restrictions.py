"""Identity returns in a form that rejects the logins whose restrictions the target cannot hold."""

from support.handback.result import hand_back_node
from support.harness.clients.scim import register_provider
from support.harness.edge import edge

from strongroom_node.identity.mfa import records
from strongroom_node.namespaces.store import NamespaceStore
from strongroom_node.takeover.fields import ProtobufFields

KELVIN_KIM = "\u212aim"


async def create(node, kind, **body):
    data = (await node.request("update", f"identity/{kind}", **body)).data
    return data.get("id") or data["method_id"]


async def enable_userpass(node):
    await node.request("update", "sys/auth/userpass", type="userpass")
    return (await node.request("read", "sys/auth")).data["userpass/"]["accessor"]


def unpack_buckets(returned, prefix):
    buckets = (value for key, value in returned.list_records("identity/").items() if key.startswith(prefix))
    items = (item for bucket in buckets for item in ProtobufFields(bucket).messages(2))
    return {item.text(1): ProtobufFields(item.message(2).data(2)) for item in items}


def list_messages(returned, kind):
    return [ProtobufFields(value) for key, value in returned.records.items() if f"sys/login-mfa/{kind}/" in key]


async def test_names_that_only_the_target_takes_for_equal_merge_no_entities_and_block_their_logins(node, tmp_path):
    accessor = await enable_userpass(node)
    ids = {"entity": [], "group": []}
    for kind, fields in (("entity", {}), ("group", {"type": "external"})):
        for name in ("kim", KELVIN_KIM, "other"):
            ids[kind].append(await create(node, kind, **fields))
            await create(node, f"{kind}-alias", name=name, mount_accessor=accessor, canonical_id=ids[kind][-1])
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted.keys() == {f"identity/{kind}/id/{member}" for kind in ids for member in ids[kind][:2]}
    entities = unpack_buckets(returned, "packer/buckets/")
    assert [entities[entity_id].boolean(11) for entity_id in ids["entity"]] == [True, True, False]
    assert sum(len(entity.messages(1)) for entity in entities.values()) == 2
    assert sum(group.has(11) for group in unpack_buckets(returned, "packer/group/").values()) == 2
    blocked = [group_id for enforcement in list_messages(returned, "enforcement") for group_id in enforcement.texts(6)]
    assert sorted(blocked) == sorted(ids["group"][:2])


async def test_enforcement_without_a_method_gets_one_that_no_entity_can_pass(node, tmp_path):
    enforcement = records.Enforcement(id="e", name="lost", mfa_method_ids=("gone",), auth_method_types=("userpass",))
    with node.core.components.barrier.view("mfa/").transaction() as tx:
        tx.put(f"{records.ENFORCEMENT_PREFIX}lost", records.encode(enforcement))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path)
    (method,) = list_messages(returned, "method")
    (message,) = list_messages(returned, "enforcement")
    assert (message.texts(3), message.texts(5), method.text(1)) == ((method.text(3),), ("userpass",), "totp")
    assert not [key for key in returned.records if key.startswith("sys/mfa/totpkeys/")]
    assert "logins that it applies to fail" in returned.changed["identity/mfa/login-enforcement/lost"]


async def test_member_from_another_namespace_is_blocked_only_if_its_group_denies_or_has_conditions(node, tmp_path):
    await node.request("update", "sys/namespaces/team")
    guests = {}
    for name, rule in {"deny": '["deny"]', "read": '["read"]', "mfa": '["read"] mfa_methods=["m"]'}.items():
        guests[name] = await create(node, "entity")
        await node.request("update", f"team/sys/policies/acl/{name}", policy=f'path "a" {{capabilities={rule}}}')
        await node.request("update", "team/identity/group", policies=[name], member_entity_ids=[guests[name]])
    await node.request("update", "identity/oidc/config", issuer="https://issuer.example.test")
    returned = await hand_back_node(node, tmp_path, "openbao")
    blocked = {guests["deny"], guests["mfa"]}
    assert {enforcement.text(7) for enforcement in list_messages(returned, "enforcement")} == blocked
    own_paths = {path for path in returned.omitted if not path.endswith("/members")}
    assert own_paths == {*(f"identity/entity/id/{guest}" for guest in blocked), "identity/oidc/config"}
    assert "issuer=https://issuer.example.test" in returned.omitted["identity/oidc/config"]
    assert len(returned.omitted) == 6


async def test_takeovers_copy_of_an_enforcement_does_not_replace_the_original(node, tmp_path):
    method_id = await create(node, "mfa/method/totp", issuer="Example")
    fields = {"mfa_method_ids": [method_id], "auth_method_types": ["userpass"]}
    await node.request("update", "identity/mfa/login-enforcement/all", **fields)
    namespace_id = (await node.request("update", "sys/namespaces/team")).data["id"]
    barrier = node.core.components.barrier
    with NamespaceStore(barrier).create_scope(namespace_id).view("mfa/").transaction() as tx:
        for key in (records.METHOD_PREFIX + method_id, f"{records.ENFORCEMENT_PREFIX}all"):
            tx.put(key, barrier.view("mfa/").get(key))
    await tx.commit()
    returned = await hand_back_node(node, tmp_path, "openbao")
    assert returned.omitted == {}
    assert len(list_messages(returned, "method")) == 1
    enforcements = list_messages(returned, "enforcement")
    assert len({enforcement.text(8) for enforcement in enforcements}) == 2
    assert {enforcement.texts(3) for enforcement in enforcements} == {(method_id,)}


async def test_handback_needs_consent_to_drop_passkeys_and_lets_no_login_through(node, tmp_path):
    passkey_id = await create(node, "mfa/method/webauthn", rp_id="a.test", allowed_origins="https://a.test")
    totp_id = await create(node, "mfa/method/totp", issuer="x", enable_self_enrollment=True)
    entity_id = await create(node, "entity")
    await node.request("update", "identity/mfa/method/webauthn/admin-invite", method_id=passkey_id, entity_id=entity_id)
    for name, method_ids in {"only": [passkey_id], "either": [passkey_id, totp_id], "other": [totp_id]}.items():
        fields = {"mfa_method_ids": method_ids, "auth_method_types": ["userpass"]}
        await node.request("update", f"identity/mfa/login-enforcement/{name}", **fields)
    returned = await hand_back_node(node, tmp_path)
    enforcements = {f"identity/mfa/login-enforcement/{name}/passkeys" for name in ("only", "either")}
    assert returned.omitted.keys() == {f"identity/mfa/method/{passkey_id}", *enforcements}
    assert "enroll themselves" in returned.changed[f"identity/mfa/method/{totp_id}"]
    methods = {message.text(1): message.texts(3) for message in list_messages(returned, "enforcement")}
    assert methods["either"] == (totp_id,)
    assert methods["only"] not in {(), (totp_id,), (passkey_id,)}


async def test_scim_client_is_reported_and_its_users_return_in_their_state(node, tmp_path):
    async with edge(node.core) as server:
        okta = await register_provider(node, server)
        user_ids = [await okta.create_user("ann", externalId="a"), await okta.create_user("bob", active=False)]
        await okta.create_group("team", *user_ids)
    returned = await hand_back_node(node, tmp_path)
    assert [path for path in returned.omitted if "identity" in path] == ["identity/scim/client/okta"]
    entities = unpack_buckets(returned, "packer/buckets/")
    assert [entities[user_id].boolean(11) for user_id in user_ids] == [False, True]


async def test_offboarded_entity_returns_disabled_and_nothing_is_omitted(node, tmp_path):
    entity_id = await create(node, "entity")
    await node.request("update", f"sys/offboard/{entity_id}")
    returned = await hand_back_node(node, tmp_path)
    assert not returned.omitted
    assert unpack_buckets(returned, "packer/buckets/")[entity_id].boolean(11)
