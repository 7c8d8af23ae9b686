"""A planted bug: the journal acknowledges entries without syncing them."""

from unittest.mock import patch

from strongroom_cluster.journal import FileJournal

assert "sync" in FileJournal.__init__.__kwdefaults__
patch.dict(FileJournal.__init__.__kwdefaults__, sync=lambda _descriptor: None).start()
