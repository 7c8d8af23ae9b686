"""The database secrets engine: dynamic credentials and automatic password rotation."""

from strongroom_node.engines.database import connections, credentials, roles, root, static_roles, unleased
from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.records import CONFIGS
from strongroom_node.engines.database.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="database",
    summary="Generates dynamic database credentials.",
    create=DatabaseEngine,
    paths=(*connections.PATHS, *roles.PATHS, *credentials.PATHS, *static_roles.PATHS, *root.PATHS, *unleased.PATHS),
    tasks=(static_roles.ROTATION_TASK, root.ROTATION_TASK),
    secrets=(credentials.USER_SECRET,),
    list_external_systems=lambda engine: CONFIGS.names(engine.view),
    periodic=DatabaseEngine.close_idle_sessions,
    periodic_during_takeover_hold=DatabaseEngine.close_idle_sessions,
    record_checks=(connections.RECORD_CHECK, roles.RECORD_CHECK),
    restore=RESTORE_RULES,
    help="Applications request a database user and password instead of storing one. The user is deleted "
    "when its lease expires. Static roles rotate the passwords of existing users.",
)
