"""A mount of the Azure engine, and its stored records."""

import asyncio
from typing import ClassVar, Final
from weakref import WeakValueDictionary

import msgspec

from strongroom_node.sdk.cloud.azure.mount import ENVIRONMENT_VARIABLES, AzureConfig, AzureEngine
from strongroom_node.sdk.cloud.azure.rotation import AzureRootRotation
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.records import ROLES_MAX, Records


class Config(AzureConfig, frozen=True, kw_only=True, omit_defaults=True):
    """The credentials, and the subscription in which Azure role definitions are looked up by name."""

    subscription_id: str = ""


class AzureRoleGrant(msgspec.Struct, frozen=True, kw_only=True):
    """An Azure role definition at a scope: one item of `azure_roles`."""

    role_name: str = ""
    role_id: str = ""
    scope: str = ""


class AzureGroup(msgspec.Struct, frozen=True, kw_only=True):
    """An Entra ID group: one item of `azure_groups`."""

    group_name: str = ""
    object_id: str = ""


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role. With `application_object_id`, leases are passwords of that application. Durations are in seconds."""

    azure_roles: tuple[AzureRoleGrant, ...] = ()
    azure_groups: tuple[AzureGroup, ...] = ()
    application_object_id: str = ""
    client_id: str = ""
    persist_app: bool = False
    application_name: str = ""
    """With `persist_app`, the key of the role's record in `APPLICATIONS`."""
    permanently_delete: bool = False
    sign_in_audience: str = ""
    tags: tuple[str, ...] = ()
    ttl: float = 0.0
    max_ttl: float = 0.0
    explicit_max_ttl: float = 0.0


class Application(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An application that this mount created or is about to create, and everything that it may have been granted.

    `name` is its random `uniqueName`, which proves ownership. Azure's IDs are empty until they are known.
    """

    name: str
    tenant_id: str
    changed_at: float
    """When this mount last created or deleted any of these objects, in Unix seconds."""
    assignment_ids: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()
    granted_ids: tuple[str, ...] = ()
    """Those of `assignment_ids` and `group_ids` that Azure is known to have granted."""
    permanently_delete: bool = False
    role: str = ""
    """The `persist_app` role that owns the application; empty if a lease owns the application."""
    object_id: str = ""
    client_id: str = ""
    principal_id: str = ""
    imported_assignments: dict[str, str] = {}
    """The role assignments that Vault created before its data was imported. Each key is the lowercase ID that this
    engine would derive for the assignment, and each value is the random ID that Vault chose."""


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)
APPLICATIONS: Final = Records("application/", Application)
"""The applications of roles with `persist_app`, and those whose deletion Azure has not confirmed yet."""


class AzureSecretsEngine(AzureEngine[Config]):
    """A mount of the Azure engine. As in Vault, environment variables override the mount's configuration."""

    config_records = CONFIG
    variables: ClassVar = {**ENVIRONMENT_VARIABLES, "subscription_id": "AZURE_SUBSCRIPTION_ID"}
    prefers_variables = True

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.root_rotation = AzureRootRotation(self)
        self._locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()

    def get_role_lock(self, name: str) -> asyncio.Lock:
        """Return the lock that serializes the changes of a role and of its persistent application."""
        return self._locks.setdefault(("role", name), asyncio.Lock())

    def get_password_lock(self, object_id: str) -> asyncio.Lock:
        """Return the lock of an application's passwords. Azure rejects concurrent changes of one application."""
        return self._locks.setdefault(("passwords", object_id), asyncio.Lock())
