"""A restore takes its tokens from the snapshot, and so revives those that were revoked since."""

from unittest.mock import AsyncMock, patch

from strongroom_node.restore.contents import NamespaceContents

patch.object(NamespaceContents, "_keep_tokens_and_leases", AsyncMock()).start()
