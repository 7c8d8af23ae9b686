"""Compare a response with its recording, by the rules of its step. No I/O."""

import copy
import json
import re
from collections.abc import Iterator
from typing import Any

from support.conformance.json_paths import find_locations, get_value
from support.conformance.patterns import find_mismatches
from support.conformance.scenario import Response, Step

CLIENT_ERRORS = (400, 404)
"""These are accepted in place of 500, with which OpenBao reports some invalid requests."""


def find_differences(step: Step, recorded: Response, actual: Response) -> Iterator[str]:
    """Describe each difference that the step does not permit."""
    if step.setup:
        return
    if actual["status"] != recorded["status"]:
        if actual["status"] not in (*step.also, *(CLIENT_ERRORS if recorded["status"] == 500 else ())):
            content = json.dumps(actual.get("body", actual.get("text")))
            yield f"status: expected {recorded['status']}, got {actual['status']} {content:.300}"
        return
    for part in ("headers", "x509", *(["type"] if step.type else [])):
        yield from find_mismatches(recorded.get(part, {}), actual.get(part, {}), part)
    if step.status_only:
        return
    if recorded["status"] >= 400 and any(find_locations(recorded, "body.errors")):
        yield from _compare_errors(step, recorded["body"]["errors"], get_value(actual, "body.errors"))
    elif "body" not in recorded:
        if ("text" in recorded) != ("text" in actual):
            yield "body: only one of the responses is plain text"
    elif "body" not in actual:
        yield "body: empty or not JSON"
    else:
        yield from _check_assertions(step, actual["body"])
        yield from _compare_bodies(step, recorded["body"], actual["body"])


def _compare_errors(step: Step, recorded: Any, actual: Any) -> Iterator[str]:
    if not isinstance(actual, list) or (recorded and not actual):
        yield "errors: missing"
    elif step.texts:
        yield from find_mismatches(recorded, actual, "errors")


def _check_assertions(step: Step, body: Any) -> Iterator[str]:
    for path, items in step.has.items():
        yield from (f"{path}: lacks {item!r}" for item in items if item not in (get_value(body, path) or []))
    for path, items in step.lacks.items():
        yield from (f"{path}: has {item!r}" for item in items if item in (get_value(body, path) or []))
    for path, expression in step.match.items():
        if not re.search(expression, str(get_value(body, path))):
            yield f"{path}: expected a match of {expression}, got {get_value(body, path)!r}"
    for path, value in step.same.items():
        if get_value(body, path) != value:
            yield f"{path}: expected {value!r}, got {get_value(body, path)!r}"
    for path, value in step.differs.items():
        if get_value(body, path) == value:
            yield f"{path}: is still {value!r}"


def _compare_bodies(step: Step, recorded: Any, actual: Any) -> Iterator[str]:
    pattern = _normalize_body(step, recorded)
    body = _normalize_body(step, actual)
    for path in step.anytext:
        for container, key in find_locations(pattern, path):
            container[key] = {"~": "str"}
    if step.only is None:
        yield from find_mismatches(pattern, body, "body")
    for path in step.only or ():
        yield from find_mismatches(get_value(pattern, path), get_value(body, path), path)


def _normalize_body(step: Step, body: Any) -> Any:
    """Return a copy without the keys that the step ignores or asserts itself, and with its unordered lists sorted."""
    body = copy.deepcopy(body)
    for path in (*step.ignore, *step.has, *step.lacks, *step.same, *step.match):
        for container, key in find_locations(body, path):
            if isinstance(container, dict):
                del container[key]
    for path in step.unordered:
        if isinstance(items := get_value(body, path), list):
            items.sort(key=json.dumps)
    return body
