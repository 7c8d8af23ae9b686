"""The RabbitMQ engine: dynamic users that are deleted when their leases expire."""

from strongroom_node.engines.rabbitmq import config, credentials
from strongroom_node.engines.rabbitmq.engine import CONNECTION, RabbitMQEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="rabbitmq",
    summary="Makes users of RabbitMQ that end by themselves.",
    make=RabbitMQEngine,
    paths=(*config.PATHS, *credentials.PATHS),
    secrets=(credentials.USER,),
    connections=lambda engine: () if CONNECTION.get(engine.view) is None else ("",),
    help="As the administrator of config/connection the engine makes a user for each lease, with the rights of a role, "
    "and removes it when the lease ends.",
)
