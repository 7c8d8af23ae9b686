"""The RabbitMQ engine: dynamic users that are deleted when their leases expire."""

from strongroom_node.engines.rabbitmq import config, credentials
from strongroom_node.engines.rabbitmq.engine import CONNECTION, LEASE, ROLES, RabbitMQEngine
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="rabbitmq",
    summary="Generates dynamic RabbitMQ credentials.",
    create=RabbitMQEngine,
    paths=(*config.PATHS, *credentials.PATHS),
    secrets=(credentials.USER,),
    list_external_systems=lambda engine: () if CONNECTION.get(engine.view) is None else ("",),
    restore=RestoreRules(data=(LEASE.prefix,), roles={"roles/": ROLES}, returning={"config/connection": CONNECTION}),
    help="Using the administrator credentials in config/connection, the engine creates a user with a role's "
    "permissions for each lease, and deletes it when the lease expires.",
)
