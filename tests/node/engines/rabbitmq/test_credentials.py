"""Users of RabbitMQ, with the rights of their role, and removed with their lease."""

import itertools

import pytest
from support.fakes.scripted_auth import log_in, mount_scripted

from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
VHOSTS = '{"/": {"configure": ".*", "write": ".*", "read": ".*"}}'
TOPICS = '{"/": {"amq.topic": {"read": "^a"}}}'


@pytest.fixture(autouse=True)
async def role(node):
    await node.request("update", "rabbitmq/roles/app", tags="management", vhosts=VHOSTS, vhost_topics=TOPICS)


async def remove_all(node):
    await node.request("update", "sys/leases/revoke-prefix/rabbitmq/creds", sync=True)


async def test_a_user_lasts_as_long_as_its_lease(node, rabbitmq):
    await node.request("update", "rabbitmq/config/lease", ttl=1800, max_ttl=2700)
    made = await node.request("read", "rabbitmq/creds/app")
    assert rabbitmq.users == {
        made.data["username"]: {
            "password": made.data["password"],
            "tags": "management",
            "permissions": {"/": ALL},
            "topic-permissions": {"amq.topic": {"write": "", "read": "^a"}},
        }
    }
    assert made.data["username"].startswith("token-")
    assert made.secret.ttl == 1800
    node.time += 1000
    renewed = await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id)
    assert renewed.secret.ttl == 1700
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert not rabbitmq.users


@pytest.mark.integration
async def test_a_user_whose_making_was_cut_off_at_any_question_is_removed(node, rabbitmq):
    for number, how in itertools.product((1, 2, 3), ("before", "after")):
        rabbitmq.changes.clear()
        rabbitmq.fail_at[number] = how
        assert isinstance(await node.expect_error("read", "rabbitmq/creds/app"), SystemUnreachable)
        assert len(rabbitmq.users) == (number > 1 or how == "after")
        node.time += 61
        await remove_all(node)
        assert not rabbitmq.users
        rabbitmq.users[rabbitmq.changes[0].rpartition("/")[2]] = {}  # what stood still for long, and went on
        node.time += 601
        await remove_all(node)
        assert not rabbitmq.users


async def test_what_is_refused_leaves_nothing(node, rabbitmq):
    for vhosts, reason in (
        ('{"other": {"read": ".*"}}', "vhost_or_user_not_found"),
        ('{"/": {"read": "("}}', "invalid_regexp"),
    ):
        await node.request("update", "rabbitmq/roles/app", vhosts=vhosts)
        refusal = await node.expect_error("read", "rabbitmq/creds/app")
        assert isinstance(refusal, BadRequest)
        assert refusal.messages[0].endswith(f": {reason}")
        assert not rabbitmq.users
        changes = len(rabbitmq.changes)
        await remove_all(node)
        assert len(rabbitmq.changes) == changes


async def test_no_name_is_a_pattern(node, rabbitmq):
    """RabbitMQ puts names as they are into patterns such as `^{username}[.]`."""
    await mount_scripted(node, "s")
    await node.policy("reader", 'path "rabbitmq/creds/app" { capabilities = ["read"] }')
    caller = await log_in(node, "s", alias="a", display_name="ann.b@example.com|.*|x", token={"policies": ["reader"]})
    made = await node.request("read", "rabbitmq/creds/app", caller.client_token)
    assert made.data["username"].startswith("s-ann.b@example.com_.__x-")


async def test_a_user_that_is_there_is_spared(node, rabbitmq):
    rabbitmq.users[user := f"app-{int(node.time)}"] = {"password": "own"}
    await node.request(
        "update",
        "rabbitmq/config/connection",
        username_template="app-{{ unix_time }}",
        **rabbitmq.connection,
    )
    assert "has a user" in (await node.expect_error("read", "rabbitmq/creds/app")).messages[0]
    await remove_all(node)
    assert rabbitmq.users == {user: {"password": "own"}}


async def test_a_wrong_administrator_is_the_operators_to_mend(node, rabbitmq):
    await node.request(
        "update",
        "rabbitmq/config/connection",
        **rabbitmq.connection | {"password": "x"},
        verify_connection=False,
    )
    refusal = await node.expect_error("read", "rabbitmq/creds/app")
    assert isinstance(refusal, SystemRejected)
    assert refusal.messages == ("RabbitMQ rejected vault: Login failed",)


async def test_a_user_is_not_taken_for_removed_because_somebody_else_answers(node, rabbitmq):
    made = await node.request("read", "rabbitmq/creds/app")
    lease = {"lease_id": made.secret.lease_id}
    elsewhere = rabbitmq.connection | {
        "connection_uri": f"{rabbitmq.address}/moved",
        "verify_connection": False,
    }
    await node.request("update", "rabbitmq/config/connection", **elsewhere)
    assert isinstance(await node.expect_error("update", "sys/leases/revoke", sync=True, **lease), SystemRejected)
    await node.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
    await node.request("update", "sys/leases/revoke", sync=True, **lease)
    assert not rabbitmq.users


async def test_an_unknown_role(node):
    assert (await node.expect_error("read", "rabbitmq/creds/other")).messages == ("unknown role: other",)
