"""Dynamic RabbitMQ users: permissions, revocation and cleanup after failures."""

import itertools

import pytest
from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.engines import registry
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
VHOSTS = '{"/": {"configure": ".*", "write": ".*", "read": ".*"}}'
TOPICS = '{"/": {"amq.topic": {"read": "^a"}}}'


@pytest.fixture(autouse=True)
async def role(node):
    await node.request("update", "rabbitmq/roles/app", tags="management", vhosts=VHOSTS, vhost_topics=TOPICS)


async def revoke_all(node):
    await node.request("update", "sys/leases/revoke-prefix/rabbitmq/creds", sync=True)


async def test_user_is_created_renewed_and_deleted_with_its_lease(node, rabbitmq):
    await node.request("update", "rabbitmq/config/lease", ttl=1800, max_ttl=2700)
    response = await node.request("read", "rabbitmq/creds/app")
    assert rabbitmq.users == {
        response.data["username"]: {
            "password": response.data["password"],
            "tags": "management",
            "permissions": {"/": ALL},
            "topic-permissions": {"amq.topic": {"write": "", "read": "^a"}},
        }
    }
    assert response.data["username"].startswith("token-")
    assert response.secret.ttl == 1800
    node.time += 1000
    renewed = await node.request("update", "sys/leases/renew", lease_id=response.secret.lease_id)
    assert renewed.secret.ttl == 1700
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert not rabbitmq.users


@pytest.mark.integration
async def test_user_is_deleted_if_creation_is_interrupted_at_any_call(node, rabbitmq):
    for number, failure_point in itertools.product((1, 2, 3), ("before", "after")):
        rabbitmq.changes.clear()
        rabbitmq.fail_at[number] = failure_point
        assert isinstance(await node.expect_error("read", "rabbitmq/creds/app"), SystemUnreachable)
        assert len(rabbitmq.users) == (number > 1 or failure_point == "after")
        node.time += 61
        await revoke_all(node)
        assert not rabbitmq.users
        rabbitmq.users[rabbitmq.changes[0].rpartition("/")[2]] = {}  # a delayed creation takes effect
        node.time += 601
        await revoke_all(node)
        assert not rabbitmq.users


async def test_no_user_remains_if_rabbitmq_rejects_its_permissions(node, rabbitmq):
    for vhosts, reason in (
        ('{"other": {"read": ".*"}}', "vhost_or_user_not_found"),
        ('{"/": {"read": "("}}', "invalid_regexp"),
    ):
        await node.request("update", "rabbitmq/roles/app", vhosts=vhosts)
        error = await node.expect_error("read", "rabbitmq/creds/app")
        assert isinstance(error, BadRequest)
        assert error.messages[0].endswith(f": {reason}")
        assert not rabbitmq.users
        changes = len(rabbitmq.changes)
        await revoke_all(node)
        assert len(rabbitmq.changes) == changes


async def test_regex_characters_in_a_display_name_are_replaced(node, rabbitmq):
    """RabbitMQ substitutes usernames unescaped into patterns such as `^{username}[.]`."""
    await mount_scripted(node, "s")
    await node.policy("reader", 'path "rabbitmq/creds/app" { capabilities = ["read"] }')
    caller = await log_in(node, "s", alias="a", display_name="ann.b@example.com|.*|x", token={"policies": ["reader"]})
    response = await node.request("read", "rabbitmq/creds/app", caller.client_token)
    assert response.data["username"].startswith("s-ann.b@example.com_.__x-")


async def test_existing_user_with_the_same_name_is_not_deleted(node, rabbitmq):
    rabbitmq.users[user := f"app-{int(node.time)}"] = {"password": "own"}
    await node.request(
        "update",
        "rabbitmq/config/connection",
        username_template="app-{{ unix_time }}",
        **rabbitmq.connection,
    )
    assert "already exists in RabbitMQ" in (await node.expect_error("read", "rabbitmq/creds/app")).messages[0]
    await revoke_all(node)
    assert rabbitmq.users == {user: {"password": "own"}}


async def test_wrong_admin_password_is_reported_as_a_rejection_by_rabbitmq(node, rabbitmq):
    await node.request(
        "update",
        "rabbitmq/config/connection",
        **rabbitmq.connection | {"password": "x"},
        verify_connection=False,
    )
    error = await node.expect_error("read", "rabbitmq/creds/app")
    assert isinstance(error, SystemRejected)
    assert error.messages == ("RabbitMQ rejected vault: Login failed",)


async def test_404_from_a_wrong_url_does_not_count_as_revoked(node, rabbitmq):
    response = await node.request("read", "rabbitmq/creds/app")
    lease = {"lease_id": response.secret.lease_id}
    wrong_connection = rabbitmq.connection | {
        "connection_uri": f"{rabbitmq.address}/moved",
        "verify_connection": False,
    }
    await node.request("update", "rabbitmq/config/connection", **wrong_connection)
    assert isinstance(await node.expect_error("update", "sys/leases/revoke", sync=True, **lease), SystemRejected)
    await node.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
    await node.request("update", "sys/leases/revoke", sync=True, **lease)
    assert not rabbitmq.users


async def test_credentials_for_an_unknown_role_are_rejected(node):
    assert (await node.expect_error("read", "rabbitmq/creds/other")).messages == ("unknown role: other",)


@pytest.mark.parametrize(("is_plugin", "last_ttl"), [(False, 5000), (True, 700)])
async def test_renewal_follows_a_max_ttl_that_is_lowered_raised_or_removed(node, monkeypatch, is_plugin, last_ttl):
    await node.request("update", "rabbitmq/config/lease", ttl=60, max_ttl=100)
    lease_id = (await node.request("read", "rabbitmq/creds/app")).secret.lease_id
    if is_plugin:
        monkeypatch.setattr(registry, "BUILTIN", {})
    for seconds, max_ttl, expected in ((0, 80, 80), (0, 900, 900), (200, 0, last_ttl)):
        node.time += seconds
        await node.request("update", "rabbitmq/config/lease", ttl=60, max_ttl=max_ttl)
        renewed = await node.request("update", "sys/leases/renew", lease_id=lease_id, increment=5000)
        assert renewed.secret.ttl == expected
