"""The database secrets engine: dynamic credentials and automatic password rotation."""

from strongroom_node.engines.database import connections, credentials, roles, root, static_roles, unleased
from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.records import CONFIGS
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="database",
    summary="Makes users of databases that end by themselves.",
    make=DatabaseEngine,
    paths=(*connections.PATHS, *roles.PATHS, *credentials.PATHS, *static_roles.PATHS, *root.PATHS, *unleased.PATHS),
    tasks=(static_roles.ROTATE, root.ROTATE),
    secrets=(credentials.USER,),
    connections=lambda engine: CONFIGS.names(engine.view),
    periodic=DatabaseEngine.close_idle_sessions,
    help="A program asks for a user of a database, with a password, instead of keeping one. The user is removed with "
    "its lease. Passwords of users that exist already can be changed regularly.",
)
