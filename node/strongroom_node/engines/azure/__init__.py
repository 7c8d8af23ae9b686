"""The Azure engine: service principals and application passwords that are deleted when their leases expire."""

from strongroom_node.engines.azure import cleanup, config, credentials, roles
from strongroom_node.engines.azure.engine import CONFIG, AzureSecretsEngine
from strongroom_node.engines.azure.restore import RESTORE_RULES
from strongroom_node.sdk.cloud.azure import rotation as azure_rotation
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="azure",
    summary="Generates dynamic Azure service principals and passwords.",
    create=AzureSecretsEngine,
    paths=(*config.PATHS, *azure_rotation.PATHS, *roles.PATHS, *credentials.PATHS),
    secrets=(credentials.SERVICE_PRINCIPAL, credentials.PASSWORD),
    tasks=(*azure_rotation.TASKS, cleanup.TASK),
    # A configured mount has one connection, whose name is empty.
    list_external_systems=lambda engine: () if CONFIG.get(engine.view) is None else ("",),
    tear_down=roles.tear_down,
    record_checks=(roles.RECORD_CHECK,),
    restore=RESTORE_RULES,
    help="For each lease, the engine creates a service principal with a role's Azure roles and groups, "
    "or adds a password to an existing application.",
)
