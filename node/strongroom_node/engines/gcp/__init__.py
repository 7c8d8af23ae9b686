"""The GCP secrets engine: OAuth access tokens and leased service account keys."""

from strongroom_node.engines.gcp import cleanup, config, impersonation, keys, rolesets, static_accounts, tokens
from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.records import CONFIG
from strongroom_node.sdk.cloud.gcp import mount as gcp_mount
from strongroom_node.sdk.engine import EngineType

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
    help="A roleset has a service account that the engine creates and binds to IAM roles. Static and impersonated "
    "accounts use existing service accounts. Each issues access tokens, or keys that are deleted when "
    "their lease expires.",
)
