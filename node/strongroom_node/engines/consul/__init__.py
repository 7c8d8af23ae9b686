"""The Consul engine: ACL tokens that are deleted when their leases expire."""

from strongroom_node.engines.consul import config, credentials, roles
from strongroom_node.engines.consul.engine import ACCESS_CONFIG, ConsulEngine
from strongroom_node.sdk.api import EngineType, RestoreRules

ENGINE = EngineType(
    name="consul",
    summary="Generates Consul ACL tokens.",
    create=ConsulEngine,
    paths=(*config.PATHS, *roles.PATHS, *credentials.PATHS),
    secrets=(credentials.TOKEN,),
    list_external_systems=lambda engine: () if ACCESS_CONFIG.get(engine.view) is None else ("",),
    record_checks=(config.RECORD_CHECK,),
    restore=RestoreRules(roles={"roles/": roles.ROLES}, returning={"config/access": ACCESS_CONFIG}),
    help="With the token in config/access, the engine creates a Consul token with a role's policies, roles and "
    "identities for each lease, and deletes it when the lease expires.",
)
