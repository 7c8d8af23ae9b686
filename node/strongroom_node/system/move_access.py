"""The capabilities that moving or copying a KV v2 secret needs. No I/O."""

from typing import Final

from strongroom_node.policy import capability
from strongroom_node.policy.visibility import SecretFilter, Visibility
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_location import KVCaller, KVLocation

_DISCLOSING: Final = (("data", Operation.READ), ("metadata", Operation.READ), ("subkeys", Operation.READ))
"""The prefixes and operations that disclose something about a secret."""
_DISCLOSING_DELETED: Final = (*_DISCLOSING, ("undelete", Operation.UPDATE))


class MoveAuthorizer:
    """Checks the secrets of one move or copy. Its methods raise PermissionDenied."""

    def __init__(self, caller: KVCaller, source: KVLocation, target: KVLocation, *, is_copy: bool) -> None:
        self._caller, self._source, self._target, self._is_copy = caller, source, target, is_copy
        self._filter = SecretFilter(caller.acl, source.engine.mount.path, is_versioned=True)
        self._allowed_folder: str | None = None
        """The latest folder that passed and whose secrets all have the same rules."""

    def require_locations(self) -> None:
        """Check what does not depend on the store, so that these errors reveal nothing about it.

        A folder must be listable. The error for a hidden secret in it then says no more than a listing does.
        """
        if self._source.is_folder:
            self._caller.require(Operation.LIST, self._source.build_api_path("metadata", self._source.name))
        else:
            self.require_visible(self._source.name)
            self.require(self._source.name, self._target.name, has_deleted=False)

    def is_visible(self, name: str) -> bool:
        """Return whether the caller may see a secret of the source."""
        return self._filter.check(name) is not Visibility.HIDDEN

    def require_visible(self, name: str) -> None:
        """Check that the caller may see a secret of the source. The error does not name a secret of a folder."""
        if not self.is_visible(name):
            subject = f"every secret below {self._source.path}" if self._source.is_folder else self._source.path
            raise self._caller.deny(f"the token may not list or read {subject}")

    def require(self, name: str, target_name: str, *, has_deleted: bool) -> None:
        """Check one visible secret. `has_deleted` says whether it has versions that could be undeleted."""
        caller, source, target = self._caller, self._source, self._target
        folder = name[: name.rfind("/") + 1]
        if caller.acl.is_root or (folder == self._allowed_folder and not has_deleted):
            return
        if self._is_copy:
            caller.require(Operation.READ, source.build_api_path("data", name))
        else:
            caller.require(Operation.DELETE, source.build_api_path("metadata", name))
        caller.require(Operation.CREATE, target.build_api_path("data", target_name))
        for prefix, operation in _DISCLOSING_DELETED if has_deleted else _DISCLOSING:
            self._forbid_gain(
                operation, source.build_api_path(prefix, name), target.build_api_path(prefix, target_name)
            )
        target_folder = target_name[: target_name.rfind("/") + 1]
        if all(
            caller.acl.is_uniform(source.build_api_path(prefix, folder))
            and caller.acl.is_uniform(target.build_api_path(prefix, target_folder))
            for prefix, _ in _DISCLOSING
        ):
            self._allowed_folder = folder

    def _forbid_gain(self, operation: Operation, source_path: str, target_path: str) -> None:
        """Deny a move after which the caller could do more, including by leaving a rule's constraints behind."""
        acl = self._caller.acl
        at_target = acl.find_permission(operation, target_path)
        if at_target is None or not at_target.bits & capability.REQUIRED[operation]:
            return
        at_source = acl.find_permission(operation, source_path)
        if at_source is at_target:  # but the policies of another namespace may add to this rule
            is_gain = self._caller.is_allowed(operation, target_path)
            if not is_gain or self._caller.is_allowed(operation, source_path):
                return
        if at_source is None or not at_source.bits & capability.REQUIRED[operation]:
            raise self._caller.deny(f'the token has "{operation}" on {target_path}, but not on {source_path}')
        if at_source.is_constrained(operation):
            raise self._caller.deny(f'the token\'s "{operation}" on {source_path} has constraints that would be lost')
