"""The table of the collections that requests iterate over. The manual has the same rows, which a test checks.

The stall benchmark and `tests/node/system/test_crowds.py` run the crowds of every row.
"""

from typing import NamedTuple

from support.samples.crowds import CROWDS

from strongroom_node.auth.aws.documents import CERTIFICATES_MAX
from strongroom_node.core.shares import OPEN_SHARES_MAX
from strongroom_node.engines.database.records import CONNECTIONS_MAX
from strongroom_node.engines.identity.merge import SOURCES_MAX, TENANT_RECORDS_MAX
from strongroom_node.engines.pki_external_ca import records as external_ca
from strongroom_node.engines.pki_external_ca.dns.providers import PROVIDERS_MAX
from strongroom_node.engines.pki_external_ca.paths import orders as external_ca_orders
from strongroom_node.engines.ssh.issuer_store import ISSUERS_MAX
from strongroom_node.identity.groups import GROUPS_MAX
from strongroom_node.identity.mfa.store import METHODS_MAX
from strongroom_node.sdk.records import ROLES_MAX
from strongroom_node.system.events.webhooks import WEBHOOKS_MAX
from strongroom_node.system.external_keys import CONFIGS_MAX, KEYS_MAX
from strongroom_node.system.sync.associations import ASSOCIATIONS_MAX
from strongroom_node.system.sync.destinations import DESTINATIONS_MAX


class Row(NamedTuple):
    """A collection. `crowds` and `sites` are separated by spaces, and a row without a `maximum` needs a crowd."""

    name: str
    maximum: int | None
    crowds: str
    sites: str
    """The places that list the collection, as `support.costs.listing_sites` names them."""


ROWS = (
    Row(
        "MFA methods of a namespace",
        METHODS_MAX,
        "mfa-methods",
        "identity/mfa/store:METHOD_PREFIX identity/mfa/store:prefix",
    ),
    Row(
        "Groups of an entity, or ancestors of a group",
        GROUPS_MAX,
        "memberships group-hierarchy",
        "identity/groups:ENTITY_GROUP identity/groups:GROUP_PARENT engines/identity/group:GROUP_PARENT",
    ),
    Row("Entities in one merge", SOURCES_MAX, "merged-entities", ""),
    Row(
        "Entities plus their memberships in one merge, outside the root namespace",
        TENANT_RECORDS_MAX,
        "merged-memberships",
        "",
    ),
    Row(
        "Roles of an engine with an external system",
        ROLES_MAX,
        "",
        "engines/aws/static_roles:prefix engines/ldap/records:prefix",
    ),
    Row(
        "Connections of a database mount",
        CONNECTIONS_MAX,
        "",
        "engines/database/__init__:CONFIGS engines/database/connections:CONFIGS system/mounts/plugin_consumers:CONFIGS",
    ),
    Row("Issuers of an SSH mount", ISSUERS_MAX, "", "engines/ssh/ca:prefix engines/ssh/issuer_store:prefix"),
    Row(
        "Accounts of a `pki-external-ca` mount",
        external_ca.ACCOUNTS_MAX,
        "",
        "engines/pki_external_ca/paths/accounts:prefix engines/pki_external_ca/paths/accounts:ACCOUNTS "
        "engines/pki_external_ca/engine:STAGED_KEYS",
    ),
    Row(
        "DNS providers of one type in such a mount", PROVIDERS_MAX, "", "engines/pki_external_ca/dns/providers:records"
    ),
    Row("Roles of such a mount", external_ca.ROLES_MAX, "", "engines/pki_external_ca/paths/accounts:ROLES"),
    Row(
        "Stored orders of such a mount",
        external_ca_orders.STORED_ORDERS_MAX,
        "public-certificates",
        "engines/pki_external_ca/workflow:ORDERS engines/pki_external_ca/inventory:prefix",
    ),
    Row(
        "Sets of names with a certificate from one of its roles",
        external_ca_orders.SERIES_PER_ROLE_MAX,
        "",
        "engines/pki_external_ca/order_store:prefix engines/pki_external_ca/paths/orders:prefix",
    ),
    Row(
        "Active orders of one of its roles (429 above the limit)",
        external_ca_orders.OPEN_ORDERS_PER_ROLE_MAX,
        "",
        "engines/pki_external_ca/order_store:OPEN_INDEX engines/pki_external_ca/paths/accounts:OPEN_INDEX "
        "engines/pki_external_ca/paths/orders:OPEN_INDEX",
    ),
    Row(
        "Active orders of a namespace (429 above the limit)",
        external_ca_orders.OPEN_ORDERS_PER_NAMESPACE_MAX,
        "",
        "expiration/tasks:task/",
    ),
    Row("Certificates of an AWS auth method", CERTIFICATES_MAX, "", "auth/aws/documents:CERTIFICATES"),
    Row("Open shares of a sender", OPEN_SHARES_MAX, "", "core/shares:sender/"),
    Row("Sync destinations", DESTINATIONS_MAX, "", "sync/store:destinations system/sync/destinations:destinations/"),
    Row(
        "Associations of a sync destination",
        ASSOCIATIONS_MAX,
        "",
        "sync/store:associations/ system/sync/associations:associations/ system/sync/associations:queue",
    ),
    Row("External key configurations", CONFIGS_MAX, "", "external_keys/service:CONFIGS system/external_keys:CONFIGS"),
    Row("External keys of a configuration", KEYS_MAX, "", "external_keys/service:prefix system/external_keys:prefix"),
    Row("Webhooks", WEBHOOKS_MAX, "", "system/events/webhooks:CONFIGS webhooks/store:CONFIGS"),
    Row("Login enforcements", None, "mfa-enforcements", "identity/mfa/store:ENFORCEMENT_PREFIX"),
    Row(
        "Entities and aliases",
        None,
        "entities entity-batches",
        "engines/identity/engine:index_prefix engines/identity/entity:ENTITY engines/identity/entity_alias:ALIAS "
        "identity/store:ENTITY identity/mfa/store:SECRET_PREFIX",
    ),
    Row(
        "Groups and their members",
        None,
        "groups members",
        "engines/identity/group:GROUP engines/identity/group_alias:GROUP_ALIAS identity/groups:GROUP_CHILD "
        "identity/groups:GROUP_MEMBER",
    ),
    Row(
        "SCIM resources",
        None,
        "scim-users",
        "engines/identity/scim/clients:CLIENT engines/identity/scim/documents:build_external_id_prefix "
        "engines/identity/scim/documents:build_resource_prefix engines/identity/scim/documents:prefix "
        "engines/identity/scim/resources:offset",
    ),
    Row(
        "OIDC clients, providers, roles and keys",
        None,
        "oidc-clients oidc-providers oidc-roles oidc-keys",
        "engines/identity/oidc/clients:CLIENTS engines/identity/oidc/providers:CLIENTS "
        "engines/identity/oidc/providers:PROVIDERS engines/identity/oidc/store:CLIENTS "
        "engines/identity/oidc/store:PROVIDERS engines/identity/oidc/store:ROLES engines/identity/oidc/tokens:KEYS",
    ),
    Row(
        "Stored policies",
        None,
        "policies password-policies conditional-rules",
        "policy/store:_acl_policies policy/store:_expiries policy/store:_password_policies",
    ),
    Row(
        "Tokens and leases",
        None,
        "tokens",
        "expiration/leases:id/ expiration/leases:irrevocable system/leases:prefix tokens/store:accessor",
    ),
    Row("Namespaces", None, "namespaces", ""),
    Row(
        "Mounts, including disabled ones",
        None,
        "mounts disabled-mounts",
        "core/mounts/table:prefix core/mounts/trash:_view engines/identity/role_id_aliases:ALIAS_NAME",
    ),
    Row("Rate limit quotas", None, "quotas", "quotas/store:_RULES_PREFIX"),
    Row(
        "Secrets",
        None,
        "secrets kv1-secrets",
        "engines/kv/catalog:METADATA engines/kv/catalog:UNVERSIONED_PREFIX engines/kv/v1:UNVERSIONED_PREFIX "
        "engines/cubbyhole/__init__:build_storage_path system/kv_tools/move:move",
    ),
    Row(
        "Other roles, users and secret IDs",
        None,
        "users token-roles ssh-roles cert-roles secret-ids",
        "sdk/records:prefix sdk/records:self auth/approle/secret_ids:prefix auth/cert/engine:ROLES "
        "engines/ssh/issuers:ROLES engines/ssh/otp:ROLES engines/ssh/roles:ROLES engines/pki/issuer_expiry:ROLES "
        "auth/jwt/config:prefix",
    ),
    Row("CRLs of a cert auth method", None, "crls", "auth/cert/engine:CRLS auth/cert/login:prefix"),
    Row(
        "Certificates, ACME accounts and bindings",
        None,
        "certificates acme-bindings",
        "engines/pki/paths/revoke:DEFERRED_REVOCATION_PREFIX engines/pki/paths/search:prefix "
        "engines/pki/acme/accounts:EXTERNAL_ACCOUNT_BINDINGS engines/pki/acme/management:ACCOUNTS",
    ),
    Row("Access and deny lists of an AWS auth method", None, "aws-instances", "auth/aws/lists:list_name"),
)

OTHER_SITES = {
    "its callers pass a page size, or have a row": (
        "events/retention:_PREFIX expiration/revocation_queues:prefix lease_index/index:due "
        "lease_index/index:token/ namespaces/ledger:for_view sync/store:queue/ sdk/concurrency/record_scan:_prefix "
        "identity/alias_index:prefix sync/store:secrets/"
    ),
    "the server adds records by time or by external system": (
        "audit/anchors:_view audit/anchors:chain usage/census:_view engines/pki/acme/quotas:prefix "
        "system/cluster/raft:leader_history expiration/revocation_queues:POSTPONED_INDEX "
        "sdk/rotation/root:self._deletions"
    ),
    "it reads a page at a time, and yields after each move": "engines/kv/move_journal:MOVES system/kv_tools/undo:move_search",
    "it reads a page at a time, and yields between the share links": "core/shares:expiry/",
    "it lists only the aliases of one entity": "identity/mount_aliases:each",
    "`CredentialIndex.load_records` yields between the records": (
        "system/policy_tools/principals:engine system/policy_tools/successors:_engine"
    ),
    "it lists only the deleted namespaces of one name": "namespaces/trash:prefix",
    "the loop waits for a commit or an external system after each record": (
        "engines/azure/roles:APPLICATIONS engines/gcp/cleanup:INVENTORIES"
    ),
    "only an operator of the root namespace adds the records or lists them": (
        "core/hold:REPORT_PREFIX core/mounts/external:kind core/mounts/plugins:self.external "
        "ha/catch_up/ledger:_LEASES ha/catch_up/ledger:_WRITES backup/log_archive/service:_progress_view "
        "backup/snapshots/restore_keys:share_backups "
        "backup/snapshots/opener:statuses backup/snapshots/restorer:schedules backup/snapshots/restorer:view "
        "system/mounts/plugin_pins:engine.components.plugins.external system/mounts/plugins:plugins.external "
        "backup/log_archive/drill:results_tx system/events/webhooks:engine.components.plugins.external"
    ),
    "a background scan of the active node paces itself over the names": (
        "runtime/problems/rejected_records:view sdk/records:prefix"
    ),
    "a snapshot restore paces itself over the names": (
        "auth/approle/restore:ROLES engines/aws/restore:STATIC_ROLES engines/database/restore:CONFIGS "
        "engines/database/restore:STATIC_ROLES engines/ldap/restore:ACCOUNTS engines/pki/restore:CRL_PREFIX "
        "engines/pki/restore:_KEYS.records engines/pki/restore:self.records engines/pki_external_ca/restore:ROLES "
        "identity/restore:index namespaces/deletion:view namespaces/ledger:names restore/contents:parent "
        "restore/credentials:NAMESPACE_PREFIX restore/credentials:get_child_names_view "
        "restore/credentials:records_view restore/report:view engines/pki/restore:DEFERRED_REVOCATION_PREFIX "
        "engines/transit/restore:TRASH"
    ),
    "an external plugin lists its own keys": (
        "plugin_host/backend/callbacks:prefix plugin_host/backend/storage:_LONG_PREFIX "
        "plugin_host/backend/storage:directory"
    ),
}
"""The listings that need no row, by the reason."""

ROW_CROWDS = {name: CROWDS[name] for row in ROWS for name in row.crowds.split()}
