"""Connections that an external plugin serves. `tests/interop/plugins` runs real plugins through the host."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from support.harness.due_work import revoke_all_due
from support.harness.hold import try_own_credential
from support.harness.node import running_node
from support.samples.certificates import SampleCA

from strongroom_node.engines.database.external import messages
from strongroom_node.engines.database.external.details import describe_details, redact_error
from strongroom_node.engines.database.records import Config
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.errors import PluginCallRejected, PluginFailed
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.sdk.parsing.protobuf_messages import Empty, encode_message, parse_message
from strongroom_node.sdk.parsing.protobuf_struct import decode_struct, encode_struct

CONNECTION = {"plugin_name": "fake", "username": "root", "password": "first", "allowed_roles": "*", "server": "one"}


class FakeInstance:
    """One instance of a plugin for `database`, whose `hooks` run after a method has taken effect."""

    def __init__(self, database):
        self.database, self.is_alive, self.config = database, True, {}

    async def call(self, method, message, _reply_type, **_options):
        name, users = method.removeprefix(messages.SERVICE), self.database.users
        message, reply = parse_message(type(message), encode_message(message)), Empty()
        if name == "Initialize":
            self.config = decode_struct(message.config)
            self.database.configs.append(self.config)
            types = {"supported_credential_types": ["password", "client_certificate"]}
            reply = messages.Initialization(encode_struct(self.config | types))
        if self.database.is_down or users["root"] != self.config.get("password"):
            raise reject(f"cannot log in with {self.config.get('password')}")
        if name == "NewUser":
            reply = messages.NewUserResponse(f"{message.username_config.display_name}-{len(users)}")
            users[reply.username] = message.password
        elif name == "UpdateUser" and message.password and message.password.statements.commands != ["ignore"]:
            users[message.username] = message.password.value
        elif name == "DeleteUser" and users.pop(message.username, None) is None:
            raise reject("no such user")
        if hook := self.database.hooks.pop(name, None):
            await hook()
        return reply

    async def close(self):
        self.is_alive = False


def reject(reason):
    return PluginCallRejected("fake", 13, reason)


def fail_with(error):
    async def hook():
        raise error

    return hook


@pytest.fixture
def database():
    return SimpleNamespace(users={"root": "first", "app": "old"}, hooks={}, configs=[], instances=[], is_down=False)


@pytest.fixture
async def node(database, monkeypatch):
    async def open_instance(_binary, _owner):
        database.instances.append(FakeInstance(database))
        return database.instances[-1]

    async with running_node() as node:
        catalog = node.core.components.plugins.external
        monkeypatch.setattr(catalog.host, "open", open_instance)
        for name in ("fake", "other"):
            await catalog.register(PluginBinary(name=name, kind="database", command=name, sha256="0" * 64))
        await node.request("update", "sys/mounts/db", type="database")
        assert await node.request("update", "db/config/one", **CONNECTION) is None
        await node.request("update", "db/roles/app", db_name="one", default_ttl=60)
        yield node
    assert not any(instance.is_alive for instance in database.instances)


async def expire_leases(node, seconds=3600):
    node.time += seconds
    await revoke_all_due(node.core.components.expiration)


async def test_settings_reach_the_plugin_with_their_json_types(node, database):
    settings = {"list": [0, 1.5, "", False, None], "map": {"empty": {}, "none": []}}
    await node.request("update", "db/config/one", **settings)
    assert database.configs[-1].items() >= (settings | {"password": "first", "server": "one"}).items()
    assert "password" not in (await node.request("read", "db/config/one")).data["connection_details"]
    for value in (2**64, "x" * 300_000):
        assert "settings" in str(await node.expect_error("update", "db/config/one", extra=value))


async def test_only_a_setting_of_the_engine_counts_as_misspelled(node, database):
    await node.request("update", "db/config/one", cacert="a setting of this plugin")
    assert "cacert" in database.configs[-1]
    assert 'mean "allowed_roles"' in str(await node.expect_error("update", "db/config/one", allowed_role="app"))
    built_in = {"plugin_name": "redis-database-plugin", "cacert": "a"}
    assert 'mean "ca_cert"' in str(await node.expect_error("update", "db/config/two", **built_in))


async def test_connection_without_a_username_has_static_roles_and_schedules_no_root_rotation(node, database):
    await node.request("update", "db/config/keyed", plugin_name="fake", password="first", allowed_roles="*")
    await node.request("update", "db/static-roles/fixed", db_name="keyed", username="app", rotation_period=3600)
    await node.request("update", "db/rotate-role/fixed")
    assert (await node.request("read", "db/static-creds/fixed")).data["password"] == database.users["app"] != "old"

    assert "no username in configuration" in str(await node.expect_error("update", "db/rotate-root/keyed"))
    assert "no rotation is scheduled" in (await node.request("read", "db/root-creds/keyed")).warnings[0]
    assert node.core.components.router.find("db/").engine.system.get_task("rotate-root", "keyed") is None


async def test_user_is_deleted_if_its_token_is_revoked_during_the_creation(node, database):
    token = await node.token("root")
    database.hooks["NewUser"] = lambda: node.request("update", "auth/token/revoke", token=token)
    await node.expect_error("read", "db/creds/app", token)
    assert database.users.keys() == {"root", "app"}


async def test_user_of_a_canceled_request_is_leased_and_later_revoked(node, database):
    started, resume = asyncio.Event(), asyncio.Event()

    async def wait():
        started.set()
        await resume.wait()

    database.hooks["NewUser"] = wait
    request = asyncio.create_task(node.request("read", "db/creds/app"))
    await started.wait()
    request.cancel()
    resume.set()
    await asyncio.gather(request, return_exceptions=True)
    await node.core.components.router.find("db/").engine.close()
    assert len(database.users) == 3
    await expire_leases(node)
    assert database.users.keys() == {"root", "app"}


async def test_pending_revocations_survive_an_outage_and_the_deletion_of_their_connection(node, database):
    await node.request("read", "db/creds/app")
    await node.request("delete", "db/config/one")
    database.is_down = True
    for _ in range(12):
        await expire_leases(node)
    database.is_down = False
    await expire_leases(node)
    assert database.users.keys() == {"root", "app"}


async def test_retry_of_a_failed_revocation_batch_does_not_delete_a_user_twice(node, database):
    for _ in range(3):
        await node.request("read", "db/creds/app")

    async def fail_next():
        database.hooks["Initialize"] = fail_with(SystemUnreachable("restarting"))
        database.instances[-1].is_alive = False

    database.hooks["DeleteUser"] = fail_next
    for _ in range(3):
        await expire_leases(node)
    assert database.users.keys() == {"root", "app"}
    assert not node.core.components.leases.find_first("db/")


@pytest.mark.parametrize("error", [PluginFailed("fake", "it exited"), reject("timeout")], ids=["crash", "error"])
async def test_new_root_password_is_not_lost_if_rotation_fails_after_the_database_applied_it(node, database, error):
    database.hooks["UpdateUser"] = fail_with(error)
    await asyncio.gather(node.request("update", "db/rotate-root/one"), return_exceptions=True)
    assert database.users["root"] != "first"
    await node.request("read", "db/creds/app")
    await node.request("update", "db/rotate-root/one")
    await node.request("update", "db/config/one", **CONNECTION)  # as Terraform does, with the replaced password
    assert (await node.request("read", "db/root-creds/one")).data["password"] == database.users["root"]


async def test_root_password_is_unchanged_if_the_rotation_statements_do_not_change_it(node):
    await node.request("update", "db/config/one", root_rotation_statements=["ignore"])
    assert "login with the new password failed" in str(await node.expect_error("update", "db/rotate-root/one"))
    await node.request("read", "db/creds/app")


async def test_stored_password_is_not_reused_for_another_plugin_or_for_another_server_with_hide_root(node, database):
    await node.expect_error("update", "db/config/one", plugin_name="other", username="root")
    assert "password" not in database.configs[-1]
    await node.request("update", "db/config/one", hide_root=True)
    assert "hide_root" in str(await node.expect_error("update", "db/config/one", server="two", hide_root=False))
    assert "hide_root" in str(await node.expect_error("update", "db/config/one", server="two", username="app"))
    await node.request("update", "db/config/one", server="two", password="first")
    builtin = {"plugin_name": "redis-database-plugin", "host": "127.0.0.1", "port": 1, "verify_connection": False}
    await node.request("update", "db/config/one", username="root", **builtin)
    assert node.core.components.router.find("db/").engine.get_config("one").root.current_account.password == ""


@pytest.mark.guarantee(label="G55")
async def test_changed_setting_needs_sudo_or_every_stored_secret(node, database):
    await node.policy("writer", 'path "db/config/one" { capabilities = ["update"] }')
    write = partial(node.request, "update", "db/config/one", await node.token("writer"))
    await write(max_open_connections=2, allowed_roles="*", private_key="key")
    for secrets, missing in (({"private_key": "key"}, "password"), ({"password": "first"}, "private_key")):
        with pytest.raises(BadRequest, match=f"provide {missing} in the same write"):
            await write(server="two", **secrets)
    assert all(config.get("server") != "two" for config in database.configs)
    await write(server="two", password="first", private_key="key")
    await node.request("update", "db/rotate-root/one")
    with pytest.raises(BadRequest, match="sudo"):
        await write(server="three", password="first", private_key="key")
    await node.request("update", "db/config/one", server="three")


async def test_role_rejects_an_unsupported_credential_type_and_its_read_omits_the_ca_key(node):
    role = {"db_name": "one", "credential_type": "rsa_private_key"}
    assert "unsupported credential_type" in str(await node.expect_error("update", "db/roles/key", **role))
    ca, other = SampleCA("one", now=node.time), SampleCA("two", now=node.time)
    settings = {"common_name_template": "{{.RoleName}}", "key_type": "ec", "ca_cert": ca.pem}
    role = {"db_name": "one", "credential_type": "client_certificate"}
    wrong_key = settings | {"ca_private_key": other.key_pem}
    assert "key of ca_cert" in str(await node.expect_error("update", "db/roles/a", **role, credential_config=wrong_key))
    await node.request("update", "db/roles/a", **role, credential_config=settings | {"ca_private_key": ca.key_pem})
    assert (await node.request("read", "db/roles/a")).data["credential_config"] == settings


async def test_takeover_hold_prevents_rotations_but_not_new_users(node, database):
    await node.core.components.node.takeover_hold.start({}, node.time)
    await try_own_credential(node, "read", "db/creds/app")
    await node.expect_error("update", "db/rotate-root/one")
    await node.expect_error("update", "db/static-roles/fixed", db_name="one", username="app", rotation_period=60)
    assert database.users == {"root": "first", "app": "old"}


async def test_namespace_cannot_use_a_plugin_that_is_not_allowed_for_it(node):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/db", type="database")
    assert "not found in the catalog" in str(await node.expect_error("update", "team/db/config/one", **CONNECTION))


@pytest.mark.parametrize("url", ["sqlserver://sa:p%40ss@db:1433", "sa/p%40ss@db:1521/orcl", "sa:p%40ss@tcp(db)/"])
def test_password_in_a_url_is_removed_from_reads_and_errors(url):
    config = Config(details={"connection_url": url, "api_key": "k/1", "user": "sa"})
    assert describe_details(config)["connection_url"] == url.replace("p%40ss", "xxxxx")
    assert redact_error("sa p%40ss p@ss k/1 k%2F1 new", config, ["new"]) == "sa" + " […]" * 5


async def test_connection_reports_the_pinned_version_as_running(node):
    catalog = node.core.components.plugins.external
    for version in ("v1.0.0", "v2.0.0"):
        await catalog.register(PluginBinary("fake", "database", "fake", "00", version=version))
    await node.request("update", "sys/mounts/versioned", type="database")
    await node.request("update", "versioned/config/one", **CONNECTION, plugin_version="v1.0.0")
    for change, running in (
        ({"pinned_version": "v2.0.0"}, "v2.0.0"),
        ({"pinned_version": ""}, "v1.0.0"),
        ({"versions": {}}, None),
    ):
        await catalog.update("database", "fake", partial(replace, **change))
        data = (await node.request("read", "versioned/config/one")).data
        assert (data["plugin_version"], data.get("running_plugin_version")) == ("v1.0.0", running)
