"""Decide which names of KV secrets an ACL may see. No I/O."""

from enum import IntEnum
from typing import Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.sdk.request import Operation

_READ: Final = Operation.READ


class Visibility(IntEnum):
    """How much a caller may learn about a secret. Each level includes the previous ones."""

    HIDDEN = 0
    NAME = 1
    METADATA = 2


class SecretFilter:
    """The visibility of one KV mount's secrets. Names and folders are relative to the mount."""

    def __init__(self, acl: ACL, mount_path: str, *, is_versioned: bool) -> None:
        """Set up the filter for a mount, whose path ends with a slash."""
        self._acl = acl
        self._list_prefix = mount_path + "metadata/" if is_versioned else mount_path
        self._read_prefixes = (mount_path + "data/", self._list_prefix) if is_versioned else (mount_path,)
        self._folder: str | None = None
        self._may_list_folder = False
        self._folder_visibility: Visibility | None = None
        """The visibility of every secret in the current folder; None if rules distinguish between them."""

    def check(self, name: str) -> Visibility:
        """Return the visibility of a secret.

        Reading its data or its metadata shows the metadata, and listing its folder shows the name. A `deny` on the data
        or the metadata hides the secret in any case.
        """
        folder = name[: name.rfind("/") + 1]
        if folder != self._folder:  # names arrive sorted, so one cached folder is enough
            self._folder = folder
            self._may_list_folder = self._acl.check(Operation.LIST, self._list_prefix + folder).allowed
            is_uniform = all(self._acl.is_uniform(prefix + folder) for prefix in self._read_prefixes)
            self._folder_visibility = self._check_name(name) if is_uniform else None
        return self._check_name(name) if self._folder_visibility is None else self._folder_visibility

    def _check_name(self, name: str) -> Visibility:
        may_read = False
        for prefix in self._read_prefixes:
            decision = self._acl.check(_READ, prefix + name)
            if decision.capability_bits & capability.DENY:
                return Visibility.HIDDEN
            may_read = may_read or decision.allowed
        if may_read:
            return Visibility.METADATA
        return Visibility.NAME if self._may_list_folder else Visibility.HIDDEN

    def find_hidden_folder(self, name: str) -> str | None:
        """Return the outermost folder of a name in which every secret is hidden: "" for the mount, None if none is."""
        end = 0
        while True:
            folder = name[:end]
            if not any(self._acl.may_grant_below(prefix + folder) for prefix in self._read_prefixes):
                return folder
            end = name.find("/", end) + 1
            if not end:
                return None
