"""An entity, group, MFA setting or OIDC record that cannot be converted never increases access."""

import uuid

import pytest
from support.takeover.storage import SourceStorage, encode_protobuf, list_reasons, plan, taken_over

from strongroom_node.engines.identity.oidc import jws
from strongroom_node.engines.identity.oidc.store import KEYS
from strongroom_node.identity import keys
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.mount import Mount
from strongroom_node.takeover.errors import TakeoverFailed

pytestmark = pytest.mark.integration

READ_ALL = {"Raw": 'path "sys/mounts" { capabilities = ["read"] }'}
HOUR = 3600 * 10**9


def make_id(number, namespace=None):
    return str(uuid.UUID(int=number)) + (f".{namespace.id}" if namespace else "")


def build_alias(number, name, accessor="auth_x"):
    return {1: make_id(1000 + number), 4: accessor, 7: name}


def put_identity(namespace, entities=(), groups=()):
    mount = namespace.mount("identity/", "identity")
    for prefix, id_field, messages in (("packer/", 2, entities), ("packer/group/", 1, groups)):
        items = [{1: message[id_field], 2: {2: message}} for message in messages]
        mount.put(f"{prefix}buckets/0", encode_protobuf({2: items}))
    return mount


async def log_in(components, name, groups=(), accessor="auth_x"):
    mount = Mount(uuid="u", path="auth/x/", type="ldap", accessor=accessor)
    return await components.identity.ensure_entity(mount, name, None, groups, is_user_input=True)


async def may_read_mounts(node, entity_id):
    role = {"allowed_entity_aliases": ["*"], "allowed_policies": ["reader"]}
    await node.request("update", "auth/token/roles/any", **role)
    accessor = node.core.components.mounts.all()["auth/token/"].accessor
    alias = {"name": entity_id, "canonical_id": entity_id, "mount_accessor": accessor}
    await node.request("update", "identity/entity-alias", **alias)
    response = await node.request("update", "auth/token/create/any", entity_alias=entity_id, policies=["reader"])
    try:
        return bool(await node.request("read", "sys/mounts", response.auth.client_token))
    except PermissionDenied:
        return False


@pytest.mark.parametrize("name", ["ann", ".abc", "/a/b", ""])
@pytest.mark.parametrize("suffix", ["", ".abc"])
def test_packed_id_and_name_round_trip_with_or_without_a_namespace_suffix(suffix, name):
    assert keys.is_id(make_id(1) + suffix)
    assert not any(keys.is_id(make_id(1) + ending) for ending in (".", ".a/b", ".a.b", "a", "." + "a" * 33))
    assert keys.unpack_pair(keys.pack_pair(make_id(1) + suffix, name)) == (make_id(1) + suffix, name)


async def test_omitted_entities_are_disabled_and_a_duplicate_alias_omits_both_of_its_entities(tmp_path):
    storage = SourceStorage()
    entities = [
        {2: make_id(1), 3: "plain", 1: build_alias(1, "plain"), 7: make_id(9), 8: ["Own", " ROOT"]},
        {2: make_id(2), 3: "unknown", 1: build_alias(2, "unknown"), 7: make_id(8), 40: 1},
        {2: make_id(3), 3: "PLAIN", 1: build_alias(3, "same-name")},
        {2: make_id(4), 3: "first", 1: build_alias(4, "twin")},
        {2: make_id(5), 3: "second", 1: build_alias(5, "Twin")},
        {2: make_id(6), 3: "dangling", 12: "gone"},
    ]
    put_identity(storage, entities)
    async with taken_over(storage, tmp_path) as node:
        components = node.core.components
        logins = [await log_in(components, name) for name in ("plain", "unknown", "same-name", "Twin")]
        assert logins == [make_id(number) for number in (1, 2, 3, 4)]
        assert [number for number in range(1, 10) if components.identity.is_active(make_id(number))] == [1, 9]
        assert components.identity.get_policies(make_id(9)) == ("own",)
    assert list(list_reasons(node.report)) == [f"identity/entity/id/{make_id(number)}" for number in (2, 3, 4, 5)]
    assert (
        list_reasons(node.report, "changed")[f"identity/entity/id/{make_id(1)}"] == "the root policy is removed from it"
    )


@pytest.mark.smoke
async def test_members_of_an_omitted_group_are_denied_everything(tmp_path):
    storage = SourceStorage()
    storage.put("sys/policy/reader", READ_ALL)
    entities = [{2: make_id(number), 3: f"e{number}", 1: build_alias(number, f"e{number}")} for number in range(1, 6)]
    groups = [
        {1: make_id(11), 2: "plain", 5: [make_id(1), make_id(99)], 12: "external", 11: build_alias(11, "staff")},
        {1: make_id(12), 2: "child", 5: make_id(2), 4: [make_id(13), make_id(98)]},
        {1: make_id(13), 2: "unknown", 40: 1},
        {1: make_id(14), 2: "PLAIN", 5: make_id(3)},
        {1: make_id(15), 2: "first", 12: "external", 11: build_alias(15, "twin")},
        {1: make_id(16), 2: "second", 12: "external", 11: build_alias(16, "Twin")},
    ]
    put_identity(storage, entities, groups)
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "identity/group/name/plain")).data["member_entity_ids"] == [make_id(1)]
        await log_in(node.core.components, "e4", ["Twin"])
        await log_in(node.core.components, "e5", ["staff"])
        assert [number for number in range(1, 6) if await may_read_mounts(node, make_id(number))] == [1, 5]
    assert list(list_reasons(node.report)) == [f"identity/group/id/{make_id(number)}" for number in (13, 14, 15, 16)]


async def test_group_members_from_an_ancestor_namespace_are_kept_and_those_from_a_descendant_are_denied(tmp_path):
    storage = SourceStorage()
    team = storage.namespace("team")
    put_identity(
        storage,
        [{2: make_id(1), 3: "guest"}],
        [{1: make_id(11), 2: "outer", 4: make_id(12, team), 5: make_id(2, team)}],
    )
    put_identity(
        team,
        [{2: make_id(2, team), 3: "local"}],
        [{1: make_id(12, team), 2: "inner", 5: make_id(1)}, {1: make_id(13, team), 2: "upward", 4: make_id(11)}],
    )
    async with taken_over(storage, tmp_path) as node:
        inner = (await node.request("read", "team/identity/group/name/inner")).data
        assert (inner["member_entity_ids"], inner["member_group_ids"]) == ([make_id(1)], [make_id(11)])
        assert (await node.request("read", "team/identity/entity/name/local")).data["disabled"]
        assert (await node.request("read", "team/identity/group/name/upward")).data["policies"] == ["takeover-deny-all"]
    assert len(node.report["omitted"]) == 2


@pytest.mark.parametrize("key", ["packer/buckets/0", "packer/group/buckets/0", "packer/local-aliases/buckets/0", ""])
def test_corrupt_record_that_may_restrict_access_stops_the_takeover(tmp_path, key):
    storage = SourceStorage()
    mount = put_identity(storage)
    (mount if key else storage).put(key or "sys/login-mfa/enforcement/a", b"\xff")
    with pytest.raises(TakeoverFailed, match="restricts access, but is corrupt"):
        plan(storage, tmp_path)


async def test_mfa_enforcement_applies_in_child_namespaces_and_even_if_its_method_is_not_converted(tmp_path):
    storage = SourceStorage()
    team = storage.namespace("team")
    for namespace in (storage, team):
        namespace.mount("auth/token/", "token")
        accessor = namespace.mount("auth/userpass/", "userpass").accessor
    totp = {1: "totp", 3: make_id(1), 6: {1: "issuer", 2: 30, 4: 6, 6: 20}}
    storage.put(f"sys/login-mfa/method/{make_id(1)}", encode_protobuf(totp))
    storage.put(f"sys/login-mfa/method/{make_id(2)}", encode_protobuf({1: "sms", 3: make_id(2)}))
    enforcements = [
        {1: "type", 3: make_id(1), 5: "userpass"},
        {1: "Type", 3: make_id(2), 4: accessor},
        {1: "unknown", 3: make_id(1), 5: "userpass", 40: 1},
        {1: "entity", 3: make_id(1), 7: make_id(7)},
    ]
    for number, enforcement in enumerate(enforcements):
        storage.put(f"sys/login-mfa/enforcement/{number}", encode_protobuf(enforcement | {8: str(number)}))
    async with taken_over(storage, tmp_path) as node:
        for prefix, expected in (
            ("", {"type": 1, "unknown": 0}),
            ("team/", {"type": 1, "Type-1": 0, "unknown": 0}),
        ):
            await node.request("update", f"{prefix}auth/userpass/users/ann", password="password")
            auth = (await node.request("update", f"{prefix}auth/userpass/login/ann", "", password="password")).auth
            assert not auth.client_token
            assert {name: len(one["any"]) for name, one in auth.mfa_requirement["mfa_constraints"].items()} == expected
    omitted = ["identity/mfa/login-enforcement/unknown", f"identity/mfa/method/{make_id(2)}"]
    assert list(list_reasons(node.report)) == omitted


async def test_oidc_issuer_is_converted_although_file_storage_drops_the_trailing_slash_of_its_storage_key(tmp_path):
    storage = SourceStorage()
    mount = put_identity(storage)
    mount.put("oidc_tokens/config/", {"issuer": "https://a.example.com"})
    key = f"{mount.prefix}oidc_tokens/config"
    storage.records[key] = storage.records.pop(f"{key}/")
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "identity/oidc/config")).data["issuer"] == "https://a.example.com"
    assert list_reasons(node.report) == {}


async def test_oidc_records_keep_their_restrictions(tmp_path):
    storage = SourceStorage()
    mount = put_identity(storage)
    jwk = jws.load_private_key(jws.generate_key_pair("ES256")).as_dict(private=True) | {"kid": "old"}
    key = {"signing_algorithm": "ES256", "rotation_period": HOUR, "verification_ttl": HOUR, "signing_key": jwk}
    mount.put(
        "oidc_tokens/named_keys/old", key | {"key_ring": [{"key_id": "ended", "expire_at": "2001-01-01T00:00:00Z"}]}
    )
    mount.put("oidc_tokens/public_keys/ended", jwk | {"kid": "ended"})
    mount.put("oidc_tokens/roles/long", {"key": "old", "client_id": "a", "token_ttl": 2 * HOUR})
    mount.put("oidc_provider/assignment/star", {"entity_ids": ["*"], "group_ids": ["*", "a"]})
    mount.put("oidc_provider/client/machine", {"key": "old", "client_id": "b", "authorization_code": False})
    mount.put("oidc_provider/provider/default", {"allowed_client_ids": ["b"], "scopes_supported": ["missing"]})
    async with taken_over(storage, tmp_path) as node:

        async def read(path):
            return (await node.request("read", f"identity/oidc/{path}")).data

        assert (await read("role/long"))["ttl"] == 3600
        assert await read("assignment/star") == {"entity_ids": (), "group_ids": ("a",)}
        assert not (await read("provider/default"))["allowed_client_ids"]
        stored = KEYS.get(node.core.components.identity.oidc, "old")
        assert (stored.signing_key.public["kid"], stored.next_key.public["alg"], stored.retired) == ("old", "ES256", ())
    assert list(list_reasons(node.report)) == ["identity/oidc/client/machine", "identity/oidc/provider/default"]


async def test_disabled_entity_stays_disabled_and_an_mfa_enforcement_keeps_its_groups(tmp_path):
    storage = SourceStorage()
    put_identity(storage, [{2: make_id(1), 3: "ann", 11: 1}], [{1: make_id(2), 2: "admins"}])
    storage.put("sys/login-mfa/enforcement/a", encode_protobuf({1: "admins", 6: make_id(2), 8: "a"}))
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("read", "identity/entity/name/ann")).data["disabled"]
        assert node.core.components.identity.mfa.get_enforcement("admins").identity_group_ids == (make_id(2),)
    assert list_reasons(node.report) == {}


def test_plan_names_an_mfa_method_with_a_namespaced_name_and_the_field_of_an_invalid_one(tmp_path):
    storage = SourceStorage()
    team = storage.namespace("team")
    for number, period in ((1, 30), (2, 7200)):
        totp = {1: "totp", 2: f"phone{number}", 3: make_id(number), 6: {1: "issuer", 2: period, 4: 6, 6: 20}}
        team.put(f"sys/login-mfa/method/{make_id(number)}", encode_protobuf(totp))
    report = plan(storage, tmp_path)
    assert "namespace's path" in list_reasons(report, "changed")[f"team/identity/mfa/method/{make_id(1)}"]
    command = f"vault write team/identity/mfa/method/totp/{make_id(2)} period=VALUE"
    assert list_reasons(report)[f"team/identity/mfa/method/{make_id(2)}"].endswith(command)


@pytest.mark.parametrize("duplicate", ["entity", "alias", "group"])
async def test_aliases_match_exactly_if_a_duplicate_name_made_the_source_compare_by_case(tmp_path, duplicate):
    storage = SourceStorage()
    entities = [
        {2: make_id(1), 3: "admin", 1: build_alias(1, "Admin")},
        {2: make_id(2), 3: "twin", 1: build_alias(2, "twin")},
        {
            2: make_id(3),
            3: "Twin" if duplicate == "entity" else "other",
            1: build_alias(3, "Twin" if duplicate == "alias" else "other"),
        },
    ]
    groups = [{1: make_id(4), 2: "team"}, {1: make_id(5), 2: "Team" if duplicate == "group" else "other"}]
    put_identity(storage, entities, groups)
    mount = Mount(uuid="u", path="auth/x/", type="jwt", accessor="auth_x")
    async with taken_over(storage, tmp_path) as node:
        with pytest.raises(PermissionDenied, match="differs only in case"):
            await node.core.components.identity.ensure_entity(mount, "admin")
        assert await node.core.components.identity.ensure_entity(mount, "Admin") == make_id(1)
    assert "another case" in list_reasons(node.report, "changed")["identity/entity-alias"]
