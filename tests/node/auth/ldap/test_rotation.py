"""Rotation of the bind account's password, including interruptions."""

import pytest
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, BASE

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap.connection import Connection, DirectoryDisconnected
from strongroom_storage.errors import NotActive

ACCOUNT = f"cn=svc3,ou=svc,{BASE}"


@pytest.fixture
async def account(ldap):
    """Use a bind account that can change its own password, and restore the password afterwards."""
    await ldap.configure(binddn=ACCOUNT, bindpass="svc3-pw")
    yield ldap

    async def restore(connection):
        await connection.bind(ADMIN, ADMIN_PASSWORD)
        await connection.replace(ACCOUNT, "userPassword", b"svc3-pw")

    await ldap.engine.get_directory_client().run(restore)


def get_passwords(mount):
    config = mount.engine.get_config()
    return config.settings.bindpass, config.next_bindpass


async def test_rotate_root_changes_the_bind_password(account):
    await account.request("update", "config/rotate-root")
    password, pending = get_passwords(account)
    assert (len(password), pending) == (64, "")
    assert await account.login("ann")
    account.system.generate_password = lambda policy: f"made by {policy}"
    await account.configure(password_policy="ours")
    await account.request("update", "config/rotate-root")
    assert get_passwords(account) == ("made by ours", "")
    assert await account.login("ann")


async def test_interrupted_rotation_keeps_both_passwords(account, monkeypatch):
    real = Connection.set_password

    async def change_then_disconnect(self, dn, password):
        await real(self, dn, password)
        raise DirectoryDisconnected("power cut")

    monkeypatch.setattr(Connection, "set_password", change_then_disconnect)
    with pytest.raises(BadRequest, match=r"both passwords remain stored\): power cut"):
        await account.request("update", "config/rotate-root")
    monkeypatch.undo()
    old, new = get_passwords(account)
    assert old == "svc3-pw"
    assert new
    assert await account.login("ann")
    await account.request("update", "config/rotate-root")
    assert get_passwords(account)[1] == ""
    assert await account.login("ann")


async def test_former_active_node_does_not_change_the_password(account, monkeypatch):
    """The new active node may have started its own rotation, and would not know this password."""

    async def raise_not_active():
        raise NotActive

    monkeypatch.setattr(account.system, "require_active", raise_not_active)
    with pytest.raises(NotActive):
        await account.request("update", "config/rotate-root")
    await account.engine.get_directory_client().run(lambda connection: connection.bind(ACCOUNT, "svc3-pw"))


async def test_rejected_rotation_changes_nothing(account):
    # The rootdn, which is defined in the server's configuration.
    await account.configure(binddn=ADMIN, bindpass=ADMIN_PASSWORD)
    with pytest.raises(BadRequest, match="LDAP result code"):
        await account.request("update", "config/rotate-root")
    assert get_passwords(account) == (ADMIN_PASSWORD, "")
    await account.configure(bindpass="wrong")
    with pytest.raises(BadRequest, match="failed to bind"):
        await account.request("update", "config/rotate-root")
    await account.configure(bindpass="")
    with pytest.raises(BadRequest, match="no root to rotate"):
        await account.request("update", "config/rotate-root")


async def test_bindpass_written_during_a_rotation_is_not_overwritten(account, monkeypatch):
    real = Connection.set_password

    async def reconfigure_first(self, dn, password):
        with pytest.raises(BadRequest, match="in progress"):
            await account.request("update", "config/rotate-root")
        await account.configure(bindpass="by hand")
        await real(self, dn, password)

    monkeypatch.setattr(Connection, "set_password", reconfigure_first)
    with pytest.raises(BadRequest, match="bindpass was modified concurrently"):
        await account.request("update", "config/rotate-root")
    assert get_passwords(account) == ("by hand", "")


async def test_the_password_is_changed_at_rotation_url(account, slapd):
    await account.configure(url="ldap://127.0.0.1:1", rotation_url=slapd.url)
    await account.request("update", "config/rotate-root")
    await account.configure(url=slapd.url)
    assert get_passwords(account)[0] != "svc3-pw"
    assert await account.login("ann")


async def test_active_directory_gets_the_password_as_unicodepwd(account, monkeypatch):
    replace = Connection.replace

    async def replace_as_active_directory(connection, dn, attribute, value):
        if attribute == "unicodePwd":
            quoted = value.decode("utf-16-le")
            assert quoted[0] == quoted[-1] == '"'
            attribute, value = "userPassword", quoted[1:-1].encode()
        await replace(connection, dn, attribute, value)

    monkeypatch.setattr(Connection, "replace", replace_as_active_directory)
    monkeypatch.delattr(Connection, "set_password")
    await account.configure(schema="ad")
    await account.request("update", "config/rotate-root")
    assert len(get_passwords(account)[0]) == 64
    assert await account.login("ann")
