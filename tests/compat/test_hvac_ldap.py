"""hvac configures the ldap auth method and logs in users of a real directory."""

from collections.abc import Callable, Iterator

import hvac
import hvac.exceptions as errors
import pytest
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, GROUPS, PEOPLE, Directory

Open = Callable[..., hvac.Client]


@pytest.fixture
def ldap(root: hvac.Client, unique: Callable[[str], str], slapd: Directory) -> Iterator[str]:
    mount = unique("ldap")
    root.sys.enable_auth_method("ldap", path=mount)
    root.auth.ldap.configure(
        url=slapd.url,
        starttls=True,
        certificate=slapd.ca_pem,
        binddn=ADMIN,
        bindpass=ADMIN_PASSWORD,
        userdn=PEOPLE,
        userattr="uid",
        groupdn=GROUPS,
        token_ttl="10m",
        mount_point=mount,
    )
    yield mount
    root.sys.disable_auth_method(mount)


def test_hvac_manages_ldap_users_and_groups(root: hvac.Client, open_client: Open, ldap: str) -> None:
    assert root.auth.ldap.read_configuration(mount_point=ldap)["data"]["userattr"] == "uid"
    root.auth.ldap.create_or_update_group("ops", policies=["ops"], mount_point=ldap)
    root.auth.ldap.create_or_update_user("ann.uid", policies=["mine"], groups=["extra"], mount_point=ldap)
    assert root.auth.ldap.list_groups(mount_point=ldap)["data"]["keys"] == ["ops"]
    assert root.auth.ldap.read_user("ann.uid", mount_point=ldap)["data"] == {"groups": "extra", "policies": ["mine"]}
    client = open_client(None)
    auth = client.auth.ldap.login("ann.uid", "ann-pw", mount_point=ldap)["auth"]
    assert auth["policies"] == ["default", "mine", "ops"]
    assert client.auth.token.renew_self()["auth"]["lease_duration"] == 600
    root.auth.ldap.delete_group("ops", mount_point=ldap)
    with pytest.raises((errors.InvalidRequest, errors.InternalServerError), match="policies have changed"):
        client.auth.token.renew_self()


def test_ldap_groups_map_to_external_groups(root: hvac.Client, open_client: Open, ldap: str) -> None:
    accessor = root.sys.list_auth_methods()["data"][f"{ldap}/"]["accessor"]
    identity = root.secrets.identity
    group = identity.create_or_update_group(f"{ldap}-dev", group_type="external", policies=["dev-of-identity"])
    identity.create_or_update_group_alias("dev", mount_accessor=accessor, canonical_id=group["data"]["id"])
    for name, policies in (("bob", ["dev-of-identity"]), ("eve", None)):
        auth = open_client(None).auth.ldap.login(f"{name}.uid", f"{name}-pw", mount_point=ldap)["auth"]
        assert auth.get("identity_policies") == policies


def test_five_wrong_passwords_lock_out_a_user(open_client: Open, ldap: str) -> None:
    client = open_client(None)
    for name in ("eve.uid", "EVE.uid", "Eve.uid", "eVe.uid", "evE.uid"):
        with pytest.raises(errors.InvalidRequest, match="failed to bind as user"):
            client.auth.ldap.login(name, "wrong", mount_point=ldap)
    with pytest.raises(errors.Forbidden):
        client.auth.ldap.login("eve.uid", "eve-pw", mount_point=ldap)
