"""A planted bug: a read joins a batch whose request is already sent, so a read index covers later reads."""

from unittest.mock import patch

from strongroom_cluster.raft.read_batcher import ReadIndexBatcher

patch.object(ReadIndexBatcher, "close_batch", lambda _batcher: None).start()
