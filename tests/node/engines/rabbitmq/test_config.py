"""Validation of RabbitMQ connections and roles."""

import pytest
from support.servers.server import free_port

from strongroom_node.sdk.errors import BadRequest


async def test_invalid_connection_config_is_rejected(node, rabbitmq):
    for changes, reason in (
        ({"connection_uri": ""}, "missing connection_uri"),
        ({"username": ""}, "missing username"),
        ({"password": ""}, "missing password"),
        ({"connection_uri": "amqp://x"}, "connection_uri is not a valid HTTP"),
        ({"username_template": "{{ .RoleName }}"}, "the same name each time"),
        ({"username_template": "{{ .Role }}"}, r"no field \.Role"),
    ):
        with pytest.raises(BadRequest, match=reason):
            raise await node.expect_error("update", "rabbitmq/config/connection", **rabbitmq.connection | changes)


async def test_connection_is_verified_before_it_is_stored(node, rabbitmq):
    for changes, reason in (
        ({"password": "x"}, "RabbitMQ rejected vault: Login failed"),
        ({"connection_uri": f"http://127.0.0.1:{free_port()}"}, "cannot connect: connection refused"),
        ({"connection_uri": f"{rabbitmq.address}/x"}, "connection_uri does not point to the management API"),
    ):
        error = await node.expect_error("update", "rabbitmq/config/connection", **rabbitmq.connection | changes)
        assert isinstance(error, BadRequest)
        assert error.messages == (f"failed to validate the connection: {reason}",)
    rabbitmq.tags = ["management"]
    error = await node.expect_error("update", "rabbitmq/config/connection", **rabbitmq.connection)
    assert error.messages == ("failed to validate the connection: vault is not an administrator",)


async def test_invalid_role_is_rejected(node):
    for fields, reason in (
        ({}, "both tags and vhosts not specified"),
        ({"vhosts": "/"}, "failed to unmarshal vhosts"),
        ({"vhosts": "[" * 100_000}, "failed to unmarshal vhosts"),
        (
            {"vhosts": '{"/": {"reed": ".*"}}'},
            "vhosts: / has the unknown key 'reed'; valid keys are configure, read, write",
        ),
        (
            {"tags": "a", "vhost_topics": '{"/": {"x": {"configure": ""}}}'},
            "vhost_topics: x has the unknown key 'configure'",
        ),
    ):
        with pytest.raises(BadRequest, match=reason):
            raise await node.expect_error("update", "rabbitmq/roles/app", **fields)


@pytest.mark.parametrize("vhost", [".", ".."])
async def test_virtual_host_that_is_a_dot_segment_reaches_no_other_route(node, rabbitmq, vhost):
    await node.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
    await node.request("update", "rabbitmq/roles/dots", vhosts=f'{{"{vhost}": {{"read": ".*"}}}}')
    with pytest.raises(BadRequest, match="cannot be a name"):
        await node.request("read", "rabbitmq/creds/dots")
