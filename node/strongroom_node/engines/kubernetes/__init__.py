"""The Kubernetes engine: service account tokens, with accounts, roles and bindings that last as long as a lease."""

from strongroom_node.engines.kubernetes import config, credentials, roles
from strongroom_node.engines.kubernetes.engine import CONFIG, ROLES, KubernetesSecretsEngine
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.reservations import RESERVATION_PREFIX
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="kubernetes",
    summary="Generates Kubernetes service account tokens.",
    create=KubernetesSecretsEngine,
    paths=(*config.PATHS, *roles.PATHS, *credentials.PATHS),
    secrets=(credentials.TOKEN,),
    # The external systems that `sys/connections` reports. A configured mount has one, whose name is "".
    list_external_systems=lambda engine: () if CONFIG.get(engine.view) is None else ("",),
    record_checks=(config.RECORD_CHECK,),
    restore=RestoreRules(roles={"roles/": ROLES}, returning={"config": CONFIG}, leased=(RESERVATION_PREFIX,)),
    help="The engine issues tokens of an existing service account, or creates an account with a role's permissions "
    "for each lease and deletes it when the lease expires.",
)
