"""The Nomad engine: ACL tokens that are deleted when their leases expire."""

from strongroom_node.engines.nomad import config, credentials, roles
from strongroom_node.engines.nomad.engine import ACCESS_CONFIG, NomadEngine
from strongroom_node.sdk.api import EngineType, RestoreRules

ENGINE = EngineType(
    name="nomad",
    summary="Generates Nomad ACL tokens.",
    create=NomadEngine,
    paths=(*config.PATHS, *roles.PATHS, *credentials.PATHS),
    secrets=(credentials.TOKEN,),
    tasks=(credentials.DELETE_AGAIN,),
    # The names of the configured external systems. A mount has at most one Nomad cluster, whose name is "".
    list_external_systems=lambda engine: () if ACCESS_CONFIG.get(engine.view) is None else ("",),
    record_checks=(config.RECORD_CHECK,),
    restore=RestoreRules(
        data=(config.LEASE_CONFIG.prefix,), roles={"role/": roles.ROLES}, returning={"config/access": ACCESS_CONFIG}
    ),
    help="With the management token in config/access, the engine creates a Nomad token with a role's policies for "
    "each lease, and deletes it when the lease expires.",
)
