"""The configuration, roles and leases of a RabbitMQ mount survive a takeover. RabbitMQ itself is a fake."""

import json
from types import SimpleNamespace

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = pytest.mark.interop


@estate
def broker(source):
    fake = source.enter(running_rabbitmq())
    source.post("sys/mounts/mq", type="rabbitmq")
    source.post(
        "mq/config/connection", **fake.connection, verify_connection=False, username_template="old-{{random 8}}"
    )
    source.post("mq/config/lease", ttl="1h", max_ttl="9h")
    source.post(
        "mq/roles/app",
        tags="management",
        vhosts=json.dumps({"/": {"configure": "a", "write": "b", "read": "c"}}),
        vhost_topics=json.dumps({"/": {"amq.topic": {"write": "d", "read": "e"}}}),
    )
    reads = {path: source.get(path) for path in ("mq/config/lease", "mq/roles/app")}
    return SimpleNamespace(fake=fake, reads=reads, lease=source.call("GET", "mq/creds/app"))


def test_new_rabbitmq_user_gets_the_same_permissions_after_the_takeover(server, broker):
    if not server.is_reference:  # with another estate's audit device, Vault fails to read a role that has topics
        assert_same_reads(server, broker.reads)
    assert server.list_omitted("mq/") == {}
    username = server.get("mq/creds/app")["username"]
    assert username.startswith("old-")
    assert broker.fake.users[username]["permissions"] == {"/": {"configure": "a", "write": "b", "read": "c"}}


def test_lease_renews_and_its_revocation_deletes_the_user(server, broker):
    assert server.post("sys/leases/renew", lease_id=broker.lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert broker.lease["data"]["username"] in broker.fake.users
    server.post("sys/leases/revoke", lease_id=broker.lease["lease_id"], sync=True)
    assert broker.lease["data"]["username"] not in broker.fake.users
