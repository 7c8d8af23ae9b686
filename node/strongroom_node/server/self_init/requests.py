"""Sends the `initialize` requests through a core's pipeline, so that they are authorized and audited like any other."""

import asyncio
import copy
import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import structlog
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_node.config.initialize.sources import convert_value
from strongroom_node.config.initialize.stanza import SelfInitRequest
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.core.field_warnings import list_unrecognized_fields, parse_unrecognized_fields
from strongroom_node.http.decode import parse_request_options
from strongroom_node.http.errors import map_error_to_status
from strongroom_node.http.response import encode_response
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.request import LISTS, WRITES, Operation, Request
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.server.self_init.parameters import ParameterProblem, find_parameter_problems
from strongroom_storage.crypto.entropy import random_uuid

REQUEST_TIMEOUT_SECONDS: Final = 90.0
"""Timeout for one request. It equals a listener's default `max_request_duration`."""

_log = structlog.get_logger("server")


class RequestFailed(Exception):
    """A request was rejected or timed out. The message is what a client would have received."""


class _Exchange(NamedTuple):
    """A handled request, its JSON response, and its warnings, which a response without a body has too."""

    request: Request
    body: dict[str, Any]
    warnings: Sequence[str]


class RequestResults(NamedTuple):
    """The tokens that the requests created, and each request's data as JSON."""

    tokens: list[str]
    bodies: list[str]

    def is_known(self, credential: str) -> bool:
        """Return whether a client can know a credential. No client sees a response, so a request must contain it."""
        escaped = json.dumps(credential)[1:-1]
        return any(escaped in body for body in self.bodies)


async def run_requests(
    core: Core, requests: Sequence[SelfInitRequest], evaluator: ValueEvaluator, root_token: str, *, is_strict: bool
) -> RequestResults:
    """Run the requests in order. Raises ConfigInvalid at the first failure.

    Without `is_strict`, a problem with a parameter is only logged.
    """
    tokens = []
    bodies = []
    for request in requests:
        if not evaluator.is_enabled(request):
            continue
        fields = evaluator.evaluate_fields(request)
        try:
            exchange = await _exchange(core, {"token": root_token, **fields})
        except RequestFailed as error:
            if not fields.get("allow_failure"):
                raise ConfigInvalid(f"{request} failed: {error}") from None
            _log.warning("optional initialize request failed", request=str(request), reason=str(error))
            continue
        problems = _find_problems(request, fields, exchange)
        for warning in (*exchange.warnings, *(problem.text for problem in problems)):
            _log.warning("initialize request returned a warning", request=str(request), warning=warning)
        if is_strict and (errors := [problem.text for problem in problems if problem.is_fatal]):
            raise ConfigInvalid("; ".join(errors))
        if token := (exchange.body.get("auth") or {}).get("client_token"):
            tokens.append(token)
        bodies.append(json.dumps(fields.get("data"), default=str))
        evaluator.record_response(request, exchange.body)
    return RequestResults(tokens, bodies)


def _find_problems(request: SelfInitRequest, fields: Mapping[str, Any], exchange: _Exchange) -> list[ParameterProblem]:
    declaration = exchange.request.declaration
    if declaration is None:
        return []
    data = fields.get("data", {})
    if declaration.accepts_any_fields or exchange.request.uses_all_data:  # only the handler or its plugin knows
        names = parse_unrecognized_fields(exchange.warnings)
    else:
        names = list_unrecognized_fields(data, declaration, exchange.request.operation)
    return list(find_parameter_problems(request, fields, declaration, names))


async def send_request(core: Core, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Send the request that a `request` block's fields describe, and return the JSON response. Raises RequestFailed."""
    return (await _exchange(core, fields)).body


async def _exchange(core: Core, fields: Mapping[str, Any]) -> _Exchange:
    try:
        request = _build_request(fields)
        async with asyncio.timeout(REQUEST_TIMEOUT_SECONDS):
            response = await core.dispatcher.handle(request)
        encoded = encode_response(request.id, response)
    except TimeoutError:
        raise RequestFailed(f"no response within {REQUEST_TIMEOUT_SECONDS:.0f} s") from None
    except RequestFailed:
        raise
    except Exception as error:  # as at the HTTP edge, an engine's unexpected error becomes a 500
        if type(error) is NotFound and not error.messages and fields["operation"] in {"read", "list", "scan"}:
            return _Exchange(request, {}, ())  # as in OpenBao, a 404 for a read or a list is not an error
        status, messages = map_error_to_status(error) or (500, (type(error).__name__,))
        raise RequestFailed(" ".join(f"status {status}: {'; '.join(messages)}".split())) from error
    if encoded.status >= 400 and not (response is not None and response.missing):
        raise RequestFailed(f"status {encoded.status}")
    try:
        body = msgspec.json.decode(encoded.body, type=dict[str, Any])
    except JSON_ERRORS:
        body = {}  # the body is empty or is not JSON, such as a PEM file
    return _Exchange(request, body, body.get("warnings") or (() if response is None else response.warnings))


def _build_request(fields: Mapping[str, Any]) -> Request:
    operation = Operation(fields["operation"])
    path = fields["path"]
    data = copy.deepcopy(fields.get("data", {}))  # later requests may refer to the original
    try:
        pairs = [
            (name, value)
            for name, values in fields.get("headers", {}).items()
            for value in convert_value(values, "[]string")
        ]
    except ValueError as error:
        raise RequestFailed(f"headers: {error}") from None
    headers = CIMultiDictProxy(CIMultiDict(pairs))
    options = parse_request_options(headers)
    return Request(
        # The path's existence check chooses between create and update.
        Operation.UPDATE if operation is Operation.CREATE else operation,
        f"{path.removesuffix('/')}/" if operation in LISTS else path,
        data,
        id=random_uuid(),
        token=fields["token"],
        remote_address="127.0.0.1",
        headers=headers,
        query={} if operation in WRITES else data,
        namespace=options.namespace,
        wrap_ttl=options.wrap_ttl,
        wrap_format=options.wrap_format,
    )
