"""Translate storage keys into the API paths of the objects that they hold, for the loss report.

The loss report lists the writes that a former primary acknowledged and that the promoted site lacks.
"""

import re
from typing import Final

from strongroom_node.backup.lineage import PREFIX as LINEAGE_PREFIX
from strongroom_node.core.approvals.records import PendingRequest
from strongroom_node.core.approvals.store import parse_index_key, parse_record_key
from strongroom_node.engines.kv.catalog import SECRET_KEY_PREFIXES, is_kv_mount
from strongroom_node.namespaces.store import PREFIX as NAMESPACES_PREFIX
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sites.loss_report import LostChange
from strongroom_storage.entry import NAMESPACE_PREFIX
from strongroom_storage.scope import CHANGE_MARKER_PREFIX

_PATHS: Final = {
    "sys/policy/acl/": "sys/policies/acl/",
    "sys/policy/password/": "sys/policies/password/",
    "sys/quota/config": "sys/quotas/config",
    "sys/quota/rate-limit/": "sys/quotas/rate-limit/",
    "core/config/": "sys/config/",
    "core/audit/devices": "sys/audit",
    "token/role/": "auth/token/roles/",
    "identity/entity/id/": "identity/entity/id/",
    "identity/entity/offboarded/": "sys/offboard/",
    "identity/group/id/": "identity/group/id/",
    "identity/scim/client/": "identity/scim/client/",
    "mfa/": "identity/mfa/",
    "oidc/": "identity/oidc/",
    "sync/config": "sys/sync/config",
    "sync/destinations/": "sys/sync/destinations/",
    "sys/control-group/config": "sys/config/control-group",
    "external-keys/configs/": "sys/external-keys/configs/",
    "core/plugins/": "sys/plugins/catalog/",
    "webhooks/config/": "sys/events/webhooks/",
    "core/takeover/state": "sys/takeover",
}
"""The API path prefix for each storage key prefix."""

_ASSOCIATIONS: Final = "sync/associations/"

_REQUEST_PREFIX: Final = re.compile(r"(?:^|(?<=/))sys/control-group/(?:request|deny)/[^/]+/")

_EXTERNAL_KEYS: Final = "external-keys/keys/"

_EVENT_LOG_HEAD_KEY: Final = "events/head"
"""Every event writes this key, but only the end of the recording deletes it."""

_USAGE_START_TIME_KEY: Final = "core/usage-began"
"""The storage key of the time at which usage counting started."""

_OMITTED_PREFIXES: Final = (
    *("token/", "lease/", "cubbyhole/", "shares/", "core/wrapping-key"),
    *("counters/", _USAGE_START_TIME_KEY, CHANGE_MARKER_PREFIX),
    *(
        NAMESPACES_PREFIX + index
        for index in ("name/", "ledger/", "due/", "trash/", "trash-due/", CHANGE_MARKER_PREFIX)
    ),
    *(f"identity/entity/{index}/" for index in ("name", "merged", "group", "joined")),
    *(f"identity/group/{index}/" for index in ("name", "member", "size", "child", "parent")),
    *("identity/alias/", "identity/group-alias/"),
    *(f"identity/scim/{index}/" for index in ("principal", "owner", "external-id", "deactivated")),
    *("sync/queue/", "sync/secrets/", "sync/remote/"),
    *("core/trash/", "core/continuity/", LINEAGE_PREFIX, "sys/quota/changes", "sys/policy/ttl/"),
    *("events/", "webhooks/state/", "webhooks/queue/"),
    *("core/takeover/report/", "core/takeover/lockouts/", "core/takeover/catch-up/"),
)
"""Keys that the report omits: tokens, leases, counters, and records that only change with a reported object.

Any other key without an API path is reported as a raw storage key, so that a new feature's records are never omitted.
"""


def split_namespace(key: str) -> tuple[str, str]:
    """Return the ID of a key's namespace, and the key within it."""
    if not key.startswith(NAMESPACE_PREFIX):
        return ROOT_ID, key
    namespace_id, _, relative_key = key.removeprefix(NAMESPACE_PREFIX).partition("/")
    return namespace_id, relative_key


def list_named_paths(path: str) -> set[str]:
    """Return the API paths that a change names: its own and, for a request that needs approval, that request's."""
    return {path, _REQUEST_PREFIX.sub("", path, count=1)}


class APIPathResolver:
    """Translates storage keys into API paths, using this site's namespaces and mounts."""

    def __init__(self, tree: NamespaceTree) -> None:
        self._tree = tree
        self._mounts: dict[str, dict[str, Mount]] = {}

    def describe(self, key: str, *, is_deleted: bool) -> LostChange | None:
        """Return the loss report entry for a changed storage key, or None if the report omits the key."""
        namespace_id, relative_key = split_namespace(key)
        if key == _EVENT_LOG_HEAD_KEY and is_deleted:
            return LostChange("sys/events/recording", is_deleted=True)
        try:
            if relative_key.startswith(_ASSOCIATIONS):
                return self._describe_association(key, is_deleted=is_deleted)
            token_key = parse_index_key(relative_key) or parse_record_key(relative_key)
            if token_key and (pending := self.find_request(namespace_id, token_key)) is not None:
                return self.describe_request(namespace_id, pending, is_deleted=is_deleted)
            path = self._find_path(key)
        except KeyError:
            return LostChange(key, is_deleted, is_api_path=False)
        return LostChange(path, is_deleted) if path else None

    def find_request(self, namespace_id: str, token_key: str) -> PendingRequest | None:
        """Return the request that this site stores for the salted ID of a wrapping token, or None."""
        if self._tree.store.find_by_id(namespace_id) is None:
            return None
        return self._tree.open(namespace_id).components.approvals.store.get_stored(token_key)

    def describe_request(self, namespace_id: str, pending: PendingRequest, *, is_deleted: bool) -> LostChange:
        """Return the loss report entry for a request that needs approval. Raises KeyError."""
        action = "request" if pending.denial is None or is_deleted else "deny"
        path = f"sys/control-group/{action}/{pending.accessor}/{pending.path}"
        return LostChange(self._get_namespace_path(namespace_id) + path, is_deleted)

    def _find_path(self, key: str) -> str:
        """Return a key's API path, or "" if the report omits the key. Raises KeyError if the key cannot be resolved."""
        namespace_id, key = split_namespace(key)
        if key.startswith(NAMESPACES_PREFIX + "id/"):
            return "sys/namespaces/" + self._get_namespace_path(key.rpartition("/")[2]).rstrip("/")
        directory, _, relative_key = key.partition("/")
        if directory in {"logical", "auth"}:
            uuid, _, record_key = relative_key.partition("/")
            path = _build_mount_record_path(self._get_mount(namespace_id, uuid), record_key)
        elif key.startswith(("core/mounts/", "core/auth/")):
            mount = self._get_mount(namespace_id, key.rpartition("/")[2])
            path = ("sys/" if mount.is_auth else "sys/mounts/") + mount.path.rstrip("/")
        elif key.startswith(_EXTERNAL_KEYS):
            config_name, _, key_name = key.removeprefix(_EXTERNAL_KEYS).partition("/")
            path = f"sys/external-keys/configs/{config_name}/keys/{key_name}"
        else:
            path = next(
                (
                    path_prefix + key.removeprefix(key_prefix)
                    for key_prefix, path_prefix in _PATHS.items()
                    if key.startswith(key_prefix)
                ),
                "",
            )
            if not path and not key.startswith(_OMITTED_PREFIXES):
                raise KeyError(key)
        return path and self._get_namespace_path(namespace_id) + path

    def _describe_association(self, key: str, *, is_deleted: bool) -> LostChange:
        """Return the loss report entry for a secrets sync association. Raises KeyError.

        The association is read from storage, because its storage key does not contain the secret's path.
        """
        namespace_id, key = split_namespace(key)
        kind, name, secret_id = key.removeprefix(_ASSOCIATIONS).split("/", 2)
        destination = f"{self._get_namespace_path(namespace_id)}sys/sync/destinations/{kind}/{name}"
        components = self._tree.open(namespace_id).components
        association = components.sync.get_association(f"{kind}/{name}", secret_id)
        if association is None:
            raise KeyError(key)
        mount = components.mounts.get_by_accessor(association.accessor)
        mount_path = association.mount_path if mount is None else mount.path
        path = f"{destination}/associations/{mount_path}{association.path}"
        return LostChange(path, is_deleted or association.is_removed)

    def _get_namespace_path(self, namespace_id: str) -> str:
        lineage = self._tree.store.find_by_id(namespace_id)
        if lineage is None:
            raise KeyError(namespace_id)
        return lineage.namespace.path

    def _get_mount(self, namespace_id: str, uuid: str) -> Mount:
        if namespace_id not in self._mounts:
            self._get_namespace_path(namespace_id)  # raises KeyError if the namespace does not exist
            mounts = self._tree.open(namespace_id).components.mounts.all()
            self._mounts[namespace_id] = {mount.uuid: mount for mount in mounts.values()}
        return self._mounts[namespace_id][uuid]


def _build_mount_record_path(mount: Mount, record_key: str) -> str:
    """Return the API path of a mount's record, or "". Except in KV mounts, the storage key is used as the path."""
    if not is_kv_mount(mount) or record_key == "config":
        return mount.path + record_key
    directory, _, secret = record_key.partition("/")
    return mount.path + secret if directory in {key_prefix.rstrip("/") for key_prefix in SECRET_KEY_PREFIXES} else ""
