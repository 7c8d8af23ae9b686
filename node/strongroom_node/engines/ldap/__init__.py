"""The LDAP engine: dynamic accounts, rotated passwords of existing accounts, and a check-out library."""

from strongroom_node.engines.ldap import check_outs, config, credentials, library, roles, root, static_roles
from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.records import CONFIG
from strongroom_node.engines.ldap.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="ldap",
    summary="Manages accounts and passwords in an LDAP directory.",
    create=LDAPSecretsEngine,
    # `library/<name>/status` also matches the path pattern of a library set, so the check-out paths come first.
    paths=(
        *config.PATHS,
        *root.PATHS,
        *roles.PATHS,
        *credentials.PATHS,
        *static_roles.PATHS,
        *check_outs.PATHS,
        *library.PATHS,
    ),
    secrets=(credentials.ACCOUNT, check_outs.CHECK_OUT),
    tasks=(root.ROTATE, static_roles.ROTATE, library.ROTATE),
    list_external_systems=lambda engine: () if CONFIG.get(engine.view) is None else ("",),
    record_checks=(config.RECORD_CHECK,),
    restore=RESTORE_RULES,
    help="Using the bind account in config, the engine creates an entry from LDIF for each lease, rotates the "
    "passwords of static roles, and lets callers check out the service accounts of library sets.",
)
