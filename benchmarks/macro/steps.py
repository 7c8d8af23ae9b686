"""Assign sampled stacks to the steps of a request."""

import re
from collections import Counter
from collections.abc import Iterable

_FRAME = re.compile(r"(?:\w+\.)*(?P<function>[\w<>]+) \((?P<file>[^:()]+)(?::\d+)?\)")
_WAITS = re.compile(
    r"(_worker \(concurrent/futures/thread|FileJournal\.sync \(strongroom_cluster/journal)\.py:\d+\) \d+$"
)

FUNCTIONS = {
    ("server/protocol.py", "start_request"): "parse the request",
    ("core/pipeline.py", "_match_declaration"): "route",
    ("core/pipeline.py", "_authenticate"): "token",
    ("core/pipeline.py", "_consume_token_use"): "token",
    ("core/pipeline.py", "_resolve_create_or_update"): "engine",
    ("core/pipeline.py", "_authorize"): "policy",
    ("core/pipeline.py", "_call_engine"): "engine",
    ("core/pipeline.py", "_postprocess_response"): "lease, login, wrap",
    ("core/pipeline.py", "handle"): "pipeline itself",
}
FILES = (
    ("strongroom_node/http/wire/head", "parse the request"),
    ("strongroom_node/http/decode", "parse the request"),
    ("strongroom_node/http/response", "write the response"),
    ("strongroom_node/http/server/writer", "write the response"),
    ("strongroom_node/http/", "connection"),
    ("aiohttp/web_protocol", "connection"),
    ("strongroom_node/ha/", "node selection"),
    ("strongroom_node/audit/", "audit"),
    ("strongroom_node/quotas/", "quota"),
    ("strongroom_cluster/", "log"),
)
"""Time in the storage layer, the SDK and libraries counts toward the calling step."""

REST = "event loop"
ORDER = (
    REST,
    "connection",
    "parse the request",
    "node selection",
    "pipeline itself",
    "route",
    "token",
    "policy",
    "quota",
    "audit",
    "engine",
    "log",
    "lease, login, wrap",
    "write the response",
)


def find_step(stack: str) -> str:
    """Return the step of the innermost frame that has one. `stack` lists frames outermost first, with semicolons."""
    step = REST
    for frame in _FRAME.finditer(stack):
        file, function = frame["file"], frame["function"]
        name = FUNCTIONS.get(("/".join(file.split("/")[-2:]), function))
        if name is None:
            name = next((candidate for start, candidate in FILES if start in file), None)
        step = name or step
    return step


def remove_idle_stacks(folded: Iterable[str]) -> list[str]:
    """Remove threads that wait for work or for the disk, which the sampler sometimes reports as busy."""
    return [line for line in folded if not _WAITS.search(line)]


def compute_shares(folded: Iterable[str]) -> dict[str, float]:
    """Return each step's share of the samples, in pipeline order."""
    samples: Counter[str] = Counter()
    for line in folded:
        stack, _, count = line.rpartition(" ")
        samples[find_step(stack)] += int(count)
    total = samples.total() or 1
    return {name: samples[name] / total for name in ORDER if samples[name]}
