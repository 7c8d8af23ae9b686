"""Apply the `deny` rules of a caller of `sys/audit-find` to its query and to the entries that it finds.

A caller must not be able to guess a denied name letter by letter from the number of skipped entries, or from a cursor.
The nodes therefore never search a denied path, and search a prefix only up to its last slash.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final

from strongroom_node.audit.search import Access
from strongroom_node.core.denied_objects import find_denied_paths
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME, get_folder
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.request import Request
from strongroom_node.system.audit.patterns import SearchPatterns
from strongroom_node.system.usage.query import iter_cooperatively

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_EMBEDDING_PREFIXES: Final = (
    "sys/internal/ui/mounts/",
    "sys/import/secret/",
    *(f"sys/leases/{action}/" for action in ("lookup", "renew", "revoke", "revoke-prefix", "revoke-force")),
    *(f"sys/{action}/" for action in ("renew", "revoke", "revoke-prefix", "revoke-force")),
)
"""Prefixes that are followed by another API path. Every `kv` command requests `sys/internal/ui/mounts/PATH`."""
_KV_TOOL_PATHS: Final = ("sys/move", "sys/undo", "sys/undo/snapshot")
"""Endpoints whose error messages may contain the paths of secrets."""


class AuditFilter:
    """The filter of one request. An `Access` is an audit entry. All paths are relative to the root namespace."""

    def __init__(self, engine: SystemEngine, request: Request, patterns: SearchPatterns) -> None:
        """Set up the filter for the patterns of the request."""
        self.denied_patterns: list[str] = []
        self.hidden_count = 0
        self._is_root = False
        self._engine, self._request, self._patterns = engine, request, patterns

    async def select_patterns(self) -> tuple[str, ...]:
        """Return the patterns for the nodes to search. Raises PermissionDenied if every pattern is denied."""
        self._is_root = (await self._engine.components.authorizers.load(self._request)).is_root
        if self._is_root:
            return self._patterns.list_all()
        # Test a prefix pattern against the ACL with a placeholder name that only a wildcard rule can match.
        probe_paths = {
            pattern: pattern[:-1] + WILDCARD_ONLY_NAME if pattern.endswith("*") else pattern
            for pattern in self._patterns.list_all()
        }
        denied_paths = await self._find_denied(probe_paths.values())
        reported_patterns = self._patterns.current if self._patterns.is_versioned else probe_paths
        self.denied_patterns = [pattern for pattern in reported_patterns if probe_paths[pattern] in denied_paths]
        allowed_patterns = [pattern for pattern, probe_path in probe_paths.items() if probe_path not in denied_paths]
        if set(self._patterns.current).isdisjoint(allowed_patterns):
            self._request.is_allowed = False
            raise PermissionDenied(f'permission denied: the token has "deny" on {self._patterns.current[0]}')
        return tuple(
            dict.fromkeys(
                get_folder(pattern) + "*" if pattern.endswith("*") else pattern for pattern in allowed_patterns
            )
        )

    async def filter_audit_entries(self, current_paths: Mapping[Access, str]) -> list[Access]:
        """Return the entries that match the caller's patterns, and count the denied ones whether or not they match.

        A `deny` on the recorded or on the current path hides an entry, so that moving a mount reveals nothing.
        """
        denied_paths = await self._find_denied({*(access.path for access in current_paths), *current_paths.values()})
        accesses = []
        async for access, current_path in iter_cooperatively(self._engine, current_paths.items()):
            if access.path in denied_paths or current_path in denied_paths:
                self.hidden_count += 1
            elif self._patterns.matches(access, current_path):
                accesses.append(access)
        return accesses

    def redact_error(self, access: Access) -> str:
        """Return the error of an entry, unless it may contain the path of a denied secret."""
        may_contain_secret_paths = access.path.removeprefix(access.namespace).rstrip("/") in _KV_TOOL_PATHS
        if access.error and may_contain_secret_paths and not self._is_root:
            return "the error is withheld, because it may contain the path of a secret"
        return access.error

    async def _find_denied(self, paths: Iterable[str]) -> set[str]:
        """Return the paths that are denied, or that embed a denied path."""
        embedded_paths = {path: self._get_embedded_path(path) async for path in iter_cooperatively(self._engine, paths)}
        denied_paths = await find_denied_paths(
            self._engine.components.descendants, self._request, {*embedded_paths, *embedded_paths.values()}
        )
        return {
            path
            for path, embedded_path in embedded_paths.items()
            if path in denied_paths or embedded_path in denied_paths
        }

    def _get_embedded_path(self, path: str) -> str:
        """Return the path that follows one of _EMBEDDING_PREFIXES, or else the path itself."""
        relative = self._engine.components.descendants.locate(path)[1]
        prefix = next(filter(relative.startswith, _EMBEDDING_PREFIXES), "")
        return path.removesuffix(relative) + relative.removeprefix(prefix)
