"""The Kubernetes auth method: pods log in with their service account token."""

from strongroom_node.auth.kubernetes import config, login, roles
from strongroom_node.auth.kubernetes.engine import CONFIG, ROLES, KubernetesEngine
from strongroom_node.auth.kubernetes.probe import create_probe
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.merges import report_former_config
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="kubernetes",
    summary="Authenticates pods with their service account token.",
    create=KubernetesEngine,
    paths=(*config.PATHS, *roles.PATHS, *login.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    has_stateless_login=True,
    get_login_role=login.resolve_login_role,
    renew_login=login.renew,
    token_records=("role/", ROLES),
    restore=RestoreRules(data=(CONFIG.prefix,), roles={"role/": ROLES}, merge=report_former_config),
    help="The Kubernetes TokenReview API validates the token. Roles map service accounts to policies.",
)
