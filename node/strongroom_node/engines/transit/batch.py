"""Single and batch requests: parsing, processing in slices that do not block the event loop, and responses."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

import msgspec

from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.ignored_fields import INHERITED_FIELDS, iter_batch_warnings
from strongroom_node.sdk.crypto.tools import INLINE_BYTES_MAX
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Field, Int
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

ITEMS_MAX: Final = 10_000
"""Maximum items per batch. The listener's JSON limits allow this many.

With RSA-4096, a full batch takes 30 s on one thread.
"""

EXTERNAL_ITEMS_MAX: Final = 1000
"""Maximum items per batch for an external key. They go to the HSM one at a time, so other requests are not starved."""

SLICE_ITEMS: Final = 16
"""Items per slice. A slice of slow operations occupies a pool thread for up to 50 ms before other jobs can run."""
FAST_OPERATION_SLICE_ITEMS: Final = 128
"""Slice size for fast operations that run on a thread only because the request is large."""
YIELD_INTERVAL_SECONDS: Final = 0.001
"""How long a batch runs on the event loop before it yields to other requests."""

_FAILURE_STATUS: Final = 400
_ALLOWED_STATUSES: Final = range(200, 500)
"""Allowed values of `partial_failure_response_code`. A 5xx would report a server failure and cause retries."""
_BODILESS_STATUSES: Final = frozenset({204, 205, 304})


class BatchItem(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One item of a batch. `reference` is the caller's label for the item and is echoed in its result."""

    reference: str | None = None

    def __repr__(self) -> str:
        """Omit the caller's data."""
        return f"<{type(self).__name__}>"


Result = dict[str, Any]
Job = Callable[[], Result]

BATCH_FIELDS: Final[dict[str, Field]] = {
    "batch_input": AnyValue(
        "List of items to process, instead of the fields of a single item.",
        max_length=BULK_LENGTH_MAX,
        max_items=ITEMS_MAX,
    )
}
STATUS_FIELDS: Final[dict[str, Field]] = {
    "partial_failure_response_code": Int("HTTP status of a response in which only some items failed."),
}


def is_batch(request: Request) -> bool:
    """Return whether the request has `batch_input`."""
    return "batch_input" in request.fields


def parse_items[T](request: Request, item_type: type[T]) -> list[T]:
    """Parse the items of a batch as `item_type`. Raises BadRequest."""
    raw_items = request.fields["batch_input"]
    if not isinstance(raw_items, list):
        raise BadRequest("failed to parse batch input: source data must be an array or slice")
    if not raw_items:
        raise BadRequest("missing batch input to process")
    list_type = list[item_type]  # type: ignore[valid-type]  # the item type is known only at run time
    try:
        return msgspec.convert(raw_items, list_type)
    except msgspec.ValidationError:
        # null means absent: clients in typed languages send every field.
        without_nulls = [_drop_nulls(item) if isinstance(item, dict) else item for item in raw_items]
    try:
        return msgspec.convert(without_nulls, list_type)
    except msgspec.ValidationError as error:
        raise BadRequest(f"failed to parse batch input: {error}") from error


def inherit_fields[ItemT: BatchItem](request: Request, items: list[ItemT]) -> list[ItemT]:
    """Apply the request's padding schemes to the items that do not set them."""
    defaults = {name: request.fields[name] for name in INHERITED_FIELDS if request.fields.get(name)}
    if not defaults:
        return items
    return [
        msgspec.structs.replace(item, **{name: getattr(item, name) or value for name, value in defaults.items()})
        for item in items
    ]


def _drop_nulls(item: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in item.items() if value is not None}


def reject_partial_contexts(contexts: Sequence[str | None]) -> None:
    """Raise BadRequest if only some of the items have a context, which suggests that one was forgotten."""
    if any(contexts) and not all(contexts):
        raise BadRequest("context should be set either in all the request blocks or in none")


async def run_single_job(engine: TransitEngine, request: Request, job: Job, *, is_slow: bool) -> Result:
    """Run one job, off the event loop if it is slow or the request is large. The job's errors propagate."""
    if is_slow or len(request.body) > INLINE_BYTES_MAX:
        return await engine.system.run_blocking(job)
    return job()


async def run_batch[ItemT: BatchItem, P](
    engine: TransitEngine,
    request: Request,
    items: Sequence[ItemT],
    prepare: Callable[[ItemT], P],
    process: Callable[[ItemT, P], Result],
    build_error: Callable[[str], Result],
    *,
    is_slow: bool,
) -> tuple[list[Result], int]:
    """Process a batch and return the results in order, each with its reference, and the number of failures.

    `prepare` runs on the event loop and may read the store. `process` receives its result, possibly on another thread.
    `build_error` converts an error message to a result.
    """
    is_off_loop = is_slow or len(request.body) > INLINE_BYTES_MAX
    size = FAST_OPERATION_SLICE_ITEMS if is_off_loop and not is_slow else SLICE_ITEMS
    yield_at = time.perf_counter() + YIELD_INTERVAL_SECONDS
    results: list[Result] = []
    failure_count = 0
    for start in range(0, len(items), size):
        slice_items = items[start : start + size]
        if is_off_loop:
            prepared = _prepare_items(prepare, slice_items)
            slice_results, slice_failures = await engine.system.run_blocking(
                _run_slice, slice_items, prepared, process, build_error
            )
        else:
            if time.perf_counter() > yield_at:
                await asyncio.sleep(0)
                yield_at = time.perf_counter() + YIELD_INTERVAL_SECONDS
            slice_results, slice_failures = _run_slice(slice_items, map(prepare, slice_items), process, build_error)
        results += slice_results
        failure_count += slice_failures
    return results, failure_count


async def run_external_batch[ItemT: BatchItem](
    items: Sequence[ItemT], process: Callable[[ItemT], Awaitable[Result]], build_error: Callable[[str], Result]
) -> tuple[list[Result], int]:
    """Process a batch like `run_batch`, with an external key. An outage of the HSM fails the whole request."""
    if len(items) > EXTERNAL_ITEMS_MAX:
        raise BadRequest(f"a batch for an external key can have at most {EXTERNAL_ITEMS_MAX} items")
    results: list[Result] = []
    failure_count = 0
    for item in items:
        try:
            result = await process(item)
        except BadRequest as error:
            result = build_error("; ".join(error.messages))
            failure_count += 1
        results.append(result | {"reference": item.reference or ""})
    return results, failure_count


def build_error_result(message: str) -> Result:
    """Build the result of a failed item that has only an error message."""
    return {"error": message}


def run_job(_item: object, job: Job) -> Result:
    """Run the job. Serves as `process` for callers whose `prepare` returns a job for each item."""
    return job()


def _prepare_items[T, P](prepare: Callable[[T], P], items: Sequence[T]) -> Iterator[P]:
    """Apply `prepare` to all items eagerly, deferring each error until the iterator reaches its item."""
    prepared: list[P | RequestError] = []
    for item in items:
        try:
            prepared.append(prepare(item))
        except RequestError as error:
            prepared.append(error)
    return map(_raise_if_error, prepared)


def _raise_if_error[P](prepared: P | RequestError) -> P:
    if isinstance(prepared, RequestError):
        raise prepared
    return prepared


def _run_slice[ItemT: BatchItem, P](
    items: Sequence[ItemT],
    prepared: Iterator[P],
    process: Callable[[ItemT, P], Result],
    build_error: Callable[[str], Result],
) -> tuple[list[Result], int]:
    results: list[Result] = []
    failure_count = 0
    for item in items:
        try:
            result = process(item, next(prepared))
        except RequestError as error:
            result = build_error("; ".join(error.messages))
            failure_count += 1
        result["reference"] = item.reference or ""
        results.append(result)
    return results, failure_count


def build_batch_response(request: Request, item_type: type[BatchItem], results: list[Result]) -> Response:
    """Build a response with one result for each item, and warnings about misplaced fields."""
    warnings = list(iter_batch_warnings(request, item_type.__struct_fields__))
    return Response(data={"batch_results": results}, warnings=warnings)


def build_batch_response_with_status(
    request: Request, item_type: type[BatchItem], results: list[Result], failure_count: int
) -> Response:
    """Build a batch response, with status 400 if any item failed.

    The caller may override the status for a partial failure.
    """
    response = build_batch_response(request, item_type, results)
    if not failure_count:
        return response
    response.status = _FAILURE_STATUS
    status_override = request.fields.get("partial_failure_response_code")
    if status_override is not None and failure_count < len(results):
        if status_override in _ALLOWED_STATUSES and status_override not in _BODILESS_STATUSES:
            response.status = status_override
        else:
            response.warn("invalid HTTP response code override from partial_failure_response_code, reverting to 400")
    return response
