"""The namespace that a mount or a request belongs to."""

import posixpath
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from strongroom_node.sdk.errors import BadRequest

ROOT_ID: Final = "root"


@dataclass(frozen=True, slots=True)
class Namespace:
    """A namespace's ID, and its path from the root namespace: `a/c/`, or "" for root itself."""

    id: str
    path: str

    @property
    def is_root(self) -> bool:
        """Return whether this is the root namespace."""
        return not self.path

    @property
    def tenant(self) -> str:
        """Return the name of the top-level namespace against whose limits this namespace counts; "" for root."""
        return self.path.partition("/")[0]

    @property
    def suffix(self) -> str:
        """Return the suffix of the namespace's tokens, accessors and lease IDs."""
        return f".{self.id}" if self.path else ""

    @property
    def token_namespace_id(self) -> str:
        """Return the value of `TokenEntry.namespace` for the namespace's own tokens."""
        return self.id if self.path else ""

    def build_relative_path(self, other: Namespace) -> str:
        """Return the relative path of another namespace, such as `c/` or `../b/`; "" for this one or an ancestor."""
        return "" if self.path.startswith(other.path) else posixpath.relpath("/" + other.path, "/" + self.path) + "/"

    def require_host_identity(self, advice: str) -> None:
        """Raise BadRequest unless this is the root namespace, which alone may use the node's credentials and files.

        `advice` ends the error message, and names the setting to use instead.
        """
        if self.path:
            raise BadRequest(f"only the root namespace may use the node's own credentials, files or sockets: {advice}")


ROOT_NAMESPACE: Final = Namespace(ROOT_ID, "")

CURRENT_NAMESPACE_ID: Final[ContextVar[str]] = ContextVar("namespace", default=ROOT_ID)
"""The ID of the namespace on whose behalf the current asyncio task runs.

Use it to apply a process-wide limit per namespace, so that a tenant can exhaust only its own share. A task inherits
the value from its creator, so never base an authorization on it.
"""


def get_tenant_id() -> str:
    """Return the ID of the namespace on whose behalf the current asyncio task runs, or "" for root."""
    namespace_id = CURRENT_NAMESPACE_ID.get()
    return "" if namespace_id == ROOT_ID else namespace_id
