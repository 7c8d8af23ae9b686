"""Identity through hvac: entities, aliases, groups and templated policies."""

import time
from collections.abc import Callable, Iterator

import hvac
import hvac.exceptions as errors
import pytest
from support.fakes.authenticator import Authenticator
from support.servers.server import Server

Open = Callable[..., hvac.Client]
Unique = Callable[[str], str]

DEVELOPER = """
path "secret/data/{{identity.entity.name}}/*" { capabilities = ["create", "update", "read", "delete"] }
path "secret/metadata/{{identity.entity.name}}/*" { capabilities = ["list"] }
"""


@pytest.fixture
def people(root: hvac.Client, unique: Unique) -> Iterator[str]:
    """A userpass mount; its users have the password `pw`."""
    mount = unique("people")
    root.sys.enable_auth_method("userpass", path=mount)
    yield mount
    root.sys.disable_auth_method(mount)


def accessor(root: hvac.Client, mount: str) -> str:
    return str(root.sys.list_auth_methods()["data"][f"{mount}/"]["accessor"])


def test_hvac_manages_entities_and_aliases(root: hvac.Client, unique: Unique, people: str) -> None:
    identity, name = root.secrets.identity, unique("entity")
    entity_id = identity.create_or_update_entity(name=name, metadata={"team": "red"}, policies=["p"])["data"]["id"]
    identity.create_or_update_entity_by_name(name=name, metadata={"team": "blue"})
    assert identity.read_entity(entity_id)["data"]["metadata"] == {"team": "blue"}
    identity.update_entity(entity_id, policies=["q"])
    assert identity.read_entity_by_name(name)["data"]["policies"] == ["q"]
    assert entity_id in identity.list_entities()["data"]["keys"]
    assert name in identity.list_entities_by_name(method="GET")["data"]["keys"]
    where = {"canonical_id": entity_id, "mount_accessor": accessor(root, people)}
    alias = identity.create_or_update_entity_alias(name="ann", **where)["data"]["id"]
    identity.update_entity_alias(alias, name="anna", **where)
    assert identity.read_entity_alias(alias)["data"]["name"] == "anna"
    assert alias in identity.list_entity_aliases()["data"]["keys"]
    lookup = identity.lookup_entity(alias_name="anna", alias_mount_accessor=where["mount_accessor"])
    assert lookup["data"]["id"] == entity_id
    other = identity.create_or_update_entity(name=unique("entity"))["data"]["id"]
    identity.merge_entities(from_entity_ids=[entity_id], to_entity_id=other)
    assert identity.read_entity(other)["data"]["aliases"][0]["id"] == alias
    identity.delete_entity_alias(alias)
    identity.delete_entity(other)
    identity.delete_entity_by_name(name)
    with pytest.raises(errors.InvalidPath):
        identity.read_entity(other)


def test_hvac_manages_nested_groups(root: hvac.Client, unique: Unique, people: str) -> None:
    identity, name = root.secrets.identity, unique("group")
    entity = identity.create_or_update_entity(name=unique("entity"))["data"]["id"]
    inner = identity.create_or_update_group(name=name, member_entity_ids=[entity], policies=["p"])["data"]["id"]
    outer = identity.create_or_update_group(name=unique("group"), member_group_ids=[inner])["data"]["id"]
    assert identity.read_entity(entity)["data"]["inherited_group_ids"] == [outer]
    identity.update_group(inner, name=name, policies=["q"], member_entity_ids=[entity])
    assert identity.read_group_by_name(name)["data"]["policies"] == ["q"]
    assert inner in identity.list_groups()["data"]["keys"]
    assert name in identity.list_groups_by_name()["data"]["keys"]
    assert identity.lookup_group(name=name)["data"]["id"] == inner
    external = identity.create_or_update_group(name=unique("group"), group_type="external")["data"]["id"]
    where = {"mount_accessor": accessor(root, people), "canonical_id": external}
    alias = identity.create_or_update_group_alias(name="staff", **where)["data"]["id"]
    identity.update_group_alias(alias, name="crew", **where)
    assert identity.read_group_alias(alias)["data"]["name"] == "crew"
    assert alias in identity.list_group_aliases()["data"]["keys"]
    identity.delete_group_alias(alias)
    for group in (outer, external):
        identity.delete_group(group)
    identity.delete_group_by_name(name)


def test_templated_policy_limits_users_to_their_own_path(
    root: hvac.Client, open_client: Open, unique: Unique, people: str
) -> None:
    """Check a common templated policy with names that would widen it."""
    policy = unique("developer")
    root.sys.create_or_update_policy(policy, DEVELOPER)

    def log_in(user: str, name: str) -> hvac.Client:
        root.auth.userpass.create_or_update_user(user, password="pw", policies=[policy], mount_point=people)
        entity = root.secrets.identity.create_or_update_entity(name=name)["data"]["id"]
        root.secrets.identity.create_or_update_entity_alias(user, entity, accessor(root, people))
        client = open_client(None)
        client.auth.userpass.login(user, "pw", mount_point=people)
        return client

    mine, other = unique("ann"), unique("bob")
    ann = log_in("ann", mine)
    ann.secrets.kv.v2.create_or_update_secret(f"{mine}/db", {"x": 1})
    assert ann.secrets.kv.v2.list_secrets(mine)["data"]["keys"] == ["db"]
    log_in("bob", other).secrets.kv.v2.create_or_update_secret(f"{other}/db", {"x": 2})
    taken = [log_in(user, name) for user, name in (("e1", "*"), ("e2", "+"), ("e3", f"{other}/db"), ("e4", "a/../b"))]
    for client in (ann, *taken):
        for path in (f"{other}/db", f"{other}/new", "shared"):
            with pytest.raises(errors.Forbidden):
                client.secrets.kv.v2.create_or_update_secret(path, {"x": 3})


def test_login_completes_with_totp_mfa(
    root: hvac.Client, open_client: Open, dev_server: Server, unique: Unique, people: str
) -> None:
    root.auth.userpass.create_or_update_user("ann", password="pw", mount_point=people)
    ann = open_client(None)
    entity = ann.auth.userpass.login("ann", "pw", mount_point=people)["auth"]["entity_id"]
    method = root.write_data("identity/mfa/method/totp", data={"issuer": "x", "method_name": unique("phone")})
    both = {"method_id": method["data"]["method_id"], "entity_id": entity}
    enrollment = root.write_data("identity/mfa/method/totp/admin-generate", data=both)
    app = Authenticator(enrollment["data"]["url"], time.time)
    enforced = {"mfa_method_ids": [both["method_id"]], "auth_method_accessors": [accessor(root, people)]}
    root.write_data(f"identity/mfa/login-enforcement/{people}", data=enforced)
    response = ann.auth.userpass.login("ann", "pw", use_token=False, mount_point=people)
    mfa_request = {"mfa_request_id": response["auth"]["mfa_requirement"]["mfa_request_id"]}
    mfa_request["mfa_payload"] = {both["method_id"]: [app.passcode()]}
    ann.token = ann.adapter.post("/v1/sys/mfa/validate", json=mfa_request)["auth"]["client_token"]
    assert ann.lookup_token()["data"]["entity_id"] == entity
    root.delete(f"identity/mfa/login-enforcement/{people}")
