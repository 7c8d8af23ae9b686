"""The author of a change to a versioned secret, which Vault calls its attribution."""

from typing import Final

import msgspec

from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import derive_client_id

ACTOR_CHARACTERS_MAX: Final = 256
"""Length to which display names are truncated, so that a secret's record stays below its size limit."""


class Author(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A caller and its operation. `client_id` is stored only without an entity; otherwise it equals `entity_id`."""

    actor: str
    operation: str
    entity_id: str = ""
    client_id: str = ""

    def describe(self) -> dict[str, str]:
        """Describe the author in Vault's shape, which omits empty fields."""
        fields = msgspec.structs.asdict(self) | {"client_id": self.entity_id or self.client_id}
        return {name: value for name, value in fields.items() if value}


def identify_author(request: Request, operation: str = "") -> Author:
    """Identify the caller of a request. If set, `operation` is recorded instead of the request's operation."""
    token, operation = request.auth, operation or str(request.operation)
    if token is None:
        return Author("", operation)
    client_id = "" if token.entity_id else derive_client_id(token.policies, token.namespace)
    return Author(token.display_name[:ACTOR_CHARACTERS_MAX], operation, token.entity_id, client_id)
