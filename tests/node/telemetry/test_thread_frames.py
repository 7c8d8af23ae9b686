"""Thread frames are read without garbage collection, which could deadlock in Python 3.11."""

import gc
from types import SimpleNamespace

from strongroom_node.telemetry import thread_frames


def test_garbage_collection_is_disabled_only_while_the_frames_are_read(monkeypatch):
    monkeypatch.setattr(thread_frames, "sys", SimpleNamespace(_current_frames=lambda: {"is_enabled": gc.isenabled()}))
    assert thread_frames.get_thread_frames() == {"is_enabled": False}
    assert gc.isenabled()
