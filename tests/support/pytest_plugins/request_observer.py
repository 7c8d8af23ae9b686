"""A pytest plugin that reports each request of an in-process node, with its route, response and written keys.

Another plugin appends a function to `request_listeners` or `write_listeners`; a test uses `record_requests`. Listeners
run inside every request, so they must be cheap and must not raise. `report_violation` fails the current test instead.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

import pytest

from strongroom_node.core.mounts.router import Route
from strongroom_node.core.pipeline import Pipeline
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.barrier.barrier import Barrier


@dataclass(slots=True)
class ObservedRequest:
    """One pass through a pipeline. `request.declaration` is the `Path` that it matched, or None."""

    request: Request
    route: Route | None
    response: Response | None = None
    written_keys: list[str] = field(default_factory=list)
    """The full storage keys that the request put or deleted, without those of a request that it sent itself."""
    handler_keys: list[str] | None = None
    """The keys that the handler wrote, as opposed to steps such as wrapping; None if the handler was not called."""
    has_failed: bool = True


request_listeners: list[Callable[[ObservedRequest], None]] = []
"""Called when a request has finished or failed."""

write_listeners: list[Callable[[Mapping[bytes, bytes | None]], None]] = []
"""Called with the plaintext writes of every transaction, also outside requests. None stands for a deletion."""

_current_request: ContextVar[list[ObservedRequest] | None] = ContextVar("observed_request", default=None)
"""The list is emptied when its request finishes, because a task inherits the context and may outlive the request."""

_violations: list[str] = []


def report_violation(message: str) -> None:
    """Fail the current test when it has been torn down."""
    if message not in _violations:
        _violations.append(message)


@contextmanager
def record_requests() -> Iterator[list[ObservedRequest]]:
    """Collect the requests that finish inside the block."""
    requests: list[ObservedRequest] = []
    request_listeners.append(requests.append)
    try:
        yield requests
    finally:
        request_listeners.remove(requests.append)


def pytest_configure(config: pytest.Config) -> None:
    patch = pytest.MonkeyPatch()
    patch.setattr(Pipeline, "handle", _observe_requests(Pipeline.handle))
    patch.setattr(Pipeline, "_run_handler", _observe_handlers(Pipeline._run_handler))
    patch.setattr(Barrier, "submit", _observe_writes(Barrier.submit))
    config.add_cleanup(patch.undo)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Iterator[None]:
    try:
        result = yield
        if _violations:
            pytest.fail("\n".join(_violations), pytrace=False)
        return result
    finally:
        _violations.clear()


def _observe_requests(handle):
    async def handle_and_report(pipeline, request, route):
        observed = ObservedRequest(request, route)
        slot = [observed]
        outer_slot = _current_request.get()
        _current_request.set(slot)
        try:
            observed.response = await handle(pipeline, request, route)
            observed.has_failed = False
            return observed.response
        finally:
            slot.clear()
            _current_request.set(outer_slot)  # `reset` fails if the coroutine was started in another context
            for listener in request_listeners:
                listener(observed)

    return handle_and_report


def _observe_handlers(run_handler):
    async def run_and_record(pipeline, handler, route, request):
        (observed,) = _current_request.get()
        start = len(observed.written_keys)
        try:
            return await run_handler(pipeline, handler, route, request)
        finally:
            observed.handler_keys = observed.written_keys[start:]

    return run_and_record


def _observe_writes(submit):
    def submit_and_report(barrier, writes, *arguments, **keywords):
        write_future = submit(barrier, writes, *arguments, **keywords)
        for observed in _current_request.get() or ():
            observed.written_keys += map(bytes.decode, writes)
        for listener in write_listeners:
            listener(writes)
        return write_future

    return submit_and_report
