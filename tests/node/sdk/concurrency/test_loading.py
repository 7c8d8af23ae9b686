"""Importing modules in a thread."""

import asyncio
import threading

from strongroom_node.sdk.concurrency import loading


async def test_concurrent_imports_run_one_at_a_time_outside_the_event_loop(monkeypatch):
    imports = {}

    def record_import(name):
        imports[name] = (loading._import_lock.locked(), threading.current_thread() is threading.main_thread())

    monkeypatch.setattr(loading, "import_module", record_import)
    monkeypatch.setattr(loading, "_loaded_modules", set())
    await asyncio.gather(loading.import_in_thread("first"), loading.import_in_thread("second"))
    assert imports == {"first": (True, False), "second": (True, False)}
