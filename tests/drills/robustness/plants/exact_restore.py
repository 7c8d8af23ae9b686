"""The behavior of 0.9.0, put back: a restore revives what was revoked since its snapshot."""

from unittest.mock import AsyncMock, patch

from strongroom_node.restore.amendment import Amendment

patch.object(Amendment, "_keep_decisions", AsyncMock()).start()
