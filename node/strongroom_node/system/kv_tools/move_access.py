"""The capabilities that moving or copying a KV v2 secret needs. No I/O.

See docs/design/access.md#what-a-tool-may-do.
"""

from typing import Final, NamedTuple

from strongroom_node.policy.visibility import Visibility, get_folder
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_tools.location import KVCaller, KVLocation

_CHECKED_PREFIXES: Final = ("data", "metadata", "undelete")


class SecretTraits(NamedTuple):
    """The properties of a secret that make its move require additional capabilities."""

    has_several_versions: bool = False
    has_deleted_versions: bool = False
    has_explicit_metadata: bool = False


class MoveAuthorizer:
    """Checks the secrets of one move or copy. Its methods raise PermissionDenied."""

    def __init__(self, caller: KVCaller, source: KVLocation, target: KVLocation, *, is_copy: bool) -> None:
        self._caller, self._source, self._target, self._is_copy = caller, source, target, is_copy
        self._filter = source.create_filter(caller.authorizer)
        self._allowed: set[tuple[str, SecretTraits]] = set()
        """A cache of authorized (folder, traits) pairs, for folders whose secrets all match the same rules."""

    def authorize_locations(self) -> None:
        """Run the checks that do not depend on stored data, so that their errors reveal nothing about it.

        The caller must be allowed to list a source folder, so that a later error about a hidden secret in that folder
        reveals no more than a listing does.
        """
        if self._source.is_folder:
            self._caller.require(Operation.LIST, self._source.build_api_path("metadata", self._source.name))
        else:
            self.authorize_secret(self._source.name, self._target.name, SecretTraits())
            self.require_visible(self._source.name)

    def is_visible(self, name: str) -> bool:
        """Return whether the caller may see a secret of the source."""
        check = self._filter.check if self._source.is_folder else self._filter.check_requested_secret
        return check(name) is not Visibility.HIDDEN

    def require_visible(self, name: str) -> None:
        """Check that the caller may see a source secret. If the source is a folder, the error names only the folder."""
        if not self.is_visible(name):
            subject = f"every secret below {self._source.path}" if self._source.is_folder else self._source.path
            raise self._caller.deny(f"the token lacks permission to list or read {subject}")

    def authorize_secret(self, name: str, target_name: str, traits: SecretTraits) -> None:
        """Check the capabilities for moving or copying one visible secret.

        The caller must be able to read every value, and the history with its authors. Otherwise it could move the
        secret to a path that another of its tokens can read.
        """
        caller, source, target = self._caller, self._source, self._target
        folder = get_folder(name)
        if caller.authorizer.is_root or (folder, traits) in self._allowed:
            return
        source_metadata = source.build_api_path("metadata", name)
        target_metadata = target.build_api_path("metadata", target_name)
        caller.require(Operation.READ, source.build_api_path("data", name))
        caller.require(Operation.READ, source_metadata)
        if traits.has_deleted_versions:
            caller.require(Operation.UPDATE, source.build_api_path("undelete", name))
        if not self._is_copy:
            caller.require(Operation.DELETE, source_metadata)
        caller.require(Operation.CREATE, target.build_api_path("data", target_name))
        if traits.has_several_versions:
            caller.require(Operation.UPDATE, target.build_api_path("data", target_name))
        if traits.has_explicit_metadata and caller.find_denial(Operation.UPDATE, target_metadata):
            caller.require(Operation.CREATE, target_metadata)
        if all(
            caller.authorizer.has_same_rules_for_children(source.build_api_path(prefix, folder))
            and caller.authorizer.has_same_rules_for_children(target.build_api_path(prefix, get_folder(target_name)))
            for prefix in _CHECKED_PREFIXES
        ):
            self._allowed.add((folder, traits))
