"""The GCP secrets engine: OAuth access tokens and leased service account keys."""

from strongroom_node.engines.gcp import cleanup, config, impersonation, keys, rolesets, static_accounts, tokens
from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.records import CONFIG, IMPERSONATED_ACCOUNTS, INVENTORIES, ROLESETS, STATIC_ACCOUNTS
from strongroom_node.sdk.cloud.gcp import mount as gcp_mount
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.rotation import root as root_rotation

ENGINE = EngineType(
    name="gcp",
    summary="Generates GCP access tokens and service account keys.",
    create=GCPSecretsEngine,
    paths=(
        *(*config.PATHS, gcp_mount.ROTATE_ROOT),
        *(*rolesets.PATHS, *static_accounts.PATHS, *impersonation.PATHS),
        *(*tokens.PATHS, *keys.PATHS),
    ),
    secrets=(keys.KEY_SECRET_TYPE,),
    tasks=(*gcp_mount.TASKS, cleanup.TASK),
    tear_down=cleanup.clean_up_mount,
    list_external_systems=lambda engine: () if CONFIG.get(engine.view) is None else ("",),
    restore=RestoreRules(
        roles={"impersonated-account/": IMPERSONATED_ACCOUNTS},
        returning={"config": CONFIG, "roleset/": ROLESETS, "static-account/": STATIC_ACCOUNTS},
        credentials=root_rotation.STORAGE_LOCATIONS,
        leased=(INVENTORIES.prefix,),  # disabling the mount deletes what they list
    ),
    help="A roleset has a service account that the engine creates and binds to IAM roles. Static and impersonated "
    "accounts use existing service accounts. Each issues access tokens, or keys that are deleted when "
    "their lease expires.",
)
