"""Decide which secret names a caller may see in a response, according to its ACL. No I/O.

See docs/design/access.md#what-a-tool-may-do.
"""

from enum import IntEnum
from typing import Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.sdk.request import Operation

WILDCARD_ONLY_NAME: Final = "\x00"
"""A name that only a wildcard matches."""

_READ: Final = Operation.READ
_CACHED_FOLDERS_MAX: Final = 1024
"""The size of the cache of LIST decisions. It exceeds the number of folders in the longest secret name."""


class Visibility(IntEnum):
    """How much a caller may learn about a secret. Each level includes the previous ones."""

    HIDDEN = 0
    NAME = 1
    METADATA = 2


class SecretFilter:
    """The visibility of one KV mount's secrets. Names and folders are relative to the mount."""

    def __init__(
        self,
        acl: ACL,
        mount_path: str,
        *,
        is_versioned: bool,
        start: str = "",
        require_listable_ancestors: bool = False,
    ) -> None:
        """Set up the filter for a mount, whose path ends with a slash. `start` is the folder that the caller requested.

        With `require_listable_ancestors`, a secret is visible only if the caller may list every folder from `start`
        down to the secret.
        """
        self._acl, self._start, self._require_listable_ancestors = acl, start, require_listable_ancestors
        self._may_list_by_folder: dict[str, bool] = {}
        self._list_prefix = mount_path + "metadata/" if is_versioned else mount_path
        self._read_prefixes = (mount_path + "data/", self._list_prefix) if is_versioned else (mount_path,)
        self._folder: str | None = None
        self._folder_visibility: Visibility | None = None
        """The visibility of every secret in the current folder; None if rules distinguish between them."""

    def check(self, name: str) -> Visibility:
        """Return the visibility of a secret that a scan has found.

        The name is visible only with `list` on its folder. `read` alone is not enough, because it must not reveal names
        that the caller does not already know.
        """
        folder = get_folder(name)
        if folder != self._folder:  # names arrive sorted, so one cached folder is enough
            self._folder = folder
            if not (self._may_list(folder) and self._may_see_folder_path(folder)):
                self._folder_visibility = Visibility.HIDDEN
            elif all(self._acl.has_same_rules_for_children(prefix + folder) for prefix in self._read_prefixes):
                self._folder_visibility = self._check_read(name)
            else:
                self._folder_visibility = None
        return self._check_read(name) if self._folder_visibility is None else self._folder_visibility

    def check_requested_secret(self, name: str) -> Visibility:
        """Return the visibility of a secret that the caller requested by name, for which `read` is enough."""
        visibility = self._check_read(name)
        is_unlisted = visibility is Visibility.NAME and not self._may_list(get_folder(name))
        return Visibility.HIDDEN if is_unlisted else visibility

    def is_denied(self, name: str) -> bool:
        """Return whether a `deny` applies to a secret's data or metadata, or to the listing of its folder."""
        return self._check_read(name) is Visibility.HIDDEN or is_explicitly_denied(
            self._acl, self._list_prefix + get_folder(name)
        )

    def _may_list(self, folder: str) -> bool:
        if folder not in self._may_list_by_folder:
            if len(self._may_list_by_folder) == _CACHED_FOLDERS_MAX:
                self._may_list_by_folder.clear()
            self._may_list_by_folder[folder] = self._acl.check(Operation.LIST, self._list_prefix + folder).allowed
        return self._may_list_by_folder[folder]

    def _may_see_folder_path(self, folder: str) -> bool:
        """Return whether the caller may see each segment of a listable folder's own path."""
        start = len(self._start)
        while (end := folder.find("/", start)) >= 0:
            parent = folder[:start]
            if not self._may_list(parent) and (
                self._require_listable_ancestors or not self._is_segment_in_rule(parent, folder[end:])
            ):
                return False
            start = end + 1
        return True

    def _is_segment_in_rule(self, parent: str, remainder: str) -> bool:
        """Return whether a `list` rule names the segment between `parent` and `remainder`, or has a `+` for it."""
        if not self._may_list(parent + WILDCARD_ONLY_NAME + remainder):
            return True
        # A `+` matches only one segment.
        is_under_glob = self._may_list(f"{parent}{WILDCARD_ONLY_NAME}/{WILDCARD_ONLY_NAME}{remainder}")
        return not is_under_glob and not is_explicitly_denied(self._acl, self._list_prefix + parent)

    def _check_read(self, name: str) -> Visibility:
        """Return the visibility in a listable folder. A `deny` on the data or the metadata hides the secret."""
        may_read = False
        for prefix in self._read_prefixes:
            decision = self._acl.check(_READ, prefix + name)
            if decision.capability_bits & capability.DENY:
                return Visibility.HIDDEN
            may_read = may_read or decision.allowed
        return Visibility.METADATA if may_read else Visibility.NAME

    def find_hidden_folder(self, name: str) -> str | None:
        """Return the outermost ancestor folder of `name` in which every secret is hidden.

        Return "" if the whole mount is hidden, and None if there is no such folder.
        """
        end = 0
        while True:
            folder = name[:end]
            if not self._acl.may_grant_below(self._list_prefix + folder):
                return folder
            end = name.find("/", end) + 1
            if not end:
                return None


def get_folder(path: str) -> str:
    """Return a path up to and including its last slash."""
    return path[: path.rfind("/") + 1]


def is_explicitly_denied(acl: ACL, path: str) -> bool:
    """Return whether the deciding rule is a `deny`. A path that ends with a slash is checked as a listing."""
    operation = Operation.LIST if path.endswith("/") else _READ
    return bool(acl.check(operation, path).capability_bits & capability.DENY)
