"""The new state revokes the credentials of the hold that the old state cannot revoke."""

import pytest
from support.harness.polling import wait_until
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node

from strongroom_node.cli.formats.takeover import describe_catch_up
from strongroom_node.engines.database.plugins import redis
from strongroom_node.engines.database.plugins.port import PasswordRejected
from strongroom_node.sdk.errors import Unavailable

pytestmark = pytest.mark.integration


class FakeRedis:
    """The ACL commands of a server whose connections last for one change."""

    def __init__(self):
        self.password = "old"
        self.users = set()
        self.rejected_logins = 0
        self._is_new_connection = False

    async def connect(self, _address, _username, password, _tls):
        if password != self.password:
            self.rejected_logins += 1
            raise PasswordRejected("WRONGPASS")
        self._is_new_connection = True
        return redis.RedisSession(self)

    async def execute(self, *command):
        match command:
            case ["PING"] if not self._is_new_connection:
                raise ConnectionResetError
            case ["ACL", "GETUSER", name]:
                return [] if name in self.users else None
            case ["ACL", "SETUSER", name, *_]:
                self.users.add(name)
            case ["ACL", "DELUSER", *names]:
                self.users -= set(names)
        self._is_new_connection = False
        return "OK"

    def close(self):
        pass


@pytest.fixture
def server(monkeypatch):
    server = FakeRedis()
    monkeypatch.setattr(redis.Redis, "connect", server.connect)
    convert_in_this_process(monkeypatch)
    return server


def configure(mount, password, template=""):
    details = {"host": "127.0.0.1", "port": 1, "username": "root", "password": password, "username_template": template}
    config = {"plugin_name": "redis-database-plugin", "connection_details": details, "allowed_roles": ["*"]}
    mount.put("config/cache", config)
    for role in "ab":
        mount.put(f"role/{role}", {"db_name": "cache", "statements": {"creation": ['["+@read"]']}})


@pytest.mark.parametrize(("prefix", "template"), [("", ""), ("team/", "fixed-{{.RoleName}}")])
async def test_credentials_are_revoked_with_the_password_that_the_source_has_rotated(
    server, tmp_path, prefix, template
):
    source = LiveSource()
    mount = (source.namespace("team") if prefix else source).mount("db/", "database")
    configure(mount, "old", template)
    async with held_node(source, source.save_snapshot(), tmp_path) as node:
        for role in "ab":
            await node.request("read", f"{prefix}db/creds/{role}")
        server.password = "new"
        for password in ("old", "new"):  # the first snapshot is from before the rotation
            assert len(server.users) == 2
            configure(mount, password, template)
            node.time += 1
            data = await node.catch_up(source.save_snapshot())
            assert (data["applied"], data["queued_revocations"]) == (True, 2)
        assert "2 could not be revoked yet" in " ".join(describe_catch_up(data, "1 s"))
        await wait_until(lambda: not server.users)
        assert (await node.catch_up(source.save_snapshot()))["queued_revocations"] == 0


async def test_unrevoked_credentials_of_a_removed_mount_stop_the_catch_up_after_one_login(server, tmp_path):
    source = LiveSource()
    mount = source.mount("db/", "database")
    configure(mount, "old")
    async with held_node(source, source.save_snapshot(), tmp_path) as node:
        for role in "ab":
            await node.request("read", f"db/creds/{role}")
        server.password = "new"
        source.unmount(mount)
        with pytest.raises(Unavailable, match=r"WRONGPASS.*lacks its mount"):
            await node.catch_up(source.save_snapshot())
        assert server.rejected_logins == 1
