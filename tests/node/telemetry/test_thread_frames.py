"""Thread frames are read without garbage collection, which could crash or deadlock Python 3.11."""

import asyncio
import gc
import sys
import threading
from types import SimpleNamespace

import pytest

from strongroom_node.telemetry import profilers, thread_frames, watchdog


def profile_this_thread():
    stops = [True, False, False]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(profilers, "threading", SimpleNamespace(enumerate=threading.enumerate, get_ident=int))
        profilers.profile_cpu(600, SimpleNamespace(wait=lambda _seconds: stops.pop()))


@pytest.mark.parametrize(
    "inspect",
    [
        lambda: watchdog._describe_activity(asyncio.get_running_loop(), threading.get_ident()),
        profilers.profile_threads,
        profilers.profile_tasks_and_threads,
        profile_this_thread,
    ],
    ids=["watchdog", "threads", "tasks", "cpu"],
)
async def test_garbage_collection_is_disabled_only_while_the_frames_are_read(monkeypatch, request, inspect):
    frame = sys._getframe()  # it has a variable named `request`, so the watchdog reads its locals
    reads = set()

    class RecordingFrame:
        def __getattr__(self, name):
            reads.add((name, gc.isenabled()))
            return None if name == "f_back" else getattr(frame, name)

    def get_frames():
        reads.add(("_current_frames", gc.isenabled()))
        return {threading.get_ident(): RecordingFrame()}

    monkeypatch.setattr(thread_frames, "sys", SimpleNamespace(_current_frames=get_frames))
    inspect()
    assert ("f_back", False) in reads
    assert not [name for name, was_enabled in reads if was_enabled]
    assert gc.isenabled()
