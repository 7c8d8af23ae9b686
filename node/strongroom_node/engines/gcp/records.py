"""The stored records of a gcp mount."""

from typing import Final

import msgspec

from strongroom_node.sdk.cloud.gcp.client import ServiceAccountKey
from strongroom_node.sdk.cloud.gcp.iam import AccountName
from strongroom_node.sdk.cloud.gcp.mount import GCPConfig
from strongroom_node.sdk.records import ROLES_MAX, Records

ACCESS_TOKEN: Final = "access_token"
SERVICE_ACCOUNT_KEY: Final = "service_account_key"
"""`ACCESS_TOKEN` and this constant are the two values of `secret_type`."""

IMPORTED_TAG: Final = "imported"
"""The `creation_tag` of a roleset's service account that was migrated from Vault. Only its email identifies it."""

Bindings = dict[str, tuple[str, ...]]
"""Sorted IAM roles by resource name."""


class Config(GCPConfig, frozen=True, kw_only=True, omit_defaults=True):
    """Credentials, and the TTLs of keys and impersonated tokens in seconds; 0 selects the default."""

    ttl: float = 0.0
    max_ttl: float = 0.0


class ManagedAccount(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A roleset or a static account: a service account with bindings, and the type of secret that it issues."""

    secret_type: str
    project: str
    email: str
    bindings: Bindings = {}
    """IAM roles by resource name. The names are as the operator wrote them, not canonical."""
    token_scopes: tuple[str, ...] = ()
    token_key: ServiceAccountKey | None = None
    """The key that is exchanged for access tokens."""
    changed_at: float = 0.0
    """When the account or its token key was last replaced, in Unix seconds. GCP can take a minute to apply this."""

    @property
    def name(self) -> AccountName:
        """Return the service account's name."""
        return AccountName(self.project, self.email)


class ImpersonatedAccount(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service account for which the mount's own credentials request tokens."""

    project: str
    email: str
    token_scopes: tuple[str, ...] = ()
    ttl: float = 0.0


class AccountInventory(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Everything that the mount has created, or is about to create, for one service account.

    Rolesets and static accounts have no lease, so this is their write-ahead record. It is written before each change in
    GCP. Cleanup deletes only the listed objects that no roleset or static account references.
    """

    project: str
    email: str
    record_keys: tuple[str, ...] = msgspec.field(name="users", default=())
    """Storage keys of the rolesets and static accounts that use the account, or are about to."""
    unique_id: str = ""
    """Distinguishes the account from a later one with the same email."""
    creation_tag: str = ""
    """For a roleset's account: random text in its description, which proves ownership before its ID is known."""
    grants: Bindings = {}
    """The roles that the mount added, by canonical resource name. Roles that the account already had are not listed."""
    key_ids: tuple[str, ...] = ()
    """Token keys, and leased keys that GCP did not find when they were revoked."""
    leased_keys: dict[str, str] = {}
    """Lease IDs by key ID."""
    key_creation_attempt_times: tuple[float, ...] = msgspec.field(name="key_attempts", default=())
    """Unix times of the key creation requests whose responses may have been lost. Only for a roleset's account."""
    consistent_at: float = msgspec.field(name="settles_at", default=0.0)
    """GCP is eventually consistent. Until this Unix time, an object that it reports as not found may still appear."""

    @property
    def name(self) -> AccountName:
        """Return the service account's name."""
        return AccountName(self.project, self.email)


CONFIG: Final = Records("config", Config)
ROLESETS: Final = Records("roleset/", ManagedAccount, count_max=ROLES_MAX)
STATIC_ACCOUNTS: Final = Records("static-account/", ManagedAccount, count_max=ROLES_MAX)
IMPERSONATED_ACCOUNTS: Final = Records("impersonated-account/", ImpersonatedAccount, count_max=ROLES_MAX)
INVENTORIES: Final = Records("ledger/", AccountInventory)
