"""Every target without a token has a budget of work and memory, whatever its input.

Work is counted in calls of Python functions, and that of native code in allocated bytes.
`python -m benchmarks stalls --only anonymous` measures the time.
"""

import gc
import tracemalloc
from contextlib import contextmanager

import pytest
from support.costs.anonymous import BODY_BYTES, HEADERS, PATTERNS, TARGETS, repeat_pattern, run_public_node
from support.harness.edge import message
from support.harness.faults.pauses import count_most_calls
from yarl import URL

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

CALLS_MAX = 50_000
"""In one iteration of the event loop: about 20 ms."""
PEAK_BYTES_MAX = 32 * BODY_BYTES
"""It includes the client's copies of the request and the response."""
RETAINED_BYTES_MAX = BODY_BYTES // 2
"""For all of a target's requests together, so keeping one large value exceeds it."""
CACHED_URLS = 128
"""aiohttp's URL library caches this many, at most about 10 MiB in all. The test replaces them with short ones."""
STATIC_PEAK_BYTES_MAX = 512 << 10
"""Half of it is asyncio's receive buffer."""
AUDIT_BYTES_MAX = 8 << 10
"""For both records of a request."""


@contextmanager
def trace_memory():
    tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()


async def measure(stranger, target, inputs):
    """Return the most calls and bytes of a target's requests, and the bytes that they leave allocated."""
    await stranger.send(target.encode())
    calls = max([await count_most_calls(stranger.send(request)) for request in target.iter_requests(*inputs)])
    with trace_memory():
        statuses = {(await stranger.send(request)).status for request in target.iter_requests(*inputs)}
        if tracemalloc.get_traced_memory()[0] > RETAINED_BYTES_MAX:
            await stranger.send(message("GET", "/v1/sys/health"))  # meanwhile, the last connection is closed
            for number in range(CACHED_URLS):
                URL.build(path=f"/{number}", encoded=True)
        if tracemalloc.get_traced_memory()[0] > RETAINED_BYTES_MAX:
            gc.collect()
        retained_bytes, peak_bytes = tracemalloc.get_traced_memory()
    return calls, peak_bytes, retained_bytes, statuses


@pytest.mark.parametrize("kind", TARGETS)
@pytest.mark.parametrize(
    "inputs", [(PATTERNS[:1], HEADERS[:1]), pytest.param((), marks=pytest.mark.slow)], ids=["sample", "all"]
)
async def test_target_stays_within_its_budget(kind, inputs):
    excesses = {}
    all_statuses = set()
    async with run_public_node() as stranger:
        for target in await TARGETS[kind](stranger):
            calls, peak_bytes, retained_bytes, statuses = await measure(stranger, target, inputs)
            all_statuses |= statuses
            if calls > CALLS_MAX or peak_bytes > PEAK_BYTES_MAX or retained_bytes > RETAINED_BYTES_MAX:
                excesses[str(target)] = {"calls": calls, "peak": peak_bytes, "retained": retained_bytes}
    assert excesses == {}
    assert 200 in all_statuses


@pytest.mark.parametrize("kind", ["ui", "manual"])
async def test_static_file_is_not_built_again_for_each_request(kind):
    """A HEAD request sends no body, so what it allocates is the cost of producing the file."""
    peaks = {}
    async with run_public_node() as stranger:
        for target in await TARGETS[kind](stranger):
            for encoding in ("identity", "gzip"):
                request = message("HEAD", target.url, f"Accept-Encoding: {encoding}")
                await stranger.send(request)
                with trace_memory():
                    assert (await stranger.send(request)).status in {200, 307}
                    peaks[target.url, encoding] = tracemalloc.get_traced_memory()[1]
    assert {key: peak for key, peak in peaks.items() if peak > STATIC_PEAK_BYTES_MAX} == {}


async def test_no_route_adds_more_than_a_few_kilobytes_to_the_audit_log(monkeypatch):
    excesses = {}
    sizes = []
    async with run_public_node() as stranger:
        targets = await stranger.list_routes()
        await stranger.node.request(
            "update", "sys/audit/raw", type="file", options={"file_path": "discard", "log_raw": "true"}
        )
        writer = stranger.node.core.components.audit.writer
        record = writer.record
        monkeypatch.setattr(
            writer, "record", lambda records: sizes.extend(len(body) for _, body in records) or record(records)
        )
        for target in targets:
            padding = {repeat_pattern("k", 500): "" for _ in range(100)}
            for request in (target.encode(**padding), *target.iter_requests(PATTERNS[:1], HEADERS[:1])):
                sizes.clear()
                await stranger.send(request)
                if sum(sizes) > AUDIT_BYTES_MAX:
                    excesses[str(target)] = sum(sizes)
    assert excesses == {}
