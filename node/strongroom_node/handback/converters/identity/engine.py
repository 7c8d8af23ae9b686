"""The converter of the `identity/` mount, with the login MFA and the OIDC records of its namespace."""

from typing import Final

from strongroom_node.engines.identity.imported import ImportedAlias
from strongroom_node.engines.identity.oidc.records import Grant, OIDCRecord
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.identity import entities, groups, mfa, oidc
from strongroom_node.identity import keys, scim
from strongroom_node.identity.mfa.pending import PendingLogin
from strongroom_node.identity.mfa.records import MFAAttempts
from strongroom_node.identity.offboarding import Offboarding

NOT_RETURNED: Final = (
    Grant,
    ImportedAlias,
    MFAAttempts,
    Offboarding,
    OIDCRecord,
    PendingLogin,
    scim.SCIMClient,
    scim.SCIMResource,
)

_INDEXES: Final = (
    *(keys.ENTITY_NAME, keys.ENTITY_MERGED, keys.ENTITY_GROUP, keys.ENTITY_MEMBERSHIP_MARKER, keys.ALIAS),
    *(keys.ALIAS_NAME, keys.GROUP_NAME, keys.GROUP_MEMBER, keys.GROUP_SIZE, keys.GROUP_CHILD, keys.GROUP_PARENT),
    *(keys.GROUP_ALIAS, keys.GROUP_ALIAS_NAME, keys.ALIAS_SALT),
)


def convert(mount: HandbackMount) -> None:
    """Convert the identity records of a namespace."""
    methods = mfa.convert_methods(mount.namespace)
    mfa.convert_enforcements(mount.namespace, methods)
    entities.convert_entities(mount, methods)
    groups.convert_groups(mount)
    oidc.convert_oidc(mount)
    mfa.discard_unused_records(mount.namespace)
    mount.discard(*_INDEXES)
    for record in mount.scan(scim.CLIENT):
        reason = "its users and groups return as ordinary ones, and the identity provider no longer deactivates them"
        mount.omit(scim.CLIENT + record.name, reason, record)
    mount.discard(scim.PREFIX)
    mount.discard(keys.ENTITY_OFFBOARDED)  # no token returns, and the entity stays disabled


CONVERTER: Final = HandbackConverter(convert)
