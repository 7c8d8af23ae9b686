"""A bug of 0.6.0, put back: a replayed check record pins the store's pages, so each later entry enlarges the file."""

from unittest.mock import patch

from strongroom_cluster.replicas.agent import _PinnedState

patch.object(_PinnedState, "_may_be_queried", lambda _pin, _growth_bytes: True).start()
